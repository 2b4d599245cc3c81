//! The workloads of `aspen bench`.
//!
//! `cargo xtask bench` compiles this file too, so it uses nothing but clap.

use std::fmt;

use clap::ValueEnum;

/// The operations of one client of a benchmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Workload {
    /// Set a random key.
    Put,
    /// Set two random keys atomically. The write is cross-shard if there are many shards and
    /// partitions are small.
    #[value(name = "put-2")]
    Put2,
    /// Read a random key, linearizably.
    GetLinearizable,
    /// Read a random key from any node.
    GetStale,
    /// Scan exactly 100 keys, linearizably.
    #[value(name = "scan-100")]
    Scan100,
    /// Read a random key and set it if it has not changed. Repeat until that succeeds.
    Cas,
    /// Like `cas`, but using an `aspen-txn` transaction.
    #[value(name = "txn-1r1w")]
    Txn1r1w,
    /// Read ten random keys and set ten others, in one transaction.
    #[value(name = "txn-10r10w")]
    Txn10r10w,
    /// Read two random keys and set both, in one transaction. They are in different shards if there
    /// are several.
    TxnTransfer,
    /// Replace a random record, and its index entry, in a collection with global placement.
    IndexedPut,
    /// One client reads the first 1,000 keys and sets one, in one transaction; only its commits
    /// count. Half of the other clients run `put` on those keys, and half run `txn-1r1w`.
    TxnLong,
    /// 80% linearizable reads, 20% puts.
    Mixed,
    /// YCSB's workload A: 50% linearizable reads, 50% puts.
    YcsbA,
    /// YCSB's workload B: 95% linearizable reads, 5% puts.
    YcsbB,
    /// YCSB's workload C: linearizable reads only.
    YcsbC,
    /// YCSB's workload F: 50% linearizable reads, 50% read-modify-write transactions.
    YcsbF,
    /// Send a message to a shared queue with a backlog of 256, then receive and acknowledge one.
    Queue,
    /// 60% `mixed`, and 10% each: `scan-100`, `queue`, a new key that expires after 30 s, and a new
    /// key that is deleted at once. The amount of live data stays constant.
    Churn,
    /// Set a key that no other client writes, and wait for a watch to report the change.
    Watch,
    /// Load records, then compare finding them by scan and by index. Uses one client and prints one
    /// line per selectivity.
    IndexVsScan,
    /// Ingest batches of 10 series with 1,000 points each. Results count points.
    #[value(name = "ts-ingest")]
    TsIngest,
    /// Query the per-minute averages of a series that has --keys points, one per second.
    #[value(name = "ts-rollup")]
    TsRollup,
    /// Only load the keys.
    Load,
}

impl Workload {
    /// Returns whether its clients pick keys at random, so that a distribution applies.
    pub(crate) fn picks_keys(self) -> bool {
        use Workload::{IndexVsScan, Load, Queue, TsIngest, TsRollup, Watch};
        !matches!(self, Queue | Watch | IndexVsScan | TsIngest | TsRollup | Load)
    }
}

/// The name on the command line.
impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_possible_value().map_or(Ok(()), |value| f.write_str(value.get_name()))
    }
}
