//! Measures hiqlite with workloads and the output of `aspen bench`.
//!
//! hiqlite is a library, so this program is also its server: `peer-hiqlite node` runs one node.
#![allow(clippy::disallowed_methods, reason = "a load generator reads the clock")]

mod connections;
#[path = "../../../crates/aspen-cli/src/args/bench/distribution.rs"]
mod distribution;
#[path = "../../peer-etcd/src/drive.rs"]
mod drive;
#[path = "../../peer-etcd/src/keys.rs"]
mod keys;
mod node;
#[path = "../../peer-etcd/src/options.rs"]
mod options;
#[path = "../../peer-etcd/src/row.rs"]
mod row;
mod workload;
#[path = "../../../crates/aspen-cli/src/bench/zipfian.rs"]
mod zipfian;

use clap::Parser;
use distribution::Distribution;
use options::Options;
use std::error::Error;
use workload::{Get, Put};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Drives a hiqlite cluster and prints one JSON object per row. See also `node --help`.
#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    options: Options,
    /// What to do.
    #[arg(long, value_enum)]
    workload: Task,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Task {
    /// Wait until every node is a voter and a consistent read succeeds.
    Probe,
    /// Create the table and write every key once.
    Load,
    /// Write one key.
    Put,
    /// Read one key with `query_consistent`.
    GetLinearizable,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let words = || std::env::args_os().skip(1);
    if words().next().is_some_and(|word| word == "node") {
        return node::run(node::Arguments::parse_from(words())).await;
    }
    let Arguments { options, workload } = Arguments::parse();
    let keys = options.keys(Distribution::Uniform);
    let open = async || connections::open(&options).await;
    let (name, measured) = match workload {
        Task::Probe => return Ok(connections::probe(&options.endpoints).await?),
        Task::Load => return Ok(workload::load(&options.endpoints, &keys).await?),
        Task::Put => ("put", drive::drive(open().await?.map(Put), &keys, &options).await?),
        Task::GetLinearizable => {
            ("get-linearizable", drive::drive(open().await?.map(Get), &keys, &options).await?)
        }
    };
    println!("{}", row::row("hiqlite", name, &options, &measured));
    Ok(())
}
