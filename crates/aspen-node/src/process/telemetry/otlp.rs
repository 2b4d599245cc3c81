//! Export of spans to an OpenTelemetry collector, by OTLP over HTTP.

use std::sync::OnceLock;

use opentelemetry::KeyValue;
use opentelemetry::trace::TracerProvider;
use opentelemetry_otlp::{SpanExporter, WithExportConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};
use tracing::Level;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::{Layer, Registry};

use crate::process::config::ConfigError;

static PROVIDER: OnceLock<SdkTracerProvider> = OnceLock::new();

/// The layer that exports the spans of requests whose callers sample them.
pub(super) fn layer(url: &str, node: u64) -> Result<impl Layer<Registry> + use<>, ConfigError> {
    // The HTTP client has no cryptography of its own. An error means that there is one already.
    #[allow(deprecated, reason = "the other provider needs aws-lc, a large C build")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    let exporter = SpanExporter::builder().with_http().with_endpoint(url).build();
    let exporter = exporter.map_err(|error| ConfigError::Invalid {
        name: "otlp_url",
        detail: format!("cannot be used: {error}"),
    })?;
    let resource = Resource::builder()
        .with_service_name("aspen-node")
        .with_attribute(KeyValue::new("service.instance.id", node.to_string()));
    let provider = SdkTracerProvider::builder()
        .with_batch_exporter(exporter)
        .with_sampler(Sampler::ParentBased(Box::new(Sampler::AlwaysOff)))
        .with_resource(resource.build());
    let tracer = PROVIDER.get_or_init(|| provider.build()).tracer("aspen");
    let own = Targets::new().with_target("aspen", Level::INFO);
    Ok(tracing_opentelemetry::layer().with_tracer(tracer).with_filter(own))
}

pub(super) fn flush() {
    if let Some(Err(error)) = PROVIDER.get().map(SdkTracerProvider::force_flush) {
        tracing::warn!(%error, "some spans were not exported");
    }
}
