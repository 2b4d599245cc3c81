//! The benchmarks of `aspen bench`.

mod index_vs_scan;
mod indexed;
mod keys;
mod load;
mod measure;
mod measured;
mod open_loop;
mod operation;
mod pace;
mod processes;
mod queue;
mod random;
mod series;
mod transaction;
mod watch_latency;
mod watchers;
mod zipfian;

use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::{KeyValueStore, Leases, Watch, runtime};
use serde_json::{Value as Json, json};

use crate::args::GlobalArgs;
use crate::args::bench::{BenchArgs, Workload};
use crate::commands::connect;
use crate::exit::CliError;
use crate::output::Output;

use self::measured::Measured;
use self::watchers::Watchers;

/// The interface of a store under test.
pub(crate) trait Target: KeyValueStore + Leases + Watch {}

impl<T: KeyValueStore + Leases + Watch> Target for T {}

/// How long one request may take in a measurement; a failover fits.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

pub(crate) async fn run(
    global: &GlobalArgs,
    args: BenchArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    if let Some(option) = args.ignored_option() {
        return Err(CliError::Invalid(format!("{option} does not apply to `{}`", args.workload)));
    }
    if cfg!(debug_assertions) {
        output.remark(
            "note: this is a debug build, several times slower than a release; to measure Aspen, \
             use `cargo xtask cluster launch --release`",
        );
    }
    let global = &processes::read_ticket_file(global)?;
    let clients = open_clients(global, &args).await?;
    let done = run_with(&clients, global, &args, output).await;
    close(&clients).await;
    done
}

async fn run_with(
    clients: &[Client],
    global: &GlobalArgs,
    args: &BenchArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let stores: Vec<Arc<dyn Target>> =
        clients.iter().map(|client| Arc::new(client.clone()) as Arc<dyn Target>).collect();
    if args.process_index.is_some() {
        return processes::run_child(&stores, args, tokio::io::stdin(), output).await;
    }
    let nodes = match args.nodes {
        Some(nodes) => nodes as usize,
        None => clients[0].status().await?.nodes.len(),
    };
    if args.workload == Workload::IndexVsScan {
        return index_vs_scan::run(&stores[0], args, nodes, output).await;
    }
    let measured = measure(&stores, global, args).await?;
    report(args, nodes, &measured, output)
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

async fn measure(
    stores: &[Arc<dyn Target>],
    global: &GlobalArgs,
    args: &BenchArgs,
) -> Result<Measured, CliError> {
    if args.workload == Workload::Load {
        return load::load(&stores[0], args, 0).await;
    }
    load::load_missing(&stores[0], args).await?;
    let watchers = Watchers::open(&stores[0], args).await?;
    let mut measured = if args.process_count() > 1 {
        processes::run(global, args).await?
    } else {
        measure::run(stores, args, runtime::now()).await?
    };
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
    let mut columns = vec![
        ("workload", "workload"),
        ("clients", "clients"),
        ("nodes", "nodes"),
        ("ops/s", "ops_per_s"),
        ("p50 µs", "p50_us"),
        ("p99 µs", "p99_us"),
        ("max µs", "max_us"),
        ("errors", "errors"),
        ("mean µs", "mean_us"),
        ("attempts/commit", "attempts_per_commit"),
    ];
    if args.open_loop {
        columns.extend([
            ("refused", "refused"),
            ("refusal p99 µs", "refusal_p99_us"),
            ("skipped", "skipped"),
        ]);
    }
    let cell = |name: &str| match &figures[name] {
        Json::String(text) => text.clone(),
        Json::Null => "-".to_owned(),
        other => other.to_string(),
    };
    let (headers, cells): (Vec<_>, Vec<_>) =
        columns.into_iter().map(|(header, name)| (header, cell(name))).unzip();
    output.table(&headers, [cells])
}

fn figures(args: &BenchArgs, nodes: usize, measured: &Measured) -> Json {
    let micros = |quantile: f64| measured.latencies.value_at_quantile(quantile);
    let round = |figure: f64| (figure * 100.0).round() / 100.0;
    let open_loop = measured.open_loop.as_ref();
    let refusals = open_loop.map(|counts| &counts.refusals);
    let timed = refusals.filter(|refusals| !refusals.is_empty());
    json!({
        "system": "aspen",
        "workload": args.workload.to_string(),
        "clients": args.clients,
        "processes": args.process_count(),
        "rate": args.rate,
        "nodes": nodes,
        "ops_per_s": round(measured.operations_per_second()),
        "mean_us": measured.latencies.mean().round() as u64,
        "p50_us": micros(0.5),
        "p99_us": micros(0.99),
        "max_us": measured.latencies.max(),
        "errors": measured.errors,
        "conflicts": measured.conflicts,
        "attempts_per_commit": measured.attempts_per_commit().map(round),
        "operations": measured.operations,
        "watches": args.watches,
        "idle_watches": args.idle_watches,
        "events": measured.events,
        "seconds": measured.elapsed.as_secs_f64(),
        "keys": args.keys,
        "distribution": args.workload.picks_keys().then(|| args.key_distribution().to_string()),
        "partition_keys": args.partition_keys,
        "value_bytes": args.value_bytes,
        "connections": args.connections,
        "first_error": measured.first_error,
        "open_loop": args.open_loop,
        "started": open_loop.map(|counts| counts.started),
        "skipped": open_loop.map(|counts| counts.skipped),
        "refused": refusals.map(|refusals| refusals.len()),
        "refusal_p50_us": timed.map(|refusals| refusals.value_at_quantile(0.5)),
        "refusal_p99_us": timed.map(|refusals| refusals.value_at_quantile(0.99)),
        "refusal_max_us": timed.map(|refusals| refusals.max()),
    })
}

#[cfg(test)]
mod tests;
