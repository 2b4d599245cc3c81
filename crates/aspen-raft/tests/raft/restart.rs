//! Restarts, snapshots, purges.

use std::time::Duration;

use aspen_core::{ClusterController, Consistency, GroupRole, NodeId, WriteFailure, runtime};
use aspen_raft::{OpenError, RaftHost};
use aspen_storage::{MemoryLogStore, MemoryStateMachine};

use crate::cluster::*;
use crate::network::TestNetwork;
use crate::replica::{LEADER, Replica};
use crate::votes::would_vote;
use crate::wire::{SNAPSHOT_CHUNK, SNAPSHOT_FINISH};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_restarted_as_a_whole_has_kept_everything() {
    let mut cluster = Cluster::new(3, options()).await;
    for n in 0..100 {
        cluster.put(&format!("k{n}"), &n.to_string()).await;
    }
    for id in 1..=3 {
        cluster.stop(id).await;
    }
    for id in 1..=3 {
        cluster.start(id).await;
    }
    cluster.leader().await;
    for n in 0..100 {
        let group = cluster.group(1 + n % 3);
        let value = get(&group, &format!("k{n}"), Consistency::Linearizable).await;
        assert_eq!(value.unwrap(), n.to_string());
    }
    cluster.put("after", "v").await;
}

/// A restarted node redirects callers to the leader at once, and not only after a heartbeat.
#[tokio::test]
async fn the_leader_is_known_after_a_restart() {
    let mut replica = Replica::with_log(3).await;
    replica.restart().await;
    let refused = write(&replica.group(), put("k", "v")).await.unwrap_err();
    let WriteFailure::NotLeader(hint) = refused.failure else { panic!("{refused:?}") };
    assert_eq!(hint.leader, Some(NodeId::new(LEADER)));
}

/// A node may be killed after it has voted for a leader that is no member in its log yet. After its
/// restart it refuses that leader's messages, and must ask the others for its record: the vote in
/// its log does not mean that it hears the leader (found in simulation by seed 1041476 of `locks`).
#[tokio::test(start_paused = true)]
async fn a_leader_known_from_before_a_restart_does_not_count_as_heard() {
    let mut replica = Replica::with_log(3).await;
    assert!(replica.group().hears_leader());
    replica.restart().await;
    assert_eq!(replica.group().leader(), Some(NodeId::new(LEADER)));
    assert!(!replica.group().hears_leader());
}

/// With an empty log it could vote a second time in a term.
#[tokio::test]
async fn a_replica_whose_log_is_gone_does_not_start() {
    let dir = tempfile::tempdir().unwrap();
    let node = NodeId::new(1);
    let host = RaftHost::new(node, TestNetwork::new().transport(node), options());
    let state = MemoryStateMachine::new(GROUP, dir.path());
    let open = |log| host.open_group(GROUP, log, state.clone());
    let group = open(MemoryLogStore::new().group(GROUP)).await.unwrap();
    host.init(GROUP, vec![record(1)]).await.unwrap();
    group.wait_metrics(PATIENCE, |metrics| metrics.applied.is_some()).await.unwrap();
    host.close_group(GROUP).await;
    let refused = open(MemoryLogStore::new().group(GROUP)).await.map(|_| ());
    let Err(OpenError::Storage { detail, .. }) = refused else { panic!("{refused:?}") };
    assert!(detail.contains("replace this node"), "{detail}");
    host.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_restarted_node_holds_off_votes_for_a_lease() {
    let mut cluster = Cluster::new(3, options()).await;
    cluster.put("k", "v").await;
    let follower = cluster.follower().await;
    cluster.converge().await;
    // No heartbeat renews the lease after the restart.
    cluster.network.isolate(NodeId::new(follower));
    cluster.stop(follower).await;
    cluster.start(follower).await;
    assert!(!would_vote(&cluster, follower).await);

    let votes = runtime::timeout(PATIENCE, async {
        while !would_vote(&cluster, follower).await {
            runtime::sleep(Duration::from_millis(10)).await;
        }
    });
    votes.await.expect("the hold-off ends");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_node_votes_at_once() {
    let mut cluster = Cluster::new(1, options()).await;
    cluster.start(2).await;
    assert!(would_vote(&cluster, 2).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_behind_the_log_gets_a_snapshot() {
    let mut cluster = Cluster::new(3, options()).await;
    cluster.put("first", "v").await;
    let lagging = cluster.follower().await;
    cluster.stop(lagging).await;
    for n in 0..200 {
        cluster.put(&format!("k{n}"), &"x".repeat(10_000)).await;
    }
    let applied = cluster.shorten_log().await;

    cluster.start(lagging).await;
    cluster.wait(lagging, |metrics| metrics.applied >= applied).await;
    assert!(cluster.network.delivered(SNAPSHOT_FINISH) > 0);
    assert!(cluster.network.delivered(SNAPSHOT_CHUNK) > 0);
    cluster.put("last", "v").await;
    let group = cluster.group(lagging);
    assert_eq!(get(&group, "k199", Consistency::Linearizable).await.unwrap(), "x".repeat(10_000));
    assert_eq!(get(&group, "last", Consistency::Linearizable).await.unwrap(), "v");
}

#[tokio::test(start_paused = true)]
async fn a_new_learner_gets_a_snapshot_and_leads_later() {
    let mut cluster = Cluster::new(1, options()).await;
    for n in 0..50 {
        cluster.put(&format!("k{n}"), "v").await;
    }
    cluster.host(1).trigger_snapshot(GROUP).await.unwrap();
    cluster.wait(1, |metrics| metrics.purged.is_some()).await;
    cluster.start(2).await;
    cluster.host(1).add_learner(GROUP, record(2)).await.unwrap();
    let voters = [1, 2].map(NodeId::new).into_iter().collect();
    cluster.host(1).change_membership(GROUP, voters).await.unwrap();
    cluster.host(1).transfer_leader(GROUP, NodeId::new(2)).await.unwrap();
    cluster.wait(2, |metrics| metrics.role == GroupRole::Leader).await;
    assert_eq!(get(&cluster.group(2), "k0", Consistency::Linearizable).await.unwrap(), "v");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_log_is_shortened_automatically() {
    let short = aspen_raft::RaftOptions { log_bytes_kept: 100_000, ..options() };
    let mut cluster = Cluster::new(3, short).await;
    for n in 0..30 {
        cluster.put(&format!("k{n}"), &"x".repeat(10_000)).await;
    }
    for id in cluster.ids() {
        cluster.wait(id, |metrics| metrics.purged.is_some()).await;
    }
    // No snapshot file was needed for it, and a restart continues from what is durable.
    assert_eq!(cluster.network.delivered(SNAPSHOT_FINISH), 0);
    let id = cluster.follower().await;
    cluster.stop(id).await;
    cluster.start(id).await;
    assert_eq!(
        get(&cluster.group(id), "k29", Consistency::Linearizable).await.unwrap(),
        "x".repeat(10_000)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn history_is_compacted_by_age() {
    let forgetful = aspen_raft::RaftOptions { history_ms: 100, ..options() };
    let cluster = Cluster::new(1, forgetful).await;
    let first = cluster.put("k", "1").await.revision;
    cluster.put("k", "2").await;
    let group = cluster.group(1);
    let forgotten = runtime::timeout(PATIENCE, async {
        while read(&group, "k", Consistency::AtRevision(first)).await.is_ok() {
            runtime::sleep(Duration::from_millis(50)).await;
        }
    });
    forgotten.await.expect("history older than its time goes");
    assert_eq!(get(&group, "k", Consistency::Linearizable).await.unwrap(), "2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_host_refuses_work() {
    let cluster = Cluster::new(1, options()).await;
    let group = cluster.group(1);
    cluster.host(1).shutdown().await;
    let error = propose(&group, put("k", "v")).await.unwrap_err();
    assert_eq!(error.applied, aspen_core::Applied::No);
    assert!(read(&group, "k", Consistency::Linearizable).await.is_err());
    assert_eq!(group.metrics().role, GroupRole::Stopped);
    assert!(cluster.host(1).group(GROUP).is_none());
}

/// A leader that restarts does not lead in its old term, and keeps all that it acknowledged.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_restart() {
    let mut cluster = Cluster::new(3, options()).await;
    for n in 0..20 {
        cluster.put(&format!("k{n}"), &n.to_string()).await;
    }
    let old = cluster.leader().await;
    let term = cluster.group(old).metrics().term;
    cluster.stop(old).await;
    cluster.start(old).await;
    assert_ne!(cluster.group(old).metrics().role, GroupRole::Leader);
    cluster.put("after", "v").await;
    let leader = cluster.leader().await;
    assert!(cluster.group(leader).metrics().term > term);
    cluster.converge().await;
    assert_eq!(get(&cluster.group(old), "k19", Consistency::Linearizable).await.unwrap(), "19");
}

/// Alone, nobody else could have been elected: it leads again, in a later term.
#[tokio::test]
async fn a_single_leader_restarts_and_applies_its_log_again() {
    let mut cluster = Cluster::new(1, options()).await;
    for n in 0..20 {
        cluster.put("k", &n.to_string()).await;
    }
    let before = cluster.group(1).metrics();
    for _ in 0..3 {
        cluster.stop(1).await;
        cluster.start(1).await;
        cluster.leader().await;
    }
    let found = find(&cluster.group(1), "k", Consistency::Linearizable).await.unwrap();
    assert_eq!(found.version, 20);
    assert!(cluster.group(1).metrics().term > before.term);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_restarts_disturbs_nobody() {
    let mut cluster = Cluster::new(3, patient()).await;
    let leader = cluster.leader().await;
    let term = cluster.group(leader).metrics().term;
    let follower = cluster.follower().await;
    for n in 0..3 {
        cluster.stop(follower).await;
        cluster.put("k", &n.to_string()).await;
        cluster.start(follower).await;
        cluster.converge().await;
    }
    let metrics = cluster.group(leader).metrics();
    assert_eq!((metrics.role, metrics.term), (GroupRole::Leader, term));
}
