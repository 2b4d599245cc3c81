//! Three replicas of one group, which keep a write although they lose their leader.
//!
//! `cargo run -p aspen-raft --example three_replicas`

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{
    ClusterController, Command, EndpointKey, GroupId, Key, Lane, NodeId, NodeRecord, PeerHandler,
    PeerRequest, Proposal, ReadRequest, Reply, ShardId, Transport, TransportError, Value,
    WriteCommand, runtime,
};
use aspen_raft::{Group, RaftHost, RaftOptions};
use aspen_storage::{MemoryLogStore, MemoryStateMachine};
use bytes::Bytes;
use parking_lot::Mutex;

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

const GROUP: GroupId = GroupId::shard(ShardId::new(0));
const PATIENCE: Duration = Duration::from_secs(60);

/// The running nodes. A real network would authenticate them, as `aspen-net` does.
type Network = Arc<Mutex<BTreeMap<NodeId, Arc<RaftHost>>>>;

/// One node's access to the network.
struct Link {
    from: NodeId,
    network: Network,
}

#[async_trait::async_trait]
impl Transport for Link {
    async fn call(
        &self,
        node: NodeId,
        _: Lane,
        request: PeerRequest,
        timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        let Some(host) = self.network.lock().get(&node).cloned() else {
            return Err(TransportError::Unreachable { node, detail: "it is down".to_owned() });
        };
        match runtime::timeout(timeout, host.handle(self.from, request)).await {
            Ok(answer) => answer.map_err(|rejection| TransportError::Rejected { node, rejection }),
            Err(_) => Err(TransportError::Timeout { node, timeout_ms: timeout.as_millis() as u64 }),
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome<()> {
    let (dir, network) = (tempfile::tempdir()?, Network::default());
    let (mut replicas, mut members) = (BTreeMap::new(), Vec::new());
    for number in 1..=3 {
        let id = NodeId::new(number.into());
        let link = Arc::new(Link { from: id, network: network.clone() });
        let host = RaftHost::new(id, link, RaftOptions::default());
        // `RedbLogStore` and `SqliteStateMachine` would keep these in files.
        let log = MemoryLogStore::new().group(GROUP);
        let state = MemoryStateMachine::new(GROUP, dir.path().join(id.to_string()));
        replicas.insert(id, host.open_group(GROUP, log, state).await?);
        network.lock().insert(id, host);
        // Only the transport uses the key and the addresses.
        members.push(NodeRecord {
            id,
            endpoint: EndpointKey::new([number; 32]),
            addresses: vec![],
        });
    }
    // This is done once, on one node.
    let first = network.lock()[&members[0].id].clone();
    first.init(GROUP, members).await?;

    let old = leader(&replicas).await?;
    set(&replicas[&old], "greeting", "hello").await?;
    let stopped = network.lock().remove(&old).ok_or("the leader is not running")?;
    stopped.shutdown().await;
    replicas.remove(&old);

    let new = leader(&replicas).await?;
    println!("node {new} has taken over from node {old}");
    set(&replicas[&new], "farewell", "goodbye").await?;
    // Followers serve linearizable reads too.
    for replica in replicas.values() {
        let request = ReadRequest::one(Key::try_from("greeting")?);
        let found = replica.read(vec![request]).await.remove(0)?.values.remove(0);
        assert_eq!(found.map(|entry| entry.value), Some(Value::try_from("hello")?));
    }
    let hosts = std::mem::take(&mut *network.lock());
    for host in hosts.values() {
        host.shutdown().await;
    }
    Ok(())
}

/// Waits until one of the replicas leads.
async fn leader(replicas: &BTreeMap<NodeId, Arc<Group>>) -> Outcome<NodeId> {
    let any = replicas.values().next().ok_or("there is no replica")?;
    let is_running = |leader| replicas.contains_key(&leader);
    let metrics = any.wait_metrics(PATIENCE, |it| it.leader.is_some_and(is_running)).await?;
    Ok(metrics.leader.ok_or("there is no leader")?)
}

async fn set(leader: &Group, key: &str, value: &str) -> Outcome<()> {
    let write = WriteCommand::Set { key: key.try_into()?, value: value.try_into()? };
    // Without a session, a proposal that is sent again can be applied twice.
    let proposal =
        Proposal { session: None, command: Command::Transaction(write.into_transaction()?) };
    match leader.propose(vec![proposal]).await.remove(0)? {
        Reply::Rejected(rejection) => Err(rejection.into()),
        _ => Ok(()),
    }
}
