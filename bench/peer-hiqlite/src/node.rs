//! One node, as durable as Aspen's and otherwise configured in hiqlite's favour.

use hiqlite::{LogSync, Node, NodeConfig, SnapshotPolicy};
use std::error::Error;
use std::net::SocketAddr;

/// The secret of both of hiqlite's protocols. It requires one.
pub const SECRET: &str = "only-for-benchmarks";
/// The size of a log file, which also limits an entry. The log is memory-mapped, and with the
/// default of 2 MiB, a sync on ext4 was measured to write many times as many bytes.
pub const LOG_FILE_BYTES: u32 = 512 << 10;

/// Runs one node until it is killed.
#[derive(clap::Parser)]
pub struct Arguments {
    /// This node's position in the lists of addresses, from 1.
    #[arg(long)]
    id: u64,
    /// The directory of its log and database.
    #[arg(long)]
    data_dir: String,
    /// All nodes' addresses for clients, separated by commas.
    #[arg(long, value_delimiter = ',', required = true)]
    api: Vec<SocketAddr>,
    /// All nodes' addresses for Raft, separated by commas.
    #[arg(long, value_delimiter = ',', required = true)]
    raft: Vec<SocketAddr>,
}

/// Starts the node. Returns only if that fails.
pub async fn run(arguments: Arguments) -> Result<(), Box<dyn Error>> {
    let Arguments { id, data_dir, api, raft } = arguments;
    let addresses = (1..).zip(api.into_iter().zip(raft));
    let own = addresses.clone().find(|(node, _)| *node == id);
    let (_, (own_api, own_raft)) = own.ok_or("--api or --raft has no address for --id")?;
    let nodes = addresses.map(|(id, (api, raft))| Node {
        id,
        addr_api: api.to_string(),
        addr_raft: raft.to_string(),
    });
    let mut config = NodeConfig {
        node_id: id,
        nodes: nodes.collect(),
        listen_addr_api: own_api.ip().to_string().into(),
        listen_addr_raft: own_raft.ip().to_string().into(),
        data_dir: data_dir.into(),
        secret_api: SECRET.into(),
        secret_raft: SECRET.into(),
        // The only mode that syncs an entry before Raft counts it. The default syncs every 200 ms,
        // and `ImmediateAsync` only starts the writeback.
        wal_sync: LogSync::Immediate,
        wal_size: LOG_FILE_BYTES,
        ..NodeConfig::default()
    };
    // By default, writes pause every 10,000 entries while the whole database is copied.
    config.raft_config.snapshot_policy = SnapshotPolicy::Never;
    let _client = hiqlite::start_node(config).await?;
    std::future::pending().await
}
