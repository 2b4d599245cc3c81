//! Clusters of several shards.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_client::txn::{Database, TransactionError};
use aspen_core::{
    ClusterStatus, Consistency, ControlRequest, GroupId, Key, KeyRange, KeyValueStore, NodeId,
    ReadRequest, Revision, ScanRequest, Value, WriteCommand, runtime,
};
use aspen_node::compose::Founding;
use aspen_sharding::ShardCount;

use crate::cluster::{Machine, PATIENCE, Running};
use crate::memory_net::MemoryNet;

/// The numbers of shards with which what holds for every store is tested.
pub(crate) const SHARDS: [u16; 2] = [1, 3];

pub(crate) fn machines<const N: usize>(dir: &tempfile::TempDir) -> [Machine; N] {
    let net = Arc::new(MemoryNet::default());
    std::array::from_fn(|place| Machine::new(&net, dir.path(), place as u64 + 1))
}

pub(crate) fn founding(shards: u16) -> Founding {
    Founding::new(ShardCount::new(shards).unwrap(), 3).unwrap()
}

/// Starts a cluster on all machines and waits until its shards are placed.
pub(crate) async fn start(machines: &[Machine], shards: u16) -> Vec<Running> {
    let first = machines[0].found_with(&founding(shards), None).await;
    let mut running = Vec::new();
    for machine in &machines[1..] {
        running.push(machine.join(&first).await);
    }
    running.insert(0, first);
    let nodes = machines.len();
    running[0].status_until(move |status| is_placed(status, nodes)).await;
    for node in &running {
        node.node.wait_until_serving(PATIENCE).await.unwrap();
    }
    running
}

/// Whether placement has nothing to do, this many nodes hold shards, their numbers of shards differ
/// by one at most, each group has a leader, and the voters of every shard are the replicas that the
/// topology names.
pub(crate) fn is_placed(status: &ClusterStatus, nodes: usize) -> bool {
    let Some(map) = &status.shards else { return false };
    if !status.placement.as_ref().is_some_and(|placement| placement.at_rest) {
        return false;
    }
    let mut used: BTreeMap<NodeId, usize> = BTreeMap::new();
    for node in map.shards.iter().flat_map(|shard| &shard.replicas) {
        *used.entry(*node).or_default() += 1;
    }
    let spread = used.values().max().unwrap() - used.values().min().unwrap();
    let matches = map.shards.iter().all(|shard| {
        let group = status.groups.iter().find(|group| group.metrics.group == shard.group);
        group.is_some_and(|group| {
            let voters: BTreeSet<NodeId> = group.metrics.voters.iter().copied().collect();
            let is_led = group.metrics.leader.is_some() && group.metrics.learners.is_empty();
            is_led && voters == shard.replicas.iter().copied().collect()
        })
    });
    matches && spread <= 1 && used.len() == nodes && status.groups.len() == map.shards.len() + 1
}

pub(crate) fn key(number: u32) -> Key {
    Key::try_from(format!("key/{number:03}").as_str()).unwrap()
}

pub(crate) async fn fill(node: &Running) {
    for number in 0..60 {
        node.node.store().set(key(number), Value::try_from("v").unwrap()).await.unwrap();
    }
}

pub(crate) async fn check(node: &Running) {
    let client = node.node.client();
    let request = ScanRequest { limit: 7, ..ScanRequest::new(KeyRange::prefix("key/")) };
    let mut found = Vec::new();
    let mut next = Some(request);
    while let Some(request) = next {
        let page = client.scan(request.clone()).await.unwrap();
        found.extend(page.entries.into_iter().map(|entry| entry.key));
        next = page.cursor.map(|cursor| ScanRequest { cursor: Some(cursor), ..request });
    }
    assert_eq!(found, (0..60).map(key).collect::<Vec<_>>());
    assert!(client.get(key(59)).await.unwrap().is_some());
}

pub(crate) async fn stop(running: Vec<Running>) {
    for node in running {
        node.stop().await;
    }
}

#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn four_shards_on_three_nodes_are_one_store() {
    let dir = tempfile::tempdir().unwrap();
    let machines = machines::<3>(&dir);
    let running = start(&machines, 4).await;
    fill(&running[2]).await;
    for node in &running {
        check(node).await;
    }
    let client = running[0].node.client();
    let owners: BTreeSet<GroupId> = {
        let mut owners = BTreeSet::new();
        for number in 0..60 {
            owners.insert(client.shard_for_key(&key(number)).await.unwrap().group());
        }
        owners
    };
    assert_eq!(owners.len(), 4, "keys lie in all shards");
    let known = running.iter().map(|node| node.node.record()).collect::<Vec<_>>();
    stop(running).await;

    let mut again = Vec::new();
    for machine in &machines {
        again.push(machine.restart(known.clone()).await);
    }
    check(&again[1]).await;
    stop(again).await;
}

/// Two clients, through two nodes, raise counters of several shards together; each time both are
/// raised or none, and whoever reads both sees them equal.
#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn transactions_span_shards() {
    let dir = tempfile::tempdir().unwrap();
    let machines = machines::<3>(&dir);
    let running = start(&machines, 4).await;
    let client = running[0].node.client();
    let pairs = (0..60).map(|number| (key(number), Value::try_from("v").unwrap())).collect();
    let outcome = client.write(WriteCommand::SetMulti { pairs }).await.unwrap();
    assert_eq!((outcome.revision, outcome.results.len()), (Revision::OF_SEVERAL_SHARDS, 60));
    check(&running[1]).await;
    let mut counters: Vec<Key> = Vec::new();
    for number in 0..60 {
        let mut groups = BTreeSet::new();
        for counter in counters.iter().chain([&key(number)]) {
            groups.insert(client.shard_for_key(counter).await.unwrap().group());
        }
        if groups.len() > counters.len() {
            counters.push(key(number));
        }
    }
    assert_eq!(counters.len(), 4, "one in each shard");
    let raised = running[..2].iter().map(|node| raise(node.node.client(), &counters));
    futures_util::future::join_all(raised).await;
    let reader = running[2].node.client();
    let request = ReadRequest { keys: counters, consistency: Consistency::Linearizable };
    for entry in reader.read(request).await.unwrap().values {
        assert_eq!(entry.unwrap().value, Value::try_from("10").unwrap());
    }
    stop(running).await;
}

/// Raises all counters five times, and looks at them as often.
async fn raise(client: Client, counters: &[Key]) {
    let database = Database::new(Arc::new(client));
    let count = |value: Option<Value>| {
        let text = value.map(|value| String::from_utf8(value.as_bytes().to_vec()).unwrap());
        text.and_then(|text| text.parse::<u32>().ok()).unwrap_or(0)
    };
    for _ in 0..5 {
        let raised = database.run(async |tx| {
            for counter in counters {
                let next = count(tx.get(counter).await?) + 1;
                tx.set(counter.clone(), Value::try_from(next.to_string().as_str())?)?;
            }
            Ok::<_, TransactionError>(())
        });
        raised.await.unwrap();
        let found = database.run(async |tx| tx.get_many(counters).await).await.unwrap();
        let found: BTreeSet<u32> = found.into_iter().map(count).collect();
        assert_eq!(found.len(), 1, "{found:?}");
    }
}

/// Waits until the node has closed the replicas that were moved to other nodes.
async fn holds_only_its_shards(node: &Running) {
    let held = || node.node.groups().len() - 1;
    let waited = runtime::timeout(PATIENCE, async {
        while !(2..=3).contains(&held()) {
            runtime::sleep(Duration::from_millis(20)).await;
        }
    });
    assert!(waited.await.is_ok(), "{} shards on {:?}", held(), node.node.id());
}

/// Every node answers for every key, also for those whose shard it does not hold; a node that
/// leaves is replaced in its shards.
#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn five_nodes_share_the_shards_and_replace_one_that_leaves() {
    let dir = tempfile::tempdir().unwrap();
    let machines = machines::<5>(&dir);
    let mut running = start(&machines, 4).await;
    fill(&running[3]).await;
    for node in &running {
        holds_only_its_shards(node).await;
        check(node).await;
    }
    let leaves = NodeId::new(4);
    running[0].node.client().control(ControlRequest::RemoveNode { node: leaves }).await.unwrap();
    running.remove(3).stop().await;
    running[1].status_until(move |status| is_placed(status, 4)).await;
    check(&running[1]).await;
    stop(running).await;
}
