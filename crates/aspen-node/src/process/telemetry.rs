//! Structured logs on standard error, and the export of traces.

#[cfg(feature = "otlp")]
mod otlp;

use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer};

use super::config::{Config, ConfigError, LogFormat};

/// Starts logging, and the export of traces, as configured; does nothing when the process logs
/// already.
///
/// # Errors
/// When `log_filter` is no filter, or `otlp_url` no URL.
pub fn start_logging(config: &Config) -> Result<(), ConfigError> {
    let filter = EnvFilter::try_new(&config.log_filter).map_err(|error| ConfigError::Invalid {
        name: "log_filter",
        detail: format!("is `{}`: {error}", config.log_filter),
    })?;
    let lines = tracing_subscriber::fmt::layer().with_writer(std::io::stderr);
    let lines = match config.log_format {
        LogFormat::Text => lines.with_ansi(false).boxed(),
        LogFormat::Json => lines.json().boxed(),
    };
    // Starting twice fails, and means that the embedding program has its own logs.
    #[cfg(feature = "otlp")]
    if let Some(url) = &config.otlp_url {
        let both = lines.with_filter(filter).and_then(otlp::layer(url, config.id)?);
        let _ = tracing_subscriber::registry().with(both).try_init();
        return Ok(());
    }
    let _ = tracing_subscriber::registry().with(lines).with(filter).try_init();
    Ok(())
}

/// Sends the spans that wait for their export, before the process ends. It blocks for some seconds
/// at most.
pub fn flush_traces() {
    #[cfg(feature = "otlp")]
    otlp::flush();
}
