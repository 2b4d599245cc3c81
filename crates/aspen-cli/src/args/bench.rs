//! Arguments of `aspen bench`.

mod distribution;
mod workload;

use aspen_core::VALUE_BYTES_MAX;
use clap::Args;

pub(crate) use distribution::Distribution;
pub(crate) use workload::Workload;

/// `bench`
#[derive(Clone, Debug, Args)]
pub(crate) struct BenchArgs {
    /// The workload to run.
    #[arg(long, value_enum)]
    pub(crate) workload: Workload,
    /// Number of clients, each with one request in flight, except with --open-loop.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(crate) clients: u32,
    /// Number of processes to spread the clients over, at most one per client. Each has its own
    /// connections, and all measure the same time window.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=256))]
    pub(crate) processes: u32,
    /// Run as this child process of --processes.
    #[arg(long, hide = true)]
    pub(crate) process_index: Option<u32>,
    /// Operations to start per second, across all clients. By default, each client starts an
    /// operation as soon as its previous one completes, so a faster cluster receives more load.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub(crate) rate: Option<u32>,
    /// Start operations at --rate even if earlier ones have not finished, to measure overload.
    /// Operations that are refused as overloaded are reported separately from errors. An operation
    /// is skipped while 250,000 are unfinished, or fewer with large values.
    #[arg(long, requires = "rate")]
    pub(crate) open_loop: bool,
    /// Measurement time in seconds, after the warm-up.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(crate) seconds: u64,
    /// Time before the measurement, in which nothing is counted. It should be a few times the mean
    /// latency.
    #[arg(long, value_name = "SECONDS", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(u64).range(..=86_400))]
    pub(crate) warm_up: u64,
    /// Number of keys. They are loaded first if they are missing.
    #[arg(long, default_value_t = 100_000)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=1_000_000_000))]
    pub(crate) keys: u64,
    /// How clients pick keys (default: zipfian for the YCSB workloads, otherwise uniform).
    #[arg(long, value_enum)]
    pub(crate) distribution: Option<Distribution>,
    /// Number of adjacent keys per partition; keys in a partition share a shard. With 100, a scan
    /// stays within one partition. Set it to --keys to put all keys in one shard.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) partition_keys: u64,
    /// Number of records that `index-vs-scan` loads, separately from the other workloads' keys.
    #[arg(long, default_value_t = 1_000_000)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=1_000_000_000))]
    pub(crate) records: u64,
    /// Size of each value in bytes.
    #[arg(long, default_value_t = 256)]
    #[arg(value_parser = clap::value_parser!(u32).range(0..=VALUE_BYTES_MAX as i64))]
    pub(crate) value_bytes: u32,
    /// Number of connections shared by the clients. More connections spread the work across
    /// threads; fewer produce larger batches.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=256))]
    pub(crate) connections: u32,
    /// Number of watches on all keys to keep open during the run. Each receives every change.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=100_000))]
    pub(crate) watches: u32,
    /// Number of watches on unchanging keys to keep open during the run.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=100_000))]
    pub(crate) idle_watches: u32,
    /// The node count to report (default: queried from the cluster).
    #[arg(long)]
    pub(crate) nodes: Option<u32>,
}

impl BenchArgs {
    /// Returns the distribution that was given, or the workload's default.
    pub(crate) fn key_distribution(&self) -> Distribution {
        use Workload::{YcsbA, YcsbB, YcsbC, YcsbF};
        let is_ycsb = matches!(self.workload, YcsbA | YcsbB | YcsbC | YcsbF);
        let default = if is_ycsb { Distribution::Zipfian } else { Distribution::Uniform };
        self.distribution.unwrap_or(default)
    }

    /// Returns the number of processes that have clients.
    pub(crate) fn process_count(&self) -> u32 {
        self.processes.min(self.clients)
    }

    /// Returns an option that was given although the workload would ignore it.
    pub(crate) fn ignored_option(&self) -> Option<&'static str> {
        let has_no_clients = matches!(self.workload, Workload::Load | Workload::IndexVsScan);
        // Their clients have state or roles.
        let is_sequential = matches!(
            self.workload,
            Workload::Watch | Workload::TsIngest | Workload::TxnLong | Workload::IndexedPut
        );
        let options = [
            ("--open-loop", self.open_loop && (has_no_clients || is_sequential)),
            ("--distribution", self.distribution.is_some() && !self.workload.picks_keys()),
            ("--processes", self.processes != 1 && has_no_clients),
            ("--warm-up", self.warm_up != 1 && has_no_clients),
        ];
        options.into_iter().find_map(|(option, is_ignored)| is_ignored.then_some(option))
    }
}
