//! `cargo xtask bench`: measurements of Aspen, and of a peer on the same machine in the same run.

mod alone;
mod aspen;
mod catch_up;
mod client_options;
mod etcd;
mod free_port;
mod gateway;
mod guard;
mod hiqlite;
mod index_vs_scan;
mod instructions;
mod long_scan;
mod memory;
mod peer;
mod processor;
mod report;
mod restart;
mod row;
mod rows;
mod scaling;
mod scratch;
mod subject;
mod sustained;
mod table;
mod testbed;
#[cfg(test)]
mod tests;
mod transfer;
mod usage;
mod workload;

pub(crate) use guard::build as build_commit;

use crate::cluster::{Binaries, Interrupt, Profile};
use crate::failure::{Failure, Outcome};
use crate::releases::LAST_RELEASE;
use clap::builder::ArgPredicate::IsPresent;
use client_options::ClientOptions;
use peer::{Driver, Peer};
use report::Report;
use std::path::PathBuf;
use std::time::Duration;
use testbed::{LinkOptions, Testbed};
use workload::{Measurement, Workload};

const CLIENTS_DEFAULT: [u64; 4] = [1, 16, 64, 256];

/// Arguments of `cargo xtask bench`.
#[derive(clap::Args)]
pub(crate) struct BenchArguments {
    /// The workloads, separated by commas.
    #[arg(long, value_enum, value_delimiter = ',', required_unless_present = "guard")]
    #[arg(default_values_if("guard", IsPresent, ["put", "get-linearizable", "scan-100"]))]
    workload: Vec<Measurement>,
    /// How many clients, each with one request in flight; one row for each of the numbers given.
    #[arg(long, value_delimiter = ',', default_values_t = CLIENTS_DEFAULT)]
    #[arg(default_values_if("guard", IsPresent, ["1", "64"]))]
    #[arg(default_value_if("workload", "sustained", "256"))]
    clients: Vec<u64>,
    /// The windows of `sustained`, each of --seconds (default: put:12,mixed,get-linearizable:2).
    /// That run defaults to 256 clients, 30 seconds and 5,000,000 keys.
    #[arg(long, value_name = "WORKLOAD[:COUNT]", value_delimiter = ',')]
    #[arg(value_parser = sustained::parse_windows)]
    windows: Vec<(Workload, u16)>,
    #[command(flatten)]
    client_options: ClientOptions,
    /// Compare the working tree with this commit, by default the last release, and fail when an
    /// operation has become dearer.
    /// Unless told otherwise: puts, gets and scans with 1 and 64 clients, for 5 s in each turn.
    /// A directory with built programs can stand for the commit.
    #[arg(long, value_name = "COMMIT", num_args = 0..=1, default_missing_value = LAST_RELEASE)]
    #[arg(conflicts_with_all = ["peer", "json"])]
    guard: Option<String>,
    /// By how many percent the processor time or the instructions of an operation may rise.
    #[arg(long, value_name = "PERCENT", default_value_t = 15, requires = "guard")]
    margin: u32,
    /// How many operations all clients together begin a second, so that what one costs can be
    /// compared. Without it each client begins the next when the last is answered.
    #[arg(long, conflicts_with = "peer")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: Option<u32>,
    /// How many nodes the measured clusters have.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=12))]
    nodes: u64,
    /// How many shards Aspen's cluster has; 1 unless given.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=256))]
    shards: Option<u16>,
    /// Run each node and the clients in a network namespace, with this round-trip time in
    /// milliseconds between any two. Needs Linux and root.
    #[arg(long, value_name = "MS", value_parser = testbed::parse_delay)]
    rtt: Option<Duration>,
    #[command(flatten)]
    link: LinkOptions,
    /// The `memory_bytes_max` of each of Aspen's nodes, in MiB (default: a quarter of the machine
    /// for all together). 0, the default with --guard, gives the caches of an embedded node.
    #[arg(long, value_name = "MIB", default_value_if("guard", IsPresent, "0"))]
    memory_mib: Option<u32>,
    /// Add this many milliseconds to every sync of every node. Needs Linux 5.19 and root.
    #[arg(long, value_name = "MS", value_parser = testbed::parse_delay)]
    sync_delay: Option<Duration>,
    /// How long each row is measured. Longer evens out background work; 5 is enough for a look.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    #[arg(default_value_if("guard", IsPresent, "5"))]
    #[arg(default_value_if("workload", "sustained", "30"))]
    seconds: u64,
    /// How often each row is measured. The table shows medians, and the range of the ratios.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=100))]
    #[arg(conflicts_with = "guard")]
    runs: u16,
    /// How many keys are loaded before and picked from.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..))]
    #[arg(default_value_if("workload", "sustained", "5000000"))]
    keys: u64,
    /// How many neighbouring keys share a partition, and so a shard, of Aspen. From 100 on a scan
    /// asks one shard; with as many as there are keys all are in one.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    partition_keys: u64,
    /// How many records `index-vs-scan` loads.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    records: u64,
    /// The size of every value, in bytes.
    #[arg(long, default_value_t = 256)]
    value_bytes: u64,
    /// Measure this system too, where it has the same workload, and print the ratios.
    #[arg(long, value_enum)]
    peer: Option<Peer>,
    /// Drive Aspen through its gateway, with the same etcd client as the peer.
    #[arg(long, value_enum, conflicts_with_all = ["rate", "processes", "guard", "partition_keys"])]
    protocol: Option<Protocol>,
    /// With --protocol: keep this many watches of other keys open.
    #[arg(long, default_value_t = 0, requires = "protocol")]
    idle_watches: u32,
    /// Measure programs that are optimized across crates, as they are best installed; they take
    /// longer to build.
    #[arg(long)]
    dist: bool,
    /// Measure the `aspen` and `aspen-node` in this directory instead of building them. A peer's
    /// driver, such as `peer-etcd`, is also taken from there if it exists.
    #[arg(long, value_name = "DIR", conflicts_with = "dist")]
    programs: Option<PathBuf>,
    /// Append one JSON object per row to this file.
    #[arg(long)]
    json: Option<PathBuf>,
    /// The directory of the measured data: the disk under it is part of the result. `target/bench`
    /// by default, since a temporary directory is often not on a disk.
    #[arg(long)]
    dir: Option<PathBuf>,
}

/// A protocol of Aspen's gateway.
#[derive(Clone, Copy, clap::ValueEnum)]
enum Protocol {
    /// etcd's gRPC API. Needs --peer etcd, except in `sustained` and `catch-up`.
    Etcd,
}

/// The parameters of one measurement, for any system under test.
#[derive(Clone, Copy)]
struct Load {
    nodes: u64,
    seconds: u64,
    keys: u64,
    value_bytes: u64,
    /// The number of shards, where a system has them.
    shards: Option<u16>,
    /// Operations per second; `None` when each client starts the next one as soon as the last is
    /// answered.
    rate: Option<u32>,
    /// How many neighbouring keys are certain to share a shard.
    partition_keys: u64,
    client_options: ClientOptions,
}

/// Runs the measurements that `arguments` select.
pub(crate) fn run(arguments: &BenchArguments) -> Outcome {
    arguments.check_cluster()?;
    arguments.check_peer()?;
    alone::check(arguments)?;
    for measurement in &arguments.workload {
        arguments.client_options.check(*measurement)?;
    }
    let workloads: Vec<Workload> = arguments.rows();
    let load = arguments.load();
    let testbed = &arguments.testbed()?;
    let (clients, runs) = (&arguments.clients, arguments.runs);
    let plan = Plan { workloads: &workloads, clients, runs, load, testbed };
    if alone::is_selected(arguments) {
        return alone::measure(arguments, plan);
    }
    if arguments.protocol.is_some() {
        return gateway::measure(arguments, plan);
    }
    if arguments.workload.iter().any(|it| matches!(it, Measurement::Etcd(..))) {
        return Err(Failure::new("`update` and `list` need --peer etcd --protocol etcd"));
    }
    if let Some(commit) = &arguments.guard {
        if workloads.len() < arguments.workload.len() {
            return Err(Failure::new(
                "--guard does not compare `restart`, `index-vs-scan`, `scaling`, `transfer` or \
                 `long-scan`",
            ));
        }
        let base = Binaries::prebuilt(commit.as_ref())
            .or_else(|_| guard::build(commit, arguments.profile()))?;
        return guard::compare(&BenchRun::prepare(arguments)?, &base, plan, arguments.margin);
    }
    let mut run = BenchRun::prepare(arguments)?;
    if !workloads.is_empty() {
        let measured = run.rows(plan);
        // The rows are printed even if the run failed or was interrupted.
        println!("{}", table::table(run.report.rows()));
        measured?;
    }
    for _ in 0..runs {
        if arguments.workload.contains(&Measurement::Clients(Workload::IndexVsScan)) {
            run.index_vs_scan(load, arguments.records)?;
        }
        if arguments.workload.contains(&Measurement::Restart) {
            run.restarts(load.value_bytes)?;
        }
        if arguments.workload.contains(&Measurement::Transfer) {
            transfer::measure(&run, load, &testbed.hosts)?;
        }
    }
    if arguments.workload.contains(&Measurement::LongScan) {
        long_scan::measure(&run, load, &testbed.hosts, runs)?;
    }
    if arguments.workload.contains(&Measurement::Scaling) {
        scaling::measure(&run, load, runs)?;
    }
    Ok(())
}

/// The built programs, and the report.
struct BenchRun {
    binaries: Binaries,
    peer: Option<Driver>,
    scratch: PathBuf,
    report: Report,
    interrupt: Interrupt,
}

impl BenchRun {
    /// Builds everything first, so that no compiler runs beside a measurement.
    fn prepare(arguments: &BenchArguments) -> Outcome<Self> {
        let interrupt = Interrupt::install()?;
        if arguments.peer == Some(Peer::Etcd) {
            crate::exec::require("etcd", "most distributions have a package; use 3.5.30 or later")?;
        }
        let programs = arguments.programs.as_deref();
        let driver = |peer| {
            programs
                .and_then(|dir| Driver::prebuilt(peer, dir))
                .map_or_else(|| Driver::build(peer), Ok)
        };
        let peer = arguments.peer.or(arguments.protocol.map(|Protocol::Etcd| Peer::Etcd));
        let peer = peer.map(driver).transpose()?;
        // Otherwise every commit would rebuild the programs.
        crate::exec::set_for_cargo("ASPEN_BUILD_COMMIT", "");
        let binaries =
            programs.map_or_else(|| Binaries::build(arguments.profile()), Binaries::prebuilt)?;
        // The build's dirty pages would be written during the first rows.
        crate::exec::run(&mut std::process::Command::new("sync"))?;
        let scratch = arguments.scratch();
        let report = Report::new(arguments.json.clone());
        Ok(Self { binaries, peer, scratch, report, interrupt })
    }

    fn driver(&self) -> Outcome<&Driver> {
        self.peer.as_ref().ok_or_else(|| Failure::new("this measurement needs --peer etcd"))
    }

    fn rows(&mut self, plan: Plan<'_>) -> Outcome {
        let (peer, scratch) = (self.peer.as_ref(), &self.scratch);
        rows::measure(&self.binaries, peer, scratch, plan, &mut self.report, &self.interrupt)
    }

    fn index_vs_scan(&mut self, load: Load, records: u64) -> Outcome {
        let (report, interrupt) = (&mut self.report, &self.interrupt);
        index_vs_scan::measure(&self.binaries, &self.scratch, load, records, report, interrupt)
    }

    fn restarts(&self, value_bytes: u64) -> Outcome {
        let (report, interrupt) = (&self.report, &self.interrupt);
        restart::measure_aspen(&self.binaries, &self.scratch, value_bytes, report, interrupt)?;
        let Some(driver) = &self.peer else { return Ok(()) };
        restart::measure_etcd(driver, &self.scratch, value_bytes, report, interrupt)
    }
}

/// The rows to measure on one cluster.
#[derive(Clone, Copy)]
struct Plan<'a> {
    workloads: &'a [Workload],
    clients: &'a [u64],
    runs: u16,
    load: Load,
    testbed: &'a Testbed,
}

impl Plan<'_> {
    /// Every pair of workload and number of clients, in the order of the output.
    fn pairs(&self) -> impl Iterator<Item = (Workload, u64)> + '_ {
        let with_clients = |workload| self.clients.iter().map(move |clients| (workload, *clients));
        self.workloads.iter().copied().flat_map(with_clients)
    }
}

impl BenchArguments {
    fn profile(&self) -> Profile {
        if self.dist { Profile::Dist } else { Profile::Release }
    }

    fn scratch(&self) -> PathBuf {
        self.dir.clone().unwrap_or_else(scratch::default_dir)
    }

    /// Refuses options that a measurement with its own clusters would ignore.
    fn check_cluster(&self) -> Outcome {
        let is_for_rows = self.peer.is_some() || self.clients != CLIENTS_DEFAULT;
        if is_for_rows && self.workload == [Measurement::LongScan] {
            return Err(Failure::new("--clients and --peer do not apply to `long-scan`"));
        }
        let own = [Measurement::Scaling, Measurement::Transfer];
        if !own.iter().any(|measurement| self.workload.contains(measurement)) {
            return Ok(());
        }
        if self.nodes != 3 || self.shards.is_some() || (is_for_rows && self.rows().is_empty()) {
            return Err(Failure::new(
                "--nodes, --shards, --clients and --peer do not apply to `scaling` or `transfer`",
            ));
        }
        Ok(())
    }

    /// Refuses comparisons that hiqlite's driver cannot make, or not on equal terms.
    fn check_peer(&self) -> Outcome {
        let refusal = if self.peer != Some(Peer::Hiqlite) {
            return Ok(());
        } else if self.protocol.is_some() {
            "--protocol etcd needs --peer etcd"
        } else if self.workload.contains(&Measurement::Restart) {
            "--peer hiqlite does not apply to `restart`"
        } else if self.sync_delay.is_some_and(|delay| !delay.is_zero()) {
            "--sync-delay does not delay msync, which hiqlite uses for its log"
        } else {
            return Ok(());
        };
        Err(Failure::new(refusal))
    }

    fn testbed(&self) -> Outcome<Testbed> {
        let is_slow = self.rtt.or(self.sync_delay).is_some() || self.link != LinkOptions::default();
        let local = [
            Measurement::Restart,
            Measurement::Clients(Workload::IndexVsScan),
            Measurement::Scaling,
        ];
        let has_memory = self.memory_mib.is_some() && self.guard.is_none();
        if (is_slow || has_memory) && local.iter().any(|local| self.workload.contains(local)) {
            return Err(Failure::new(
                "--rtt, --loss, --bandwidth, --sync-delay and --memory-mib do not apply to \
                 `restart`, `index-vs-scan` or `scaling`",
            ));
        }
        let (rtt, sync_delay) = (self.rtt.unwrap_or_default(), self.sync_delay.unwrap_or_default());
        let start = || Testbed::start(self.nodes, rtt, self.link, sync_delay, &self.scratch());
        let mut testbed = if is_slow { start()? } else { Testbed::default() };
        testbed.hosts.memory_bytes = self.memory_mib.map(|mib| (mib as usize) << 20);
        Ok(testbed)
    }

    fn load(&self) -> Load {
        let Self { nodes, seconds, keys, value_bytes, shards, rate, partition_keys, .. } = *self;
        let client_options = self.client_options;
        Load { nodes, seconds, keys, value_bytes, shards, rate, partition_keys, client_options }
    }

    /// The workloads that have rows in the table.
    fn rows(&self) -> Vec<Workload> {
        let rows = self.workload.iter().filter_map(|measurement| match measurement {
            Measurement::Clients(Workload::IndexVsScan)
            | Measurement::Etcd(..)
            | Measurement::LongScan
            | Measurement::CatchUp
            | Measurement::Sustained
            | Measurement::Restart
            | Measurement::Scaling
            | Measurement::Transfer => None,
            Measurement::Clients(workload) => Some(*workload),
        });
        rows.collect()
    }
}

/// Adds the system to a failure, to tell both systems apart.
fn measuring(system: &str, cause: Failure) -> Failure {
    Failure::of(format!("measuring {system}"), cause)
}
