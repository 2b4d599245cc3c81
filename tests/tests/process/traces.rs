//! Traces from a client through a node to a collector, and the log of slow requests.

use std::sync::Arc;

use aspen_core::runtime::trace::TraceContext;
use aspen_core::{Key, KeyValueStore, Value};
use aspen_tests::ProcessCluster;
use opentelemetry::trace::{TraceContextExt, TracerProvider};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_sdk::trace::SdkTracerProvider;
use parking_lot::Mutex;
use prost::Message;
use tracing::{Instrument, Level};
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;

use crate::shell::{aspen, eventually, output, read, serve_http};

const PARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_a_write_is_traced_through_proposal_sync_and_apply() {
    let spans = Arc::<Mutex<Vec<Span>>>::default();
    let collected = spans.clone();
    let collector = serve_http(move |_, body| {
        let resources = ExportTraceServiceRequest::decode(&body[..]).unwrap().resource_spans;
        collected
            .lock()
            .extend(resources.into_iter().flat_map(|it| it.scope_spans).flat_map(|it| it.spans));
        Some(Vec::new())
    });
    let flags = move |_| vec![format!("--otlp-url=http://{collector}/v1/traces")];
    let mut cluster = ProcessCluster::start_with(1, flags).await;
    output(&mut aspen(&cluster.ticket(), "kv set untraced v")).unwrap();
    output(aspen(&cluster.ticket(), "kv set k v").env("TRACEPARENT", PARENT)).unwrap();
    let (of_command, of_program) =
        (PARENT.parse::<TraceContext>().unwrap(), write_in_span(&cluster).await);
    cluster.terminate(1).await;

    let mut spans = spans.lock().clone();
    spans.sort_by_key(|span| span.start_time_unix_nano);
    let traces = [of_command.trace_id, of_program];
    assert!(spans.iter().all(|span| traces.iter().any(|trace| span.trace_id == trace)));
    for trace in traces {
        let apply = spans.iter().rfind(|it| it.trace_id == trace && it.name == "apply").unwrap();
        let request = spans.iter().find(|it| it.span_id == apply.parent_span_id).unwrap();
        let stages = spans.iter().filter(|it| it.parent_span_id == request.span_id);
        assert_eq!(
            stages.map(|it| &it.name).collect::<Vec<_>>(),
            ["propose", "sync", "replicate", "apply"]
        );
        assert_eq!(request.name, "aspen.request");
        assert_eq!(request.parent_span_id == of_command.parent_id, trace != of_program);
    }
}

/// Writes as a program that uses OpenTelemetry; returns its trace.
async fn write_in_span(cluster: &ProcessCluster) -> [u8; 16] {
    let (client, provider) = (cluster.client().await, SdkTracerProvider::builder().build());
    let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
    let own = Targets::new().with_target("aspen", Level::INFO);
    let _default =
        tracing::subscriber::set_default(tracing_subscriber::registry().with(layer).with(own));
    let span = tracing::info_span!(target: "aspen_test", "checkout");
    client
        .set(Key::try_from("k").unwrap(), Value::default())
        .instrument(span.clone())
        .await
        .unwrap();
    client.close().await;
    span.context().span().span_context().trace_id().to_bytes()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_a_slow_write_is_logged_with_the_stage_that_held_it_up() {
    // A long lease, so that the leader still takes the write when its follower has stopped.
    let mut cluster =
        ProcessCluster::start_with(2, |_| vec!["--election-ms-max=15000".into()]).await;
    let (client, leader) = (cluster.client().await, cluster.wait_leader(|_| true).await);
    let write = || client.set(Key::try_from("k").unwrap(), Value::default());
    write().await.unwrap();
    cluster.pause(3 - leader);
    tokio::time::timeout(std::time::Duration::from_secs(3), write()).await.unwrap_err();
    cluster.resume(3 - leader);
    let is_it = |line: &str| {
        ["slow request", "\"write\"", "shard-0", "replicate "].iter().all(|it| line.contains(it))
    };
    eventually(|| {
        let log = read(&cluster.node_directory(leader).join("log"))?;
        log.lines().any(is_it).then_some(()).ok_or(log)
    });
    client.close().await;
}
