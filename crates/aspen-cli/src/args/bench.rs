//! Arguments of `aspen bench`.

mod workload;

use aspen_core::VALUE_BYTES_MAX;
use clap::Args;

pub(crate) use workload::Workload;

/// `bench`
#[derive(Clone, Debug, Args)]
pub(crate) struct BenchArgs {
    /// The workload to run.
    #[arg(long, value_enum)]
    pub(crate) workload: Workload,
    /// Number of clients, each with one request in flight.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(crate) clients: u32,
    /// Operations to start per second, across all clients. By default, each client starts an
    /// operation as soon as its previous one completes, so a faster cluster receives more load.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub(crate) rate: Option<u32>,
    /// Measurement time in seconds, after a one-second warm-up.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(crate) seconds: u64,
    /// Number of keys. They are loaded first if they are missing.
    #[arg(long, default_value_t = 100_000)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=1_000_000_000))]
    pub(crate) keys: u64,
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
