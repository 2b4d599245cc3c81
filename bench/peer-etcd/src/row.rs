//! One line of output.

use crate::drive::Measured;
use crate::options::Options;
use serde_json::{Value, json};

/// The measured figures with the names that `aspen bench` uses.
pub fn row(system: &str, workload: &str, options: &Options, measured: &Measured) -> Value {
    let latencies = &measured.latencies_us;
    let ops_per_s = measured.operations / measured.took.as_secs_f64();
    let round = |figure: f64| (figure * 100.0).round() / 100.0;
    let attempts =
        (measured.commits > 0).then(|| measured.attempts as f64 / measured.commits as f64);
    json!({
        "system": system,
        "workload": workload,
        "clients": options.clients,
        "nodes": options.nodes,
        "ops_per_s": round(ops_per_s),
        "mean_us": latencies.mean().round() as u64,
        "p50_us": latencies.value_at_quantile(0.50),
        "p99_us": latencies.value_at_quantile(0.99),
        "max_us": latencies.max(),
        "errors": measured.errors,
        "attempts_per_commit": attempts.map(round),
    })
}
