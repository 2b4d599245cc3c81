//! The options that the drivers of all peers have.

use crate::distribution::Distribution;
use crate::keys::Keys;

/// The cluster, the clients and the keys of a measurement.
#[derive(clap::Args)]
pub struct Options {
    /// The members' client addresses, separated by commas.
    #[arg(long, value_delimiter = ',', required = true)]
    pub endpoints: Vec<String>,
    /// How many requests are under way at any time.
    #[arg(long, default_value_t = 1)]
    pub clients: usize,
    /// The most connections that the clients share. One connection's framing is a bottleneck for
    /// hundreds of clients, and a connection for each costs more than it brings.
    #[arg(long, default_value_t = 12)]
    pub connections: usize,
    /// How many members there are; only copied into the output.
    #[arg(long, default_value_t = 1)]
    pub nodes: u64,
    /// How long to measure.
    #[arg(long, default_value_t = 10)]
    pub seconds: u64,
    /// How many seconds the clients run before the measurement.
    #[arg(long, default_value_t = 1)]
    pub warm_up: u64,
    /// How many keys there are.
    #[arg(long, default_value_t = 100_000)]
    pub keys: u64,
    /// How clients pick keys (default: zipfian for the YCSB workloads, otherwise uniform).
    #[arg(long, value_enum)]
    pub distribution: Option<Distribution>,
    /// The size of every value, in bytes.
    #[arg(long, default_value_t = 256)]
    pub value_bytes: usize,
}

impl Options {
    /// Returns how many connections this many clients share.
    pub fn connections_for(&self, clients: usize) -> usize {
        clients.min(self.connections).max(1)
    }

    /// Returns the keys, picked by `default` unless a distribution was given.
    pub fn keys(&self, default: Distribution) -> Keys {
        Keys::new(self.keys, self.value_bytes, self.distribution.unwrap_or(default))
    }
}
