//! Measures etcd with the workloads and the output of `aspen bench`.
//!
//! Closed loop: each client sends its next request when the last one is answered. Every choice
//! that is open is made in etcd's favour: exact range bounds in scans, no TLS, connections spread
//! over all members on loopback and to the leader on a slow network.
//!
//! `bench/peer-hiqlite` compiles `drive`, `keys`, `options` and `row` too.
#![allow(clippy::disallowed_methods, reason = "a load generator reads the clock")]

mod client;
mod connections;
mod control_plane;
#[path = "../../../crates/aspen-cli/src/args/bench/distribution.rs"]
mod distribution;
mod drive;
mod keys;
mod kubernetes;
mod load;
mod options;
mod probe;
mod row;
mod stm;
mod watched;
mod workload;
#[path = "../../../crates/aspen-cli/src/bench/zipfian.rs"]
mod zipfian;

use clap::Parser;
use client::LoopClient;
use control_plane::{Caches, Controller};
use distribution::Distribution;
use options::Options;
use std::error::Error;
use workload::Workload;

/// Drives an etcd cluster and prints one JSON object per row.
#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    options: Options,
    /// Measure through the leader alone, which saves a round trip.
    #[arg(long)]
    leader_only: bool,
    /// What to do: `load` writes every key once, `probe` waits for one linearizable answer.
    #[arg(long)]
    workload: Task,
    /// How many watches of other keys stay open.
    #[arg(long, default_value_t = 0)]
    idle_watches: usize,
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
    let options = &arguments.options;
    let is_ycsb = matches!(arguments.workload, Task::Measure(workload) if workload.is_ycsb());
    let keys = options.keys(if is_ycsb { Distribution::Zipfian } else { Distribution::Uniform });
    match arguments.workload {
        Task::Probe => probe::probe(&options.endpoints, &keys).await?,
        Task::Load => {
            let clients = connections::open(options, &options.endpoints, load::WRITERS).await?;
            let clients: Vec<_> = clients.iter().map(|client| client.kv_client()).collect();
            load::load(&clients, &keys).await?;
        }
        Task::Measure(workload) => {
            let endpoints = if arguments.leader_only {
                &vec![connections::leader(&options.endpoints).await?]
            } else {
                &options.endpoints
            };
            let clients = connections::open(options, endpoints, options.clients).await?;
            let mut idle = Vec::new();
            for (index, client) in clients.iter().cycle().take(arguments.idle_watches).enumerate() {
                let prefix = Some(etcd_client::WatchOptions::new().with_prefix());
                idle.push(client.watch_client().watch(format!("idle/{index}/"), prefix).await?);
            }
            let measured = if matches!(workload, Workload::Kubernetes) {
                let caches = Caches::open(&options.endpoints, &keys).await?;
                let controllers = clients
                    .iter()
                    .map(|client| Controller { kv: client.kv_client(), caches: caches.clone() });
                drive::drive(controllers, &keys, options).await?
            } else {
                let new = |(index, client)| LoopClient::new(client, index, workload);
                drive::drive(clients.iter().enumerate().map(new), &keys, options).await?
            };
            println!("{}", row::row("etcd", &workload.to_string(), options, &measured));
        }
    }
    Ok(())
}
