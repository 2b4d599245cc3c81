//! A shard without a majority, which the probes' client keeps using beside the healthy ones.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::runtime::sim::{sleep, sleep_until};
use aspen_core::runtime::{now, timeout};
use aspen_core::{GroupId, Key, KeyValueStore, NodeId, ShardId, Value};
use aspen_txn::{Database, Transaction, TransactionError};
use futures_util::future::{join, join_all, try_join_all};

use super::probe::partitions;
use super::sickness::Sickness;
use super::{Rules, SickNodes};
use crate::check::Violation;
use crate::sim::cluster::SimCluster;

/// A failed shard gets a write and a read at this interval, whether or not earlier ones have ended.
const REQUEST_INTERVAL: Duration = Duration::from_secs(1);

const CONTENDERS: usize = 3;
const BURSTS: usize = 4;

/// Less than a client waits for a turn at a silent shard.
const COMMITS_WITHIN: Duration = Duration::from_millis(1_900);

/// Chooses all but one of a shard's replicas, so that as few other groups as possible fail with it.
pub(super) fn choose(cluster: &SimCluster, shard: u16, sickness: Sickness) -> SickNodes {
    let voters = cluster.wanted(GroupId::shard(ShardId::new(shard))).expect("the shard exists");
    let all_but = |survivor: &NodeId| -> SickNodes {
        voters.iter().filter(|node| *node != survivor).map(|node| (*node, sickness)).collect()
    };
    let chosen = voters.iter().map(all_but).min_by_key(|sick| failed_groups(cluster, sick).len());
    chosen.expect("the shard has voters")
}

pub(super) fn failed_groups(cluster: &SimCluster, sick: &SickNodes) -> BTreeSet<GroupId> {
    let lacks_majority = |voters: BTreeSet<NodeId>| {
        2 * voters.iter().filter(|node| !sick.contains_key(*node)).count() <= voters.len()
    };
    cluster.groups().filter(|group| cluster.wanted(*group).is_some_and(lacks_majority)).collect()
}

/// Keeps requests waiting at the failed shards, and runs contended transactions on two others.
pub(super) async fn check(
    cluster: &SimCluster,
    client: &Client,
    rules: &Rules,
) -> Result<(), Violation> {
    if rules.failed.is_empty() {
        return Ok(());
    }
    let (mut failed, mut healthy) = (Vec::new(), Vec::new());
    for (group, partition) in partitions(cluster) {
        let keys = if rules.failed.contains(&group) { &mut failed } else { &mut healthy };
        keys.push(Key::new(partition + "contended").expect("it is short"));
    }
    let times = (0..).map(|number| rules.onset + REQUEST_INTERVAL * number);
    let requests = times.take_while(|at| *at < rules.end).zip(failed.iter().cycle());
    let waiting = join_all(requests.map(|(at, key)| async move {
        sleep_until(at).await;
        let request = join(client.set(key.clone(), Value::default()), client.get(key.clone()));
        let _ = timeout(rules.end.saturating_duration_since(now()), request).await;
    }));
    healthy.truncate(2);
    join(waiting, contend(client, &healthy, rules)).await.1
}

async fn contend(client: &Client, keys: &[Key], rules: &Rules) -> Result<(), Violation> {
    let broken =
        |detail: String| Violation::new("contended transactions ignore a failed shard", detail);
    // The healthy shards may have to fail over first, which the probes judge.
    sleep_until(rules.onset + rules.bound).await;
    join_all(keys.iter().map(|key| client.set(key.clone(), Value::default()))).await;
    let database = Database::new(Arc::new(client.clone()));
    for burst in 0..BURSTS {
        let all = try_join_all((0..CONTENDERS).map(|_| database.run(|tx| rewrite(tx, keys))));
        timeout(COMMITS_WITHIN, all)
            .await
            .map_err(|_| broken(format!("burst {burst} took more than {COMMITS_WITHIN:?}")))?
            .map_err(|error| broken(error.to_string()))?;
        sleep(REQUEST_INTERVAL / 2).await;
    }
    Ok(())
}

async fn rewrite(tx: Transaction, keys: &[Key]) -> Result<(), TransactionError> {
    tx.get_many(keys).await?;
    for key in keys {
        tx.set(key.clone(), Value::default())?;
    }
    Ok(())
}
