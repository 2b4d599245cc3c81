//! Keys' own TTLs across stops, suspends and wrong wall clocks.

use std::sync::{Arc, Weak};
use std::time::Duration;

use aspen_core::expiry::KeyTtl;
use aspen_core::{
    Command, Compare, Consistency, GroupId, KeyRange, LeaseId, NodeId, Operation, PeerHandler,
    PeerRejection, PeerRequest, Proposal, ReadError, Revision, ScanRequest, Transaction, Value,
    codec, runtime,
};
use aspen_raft::{Group, LeaseHomes, RaftHost};
use async_trait::async_trait;
use bytes::Bytes;

use crate::cluster::*;

const SECOND: Duration = Duration::from_secs(1);
const HOUR_MS: i64 = 3_600_000;
const TIME_MESSAGE: u8 = 17;

/// A cluster whose upgrade is finished, or one that can still go back to 0.1.5.
struct Release {
    is_finished: bool,
}

#[async_trait]
impl LeaseHomes for Release {
    fn is_home(&self, _: GroupId, _: LeaseId) -> Option<bool> {
        Some(true)
    }

    async fn remaining(&self, _: LeaseId) -> Result<Option<Duration>, String> {
        Ok(None)
    }

    fn is_upgrade_finished(&self) -> bool {
        self.is_finished
    }
}

fn enable(cluster: &Cluster, is_finished: bool) -> Arc<dyn LeaseHomes> {
    let homes: Arc<dyn LeaseHomes> = Arc::new(Release { is_finished });
    cluster.ids().iter().for_each(|id| cluster.host(*id).set_lease_homes(Arc::downgrade(&homes)));
    homes
}

/// A node whose wall clock is `ahead_ms` ahead of the one that all nodes of a replay share.
struct OwnClock {
    host: Weak<RaftHost>,
    ahead_ms: i64,
}

#[async_trait]
impl PeerHandler for OwnClock {
    async fn handle(&self, from: NodeId, request: PeerRequest) -> Result<Bytes, PeerRejection> {
        if request.kind == TIME_MESSAGE {
            let unix_ms = runtime::unix_time_ms().saturating_add_signed(self.ahead_ms);
            return Ok(codec::encode(&unix_ms).unwrap());
        }
        self.host.upgrade().unwrap().handle(from, request).await
    }
}

/// Makes the wall clock of one node wrong, for as long as the result is kept.
fn skew_clock_of(cluster: &Cluster, wrong: u64, ahead_ms: i64) -> Vec<Arc<dyn PeerHandler>> {
    runtime::skew_replay_clock(ahead_ms);
    let correct = |id| {
        let host = Arc::downgrade(cluster.host(id));
        let handler: Arc<dyn PeerHandler> = Arc::new(OwnClock { host, ahead_ms: -ahead_ms });
        cluster.network.attach(NodeId::new(id), Arc::downgrade(&handler));
        handler
    };
    cluster.ids().into_iter().filter(|id| *id != wrong).map(correct).collect()
}

fn transaction(compares: Vec<Compare>, success: Vec<Operation>) -> Proposal {
    let transaction = Transaction { compares, success, ..Transaction::default() };
    Proposal { session: None, command: Command::Transaction(transaction) }
}

async fn set(group: &Group, name: &str, ttl: KeyTtl) {
    let put = Operation::PutTtl { key: key(name), value: Value::default(), ttl_ms: ttl.encode() };
    write(group, transaction(Vec::new(), vec![put])).await.unwrap();
}

async fn keys(group: &Group) -> Vec<String> {
    let page = group.scan(ScanRequest::new(KeyRange::all())).await.unwrap();
    page.entries.iter().map(|entry| entry.key.to_string()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_key_that_a_full_disk_keeps_is_not_served() {
    runtime::replay(1, async {
        let cluster = Cluster::new(1, options()).await;
        let (_homes, group) = (enable(&cluster, true), cluster.group(1));
        set(&group, "short", KeyTtl::Whole(5_000)).await;
        set(&group, "long", KeyTtl::Whole(60_000)).await;
        cluster.host(1).set_disk_room(0);
        runtime::sleep(10 * SECOND).await;
        let revision = read(&group, "long", Consistency::Linearizable).await.unwrap().revision;
        let absent = vec![Compare::mod_revision(key("short"), Revision::ZERO)];
        for refusal in [
            read(&group, "short", Consistency::AtRevision(revision)).await.unwrap_err().to_string(),
            group.scan(ScanRequest::new(KeyRange::all())).await.unwrap_err().to_string(),
            write(&group, transaction(absent, Vec::new())).await.unwrap_err().to_string(),
        ] {
            assert!(refusal.contains("expired, but"), "{refusal}");
        }
        let absent = vec![Compare::mod_revision(key("short"), Revision::ZERO)];
        let delete = transaction(Vec::new(), vec![Operation::Delete { key: key("none") }]);
        let results = group.propose(vec![transaction(absent, Vec::new()), delete]).await;
        assert_eq!(results.iter().map(Result::is_ok).collect::<Vec<_>>(), [false, true]);
        cluster.host(1).set_disk_room(u64::MAX);
        assert_eq!(keys(&group).await, ["long"]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn no_replica_serves_a_key_while_its_deletion_is_slow() {
    runtime::replay(1, async {
        let cluster = Cluster::new(3, patient()).await;
        let _homes = enable(&cluster, true);
        let leader = cluster.group(cluster.leader().await);
        let follower = cluster.group(cluster.follower().await);
        cluster.ids().iter().for_each(|id| cluster.set_sync_time(*id, SECOND / 10));
        for group in [&leader, &follower, &leader, &follower] {
            let put = runtime::now();
            set(&leader, "short", KeyTtl::Whole(5_000)).await;
            runtime::sleep_until(put + 5 * SECOND + SECOND / 20).await;
            assert_eq!(keys(group).await, [""; 0]);
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_stale_read_of_a_single_voter_misses_a_key_that_expired_during_a_stop() {
    runtime::replay(1, async {
        let mut cluster = Cluster::new(1, options()).await;
        let _homes = enable(&cluster, true);
        set(&cluster.group(1), "short", KeyTtl::Whole(5_000)).await;
        cluster.stop(1).await;
        runtime::sleep(20 * SECOND).await;
        let group = cluster.start(1).await;
        let found = loop {
            match read(&group, "short", Consistency::Stale).await {
                Err(ReadError::NotLeader(_)) => cluster.leader().await,
                other => break other.unwrap().values,
            };
        };
        assert_eq!(found, [None]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_first_request_after_a_stop_misses_an_expired_key() {
    for (is_finished, begins_with_write) in [(true, true), (true, false), (false, false)] {
        runtime::replay(1, async {
            let mut cluster = Cluster::new(1, options()).await;
            let _homes = enable(&cluster, is_finished);
            set(&cluster.group(1), "short", KeyTtl::Whole(5_000)).await;
            set(&cluster.group(1), "long", KeyTtl::Whole(60_000)).await;
            cluster.stop(1).await;
            runtime::sleep(20 * SECOND).await;
            let group = cluster.start(1).await;
            cluster.wait(cluster.leader().await, |metrics| metrics.committed.is_some()).await;
            if begins_with_write {
                let absent = vec![Compare::mod_revision(key("short"), Revision::ZERO)];
                assert!(write(&group, transaction(absent, Vec::new())).await.unwrap().succeeded);
            }
            assert_eq!(keys(&group).await, ["long"]);
            runtime::sleep(35 * SECOND).await;
            assert_eq!(keys(&group).await, ["long"]);
            runtime::sleep(5 * SECOND).await;
            assert_eq!(keys(&group).await, [""; 0]);
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_ttl_counts_from_its_put_if_the_leader_fails_before_a_checkpoint() {
    runtime::replay(1, async {
        let cluster = Cluster::new(3, options()).await;
        let (_homes, old) = (enable(&cluster, true), cluster.leader().await);
        set(&cluster.group(old), "a", KeyTtl::Whole(5_000)).await;
        let written = runtime::now();
        cluster.network.isolate(NodeId::new(old));
        let new = cluster.group(cluster.leader_but(Some(old)).await);
        runtime::sleep_until(written + 5 * SECOND - SECOND / 10).await;
        assert_eq!(keys(&new).await, ["a"]);
        runtime::sleep(SECOND / 5).await;
        assert_eq!(keys(&new).await, [""; 0]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn one_wrong_clock_expires_nothing_early_or_late() {
    // A slow clock could do harm where a TTL starts, and a fast one where it is continued.
    for (ahead_ms, is_writer_wrong) in [(-HOUR_MS, true), (HOUR_MS, true), (HOUR_MS, false)] {
        runtime::replay(1, async {
            let cluster = Cluster::new(3, options()).await;
            let (old, new) = (cluster.leader().await, cluster.follower().await);
            let (_homes, until_ms) = (enable(&cluster, true), runtime::unix_time_ms() + 20_000);
            let (began, clocks) = (runtime::now(), i64::from(is_writer_wrong) * ahead_ms);
            let _writer = skew_clock_of(&cluster, old, clocks);
            set(&cluster.group(old), "at", KeyTtl::Until(until_ms)).await;
            set(&cluster.group(old), "ttl", KeyTtl::Whole(20_000)).await;
            let _successor = skew_clock_of(&cluster, new, ahead_ms - clocks);
            cluster.send_leadership(new).await;
            runtime::sleep_until(began + 19 * SECOND).await;
            assert_eq!(keys(&cluster.group(new)).await, ["at", "ttl"]);
            runtime::sleep(2 * SECOND).await;
            assert_eq!(keys(&cluster.group(new)).await, [""; 0]);
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_suspend_counts_but_a_jump_of_the_wall_clock_does_not() {
    runtime::replay(1, async {
        let cluster = Cluster::new(1, options()).await;
        let (_homes, group) = (enable(&cluster, true), cluster.group(1));
        set(&group, "first", KeyTtl::Whole(1_000)).await;
        set(&group, "a", KeyTtl::Whole(60_000)).await;
        set(&group, "b", KeyTtl::Whole(120_000)).await;
        runtime::skew_replay_clock(HOUR_MS);
        runtime::sleep(5 * SECOND).await;
        assert_eq!(keys(&group).await, ["a", "b"]);
        // Overdue by less than the grace of other requests.
        runtime::suspend_replay(55 * SECOND + SECOND / 10);
        assert_eq!(find(&group, "a", Consistency::Linearizable).await, None);
        runtime::suspend_replay(70 * SECOND);
        assert_eq!(keys(&group).await, [""; 0]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_does_not_trust_its_read_lease_after_a_suspend() {
    runtime::replay(1, async {
        let cluster = Cluster::new(3, options()).await;
        cluster.put("a", "v").await;
        let leader = cluster.leader().await;
        cluster.network.isolate(NodeId::new(leader));
        read(&cluster.group(leader), "a", Consistency::Lease).await.unwrap();
        runtime::suspend_replay(60 * SECOND);
        let refused = read(&cluster.group(leader), "a", Consistency::Lease).await.unwrap_err();
        assert!(refused.to_string().contains("no majority"), "{refused}");
    })
    .await;
}
