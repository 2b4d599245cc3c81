//! The measurement of Aspen by its own `aspen bench`.

use super::row::Row;
use super::rows::measure_row;
use super::scratch::Scratch;
use super::workload::Workload;
use super::{Load, measuring};
use crate::cluster::{Binaries, Client, Hosts, Interrupt, Layout, Running};
use crate::exec::output_within;
use crate::failure::Outcome;
use std::path::Path;
use std::time::{Duration, Instant};

/// The number of clients that load the keys.
pub(super) const LOADERS: u64 = 64;
/// How long loading the keys may take.
pub(super) const LOADS_WITHIN: Duration = Duration::from_secs(600);
/// The limit of a measurement beyond its own seconds.
const PREPARES_WITHIN: Duration = Duration::from_secs(60);

/// A new cluster of Aspen with its keys loaded.
pub(super) struct MeasuredAspen {
    // Dropped in this order: the nodes, then their files.
    running: Running,
    client: Client,
    pids: Vec<u32>,
    load: Load,
    _scratch: Scratch,
}

impl MeasuredAspen {
    /// Starts it and loads its keys.
    pub(super) fn start(
        binaries: &Binaries,
        scratch: &Path,
        load: Load,
        hosts: &Hosts,
        interrupt: &Interrupt,
    ) -> Outcome<Self> {
        let scratch = Scratch::create(scratch, "aspen")?;
        let layout = Layout::at(scratch.path())?.on(hosts);
        let mut running = Running::start(&layout, binaries, load.nodes, load.shards)?;
        let client = running.wait_until_serving(interrupt)?;
        let pids = layout.running().into_iter().map(|(_, pid)| pid).collect();
        bench(&client, "load", LOADERS, load, LOADS_WITHIN)
            .map_err(|cause| measuring("aspen", cause))?;
        Ok(Self { running, client, pids, load, _scratch: scratch })
    }

    /// The nodes' processes.
    pub(super) fn pids(&self) -> &[u32] {
        &self.pids
    }

    /// Measures one row.
    pub(super) fn row(&self, workload: Workload, clients: u64) -> Outcome<Row> {
        let limit = PREPARES_WITHIN + self.load.duration();
        let workload = workload.to_string();
        let row = measure_row(&self.pids, || {
            let output = bench(&self.client, &workload, clients, self.load, limit)?;
            Row::parse(&output).map(Row::without_failed_swaps)
        });
        row.map_err(|cause| measuring("aspen", cause))
    }

    /// Times an `aspen` command that goes through all keys.
    pub(super) fn time<const N: usize>(&self, arguments: [&str; N]) -> Outcome<Duration> {
        let start = Instant::now();
        output_within(&mut self.client.command(arguments), LOADS_WITHIN).map(|_| start.elapsed())
    }

    /// Stops the nodes in order.
    pub(super) fn stop(self, interrupt: &Interrupt) -> Outcome {
        self.running.stop(interrupt)
    }
}

/// Runs `aspen bench` once and returns its output.
pub(super) fn bench(
    client: &Client,
    workload: &str,
    clients: u64,
    load: Load,
    limit: Duration,
) -> Outcome<String> {
    let mut command = client.command(["bench", "--workload", workload, "--json"]);
    command.args(load.arguments(clients));
    command.args(["--partition-keys", &load.partition_keys.to_string()]);
    // Loading is not limited to a rate, and has no clients to shape.
    if workload != "load" {
        command.args(load.rate.map(|rate| format!("--rate={rate}")));
        command.args(load.client_options.flags());
    }
    command.args((workload == "churn").then_some("--watches=16"));
    output_within(&mut command, limit)
}

impl Load {
    /// The time for which a driver's clients run.
    pub(super) fn duration(&self) -> Duration {
        Duration::from_secs(self.seconds) + self.client_options.extra_time()
    }

    /// The flags that `aspen bench` and the peers' drivers share.
    pub(super) fn arguments(&self, clients: u64) -> [String; 10] {
        let flags = [
            ("--clients", clients),
            ("--nodes", self.nodes),
            ("--seconds", self.seconds),
            ("--keys", self.keys),
            ("--value-bytes", self.value_bytes),
        ];
        let [a, b, c, d, e] = flags.map(|(flag, value)| [flag.to_string(), value.to_string()]);
        let ([a, x], [b, y], [c, z], [d, u], [e, v]) = (a, b, c, d, e);
        [a, x, b, y, c, z, d, u, e, v]
    }
}
