//! Measures etcd with the workloads and the output of `aspen bench`.
//!
//! Closed loop: each client sends its next request when the last one is answered. Every choice
//! that is open is made in etcd's favour: exact range bounds in scans, no TLS, connections spread
//! over all members on loopback and to the leader on a slow network.
#![allow(clippy::disallowed_methods, reason = "a load generator reads the clock")]

mod connections;
#[path = "../../../crates/aspen-cli/src/args/bench/distribution.rs"]
mod distribution;
mod drive;
mod keys;
mod kubernetes;
mod load;
mod probe;
mod row;
mod stm;
mod watched;
mod workload;
#[path = "../../../crates/aspen-cli/src/bench/zipfian.rs"]
mod zipfian;

use clap::Parser;
use distribution::Distribution;
use keys::Keys;
use std::error::Error;
use std::time::Duration;
use workload::Workload;

/// Drives an etcd cluster and prints one JSON object per row.
#[derive(Parser)]
struct Arguments {
    /// The members' client addresses, separated by commas.
    #[arg(long, value_delimiter = ',', required = true)]
    endpoints: Vec<String>,
    /// Measure through the leader alone, which saves a round trip.
    #[arg(long)]
    leader_only: bool,
    /// What to do: `load` writes every key once, `probe` waits for one linearizable answer.
    #[arg(long)]
    workload: Task,
    /// How many requests are under way at any time.
    #[arg(long, default_value_t = 1)]
    clients: usize,
    /// How many members there are; only copied into the output.
    #[arg(long, default_value_t = 1)]
    nodes: u64,
    /// How long to measure.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// How many seconds the clients run before the measurement.
    #[arg(long, default_value_t = 1)]
    warm_up: u64,
    /// How many watches of other keys stay open.
    #[arg(long, default_value_t = 0)]
    idle_watches: usize,
    /// How many keys there are.
    #[arg(long, default_value_t = 100_000)]
    keys: u64,
    /// How clients pick keys (default: zipfian for the YCSB workloads, otherwise uniform).
    #[arg(long, value_enum)]
    distribution: Option<Distribution>,
    /// The size of every value, in bytes.
    #[arg(long, default_value_t = 256)]
    value_bytes: usize,
}

#[derive(Clone, Copy)]
enum Task {
    Load,
    Probe,
    Measure(Workload),
}

impl std::str::FromStr for Task {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name {
            "load" => Ok(Self::Load),
            "probe" => Ok(Self::Probe),
            name => name.parse().map(Self::Measure),
        }
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments = Arguments::parse();
    let is_ycsb = matches!(arguments.workload, Task::Measure(workload) if workload.is_ycsb());
    let default = if is_ycsb { Distribution::Zipfian } else { Distribution::Uniform };
    let distribution = arguments.distribution.unwrap_or(default);
    let keys = Keys::new(arguments.keys, arguments.value_bytes, distribution);
    match arguments.workload {
        Task::Probe => probe::probe(&arguments.endpoints, &keys).await?,
        Task::Load => {
            let clients = connections::open(&arguments.endpoints, load::WRITERS).await?;
            let clients: Vec<_> = clients.iter().map(|client| client.kv_client()).collect();
            load::load(&clients, &keys).await?;
        }
        Task::Measure(workload) => {
            let endpoints = match arguments.leader_only {
                true => vec![connections::leader(&arguments.endpoints).await?],
                false => arguments.endpoints,
            };
            let clients = connections::open(&endpoints, arguments.clients).await?;
            let mut idle = Vec::new();
            for (index, client) in clients.iter().cycle().take(arguments.idle_watches).enumerate() {
                let prefix = Some(etcd_client::WatchOptions::new().with_prefix());
                idle.push(client.watch_client().watch(format!("idle/{index}/"), prefix).await?);
            }
            let [warm_up, seconds] =
                [arguments.warm_up, arguments.seconds].map(Duration::from_secs);
            let measured = drive::drive(&clients, workload, &keys, warm_up, seconds).await?;
            println!("{}", row::row(&measured, workload, arguments.clients, arguments.nodes));
        }
    }
    Ok(())
}
