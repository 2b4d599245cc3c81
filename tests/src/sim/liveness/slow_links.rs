//! A large write, a catch-up and a read over links that need longer than any timeout for them.

use std::time::Duration;

use aspen_client::{Client, ClientOptions};
use aspen_core::runtime::sim::sleep;
use aspen_core::{Key, KeyValueStore, Leases, NodeId, ReadRequest, Value, WriteCommand};

use super::keeps_leaders;
use super::probe::{PROBE_CLIENT, renew};
use crate::check::Violation;
use crate::sim::cluster::{Crash, SimCluster};
use crate::sim::network::{Effect, Rule};
use crate::sim::world::World;

/// How long the value takes to cross a link: longer than an append or a proposal may take.
const CROSSING_SECONDS: u64 = 7;

/// It crosses from the client to the leader, to both followers, and back to the client.
const CROSSINGS: usize = 4;

const PATIENCE: Duration = Duration::from_secs(60);
const TTL_MS: u64 = 5_000;
const NEVER_STUCK: &str = "a slow link makes things slow, never stuck";

pub(super) async fn play(world: &World, rate: u64, has_outage: bool) -> Result<(), Violation> {
    let cluster = &world.cluster;
    let request_timeout_ms = PATIENCE.as_secs() * 1_000;
    let options = ClientOptions { request_timeout_ms, ..cluster.setup.client.clone() };
    let client = cluster.client_with(PROBE_CLIENT, options);
    let lease = client.grant(None, TTL_MS).await.expect("the cluster is healthy").lease;
    let leads = |node: NodeId| cluster.groups().any(|group| cluster.leader(group) == Some(node));
    let mut nodes = cluster.living().into_iter().map(|machine| machine.node);
    let away = nodes.find(|node| has_outage && !leads(*node));
    cluster.network.add_rules(world.fault_id(), vec![Rule::everywhere(Effect::Bandwidth(rate))]);
    let len = (rate * CROSSING_SECONDS) as usize;
    tokio::select! {
        biased;
        lost = renew(&client, lease, TTL_MS) => Err(lost),
        verdict = keeps_leaders(cluster, move_value(cluster, &client, len, away)) => verdict,
    }
}

/// Writes a value while a follower may be away, waits until all have it, and reads it.
async fn move_value(
    cluster: &SimCluster,
    client: &Client,
    len: usize,
    away: Option<NodeId>,
) -> Result<(), Violation> {
    let stuck = |what: String| Violation::new(NEVER_STUCK, what + "\n" + &cluster.describe());
    let key = Key::new("slow links").expect("it is short");
    let value = Value::new(vec![7_u8; len]).expect("it is within the limit");
    away.into_iter().for_each(|node| cluster.crash(node, Crash::Killed));
    let written = client.write(WriteCommand::Set { key: key.clone(), value }).await;
    let revision = written.map_err(|error| stuck(format!("the write failed: {error}")))?.revision;
    // Meanwhile a short log may be purged, so that the follower needs a snapshot.
    sleep(Duration::from_secs(3)).await;
    away.into_iter().for_each(|node| cluster.restart(node));
    let all_have_it = |cluster: &SimCluster| {
        let replicas = cluster.replicas(cluster.shards()[0]);
        replicas.iter().filter(|(_, replica)| replica.state().revision() >= revision).count() == 3
    };
    if !cluster.wait_for(PATIENCE, all_have_it).await {
        return Err(stuck("a follower does not catch up".to_owned()));
    }
    let read = client.read(ReadRequest::one(key)).await;
    read.map_err(|error| stuck(format!("the read failed: {error}")))?;
    let (sent, needed) = (cluster.network.bulk_bytes(), CROSSINGS * len);
    if 2 * sent > 3 * needed {
        let detail = format!("{sent} bytes were sent, and {needed} needed");
        return Err(Violation::new("a transfer that makes progress is not repeated", detail));
    }
    Ok(())
}
