//! The benchmarks of `aspen bench`, by clients with one request in flight each.

mod index_vs_scan;
mod keys;
mod load;
mod measure;
mod operation;
mod pace;
mod random;
mod series;
mod transaction;
mod watch_latency;
mod watchers;

use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::{KeyValueStore, Watch};
use serde_json::{Value as Json, json};

use crate::args::GlobalArgs;
use crate::args::bench::{BenchArgs, Workload};
use crate::commands::connect;
use crate::exit::CliError;
use crate::output::Output;

use self::measure::Measured;
use self::watchers::Watchers;

/// The interface of a store under test.
pub(crate) trait Target: KeyValueStore + Watch {}

impl<T: KeyValueStore + Watch> Target for T {}

/// The time before anything is counted, in which connections open and caches fill.
const WARM_UP: Duration = Duration::from_secs(1);

/// How long one request may take in a measurement; a failover fits.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

pub(crate) async fn run(
    global: &GlobalArgs,
    args: BenchArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let clients = open_clients(global, &args).await?;
    let first = clients[0].clone();
    let nodes = match args.nodes {
        Some(nodes) => nodes as usize,
        None => first.status().await?.nodes.len(),
    };
    let stores: Vec<Arc<dyn Target>> =
        clients.iter().map(|client| Arc::new(client.clone()) as Arc<dyn Target>).collect();
    if args.workload == Workload::IndexVsScan {
        let done = index_vs_scan::run(&stores[0], &args, nodes, output).await;
        close(&clients).await;
        return done;
    }
    let measured = measure(&stores, &args).await;
    close(&clients).await;
    report(&args, nodes, &measured?, output)
}

async fn close(clients: &[Client]) {
    for client in clients {
        client.close().await;
    }
}

/// One client per connection; all of them share the tasks between them.
async fn open_clients(global: &GlobalArgs, args: &BenchArgs) -> Result<Vec<Client>, CliError> {
    let mut clients = Vec::new();
    for _ in 0..args.connections.max(1) {
        clients.push(connect(global, TIMEOUT_DEFAULT).await?);
    }
    Ok(clients)
}

async fn measure(stores: &[Arc<dyn Target>], args: &BenchArgs) -> Result<Measured, CliError> {
    if args.workload == Workload::Load {
        return load::load(&stores[0], args, 0).await;
    }
    load::load_missing(&stores[0], args).await?;
    let watchers = Watchers::open(&stores[0], args).await?;
    let mut measured = measure::run(stores, args, WARM_UP).await?;
    measured.events = watchers.events();
    Ok(measured)
}

fn report(
    args: &BenchArgs,
    nodes: usize,
    measured: &Measured,
    output: &mut Output,
) -> Result<(), CliError> {
    let figures = figures(args, nodes, measured);
    if output.is_json() {
        return output.json(&figures);
    }
    let header = ["workload", "clients", "nodes", "ops/s", "p50 µs", "p99 µs", "max µs", "errors"];
    let names =
        ["workload", "clients", "nodes", "ops_per_s", "p50_us", "p99_us", "max_us", "errors"];
    let cell = |name: &str| match &figures[name] {
        Json::String(text) => text.clone(),
        other => other.to_string(),
    };
    output.table(&header, [names.map(cell).to_vec()])
}

fn figures(args: &BenchArgs, nodes: usize, measured: &Measured) -> Json {
    let micros = |quantile: f64| measured.latencies.value_at_quantile(quantile);
    json!({
        "system": "aspen",
        "workload": args.workload.to_string(),
        "clients": args.clients,
        "rate": args.rate,
        "nodes": nodes,
        "ops_per_s": (measured.operations_per_second() * 100.0).round() / 100.0,
        "p50_us": micros(0.5),
        "p99_us": micros(0.99),
        "max_us": measured.latencies.max(),
        "errors": measured.errors,
        "conflicts": measured.conflicts,
        "operations": measured.operations,
        "watches": args.watches,
        "idle_watches": args.idle_watches,
        "events": measured.events,
        "seconds": measured.elapsed.as_secs_f64(),
        "keys": args.keys,
        "partition_keys": args.partition_keys,
        "value_bytes": args.value_bytes,
        "connections": args.connections,
        "first_error": measured.first_error,
    })
}

#[cfg(test)]
mod tests;
