//! Nodes that run but do not work: the healthy majority goes on without them.
//!
//! Time is paused, so the bounds are exact on any machine.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_core::request::health::Ailment;
use aspen_core::{ClusterController, Consistency, GroupRole, NodeId, ReadError, runtime};
use aspen_raft::RaftOptions;

use crate::cluster::*;
use crate::leases::{grant, keep_alive};
use crate::network::Verdict;

/// `election_ms_max` plus two seconds.
const FAILOVER_MAX: Duration = Duration::from_secs(5);
const STALLED: Duration = Duration::MAX;
const SLOW: Duration = Duration::from_millis(1_500);
const APPEND: u8 = 1;
const SURVEY: u8 = 15;

/// A cluster of three with the default timeouts, its leader and its followers.
async fn three() -> (Cluster, u64, [u64; 2]) {
    let cluster = Cluster::new(3, RaftOptions::default()).await;
    cluster.put("k", "before").await;
    let leader = cluster.leader().await;
    (cluster, leader, [leader % 3 + 1, (leader + 1) % 3 + 1])
}

/// Keeps writing at a node in the background, until a write fails.
fn keep_busy(cluster: &Cluster, id: u64) {
    let group = cluster.group(id);
    runtime::spawn(async move { while write(&group, put("k", "busy")).await.is_ok() {} });
}

async fn fails_over(cluster: &Cluster, from: u64) -> u64 {
    let served = runtime::timeout(FAILOVER_MAX, async {
        let leader = cluster.leader_but(Some(from)).await;
        write(&cluster.group(leader), put("k", "after")).await.unwrap();
        leader
    });
    served.await.expect("another leader serves in time")
}

fn causes(cluster: &Cluster, id: u64) -> Vec<String> {
    cluster.host(id).ailments().into_iter().map(|ailment| ailment.cause).collect()
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_disk_stalls_hands_over_and_sends_clients_away() {
    let (cluster, sick, _) = three().await;
    cluster.set_sync_time(sick, STALLED);
    keep_busy(&cluster, sick);
    let leader = fails_over(&cluster, sick).await;
    assert_eq!(causes(&cluster, sick), [Ailment::LOG_STALLED]);
    assert_ne!(cluster.group(sick).metrics().role, GroupRole::Leader);
    let refused = read(&cluster.group(sick), "k", Consistency::Linearizable).await;
    assert!(matches!(refused, Err(ReadError::Unavailable(_))), "{refused:?}");
    assert!(!cluster.group(leader).would_lead_as_well(NodeId::new(sick)).await);

    cluster.set_sync_time(sick, Duration::ZERO);
    cluster.converge().await;
    assert!(causes(&cluster, sick).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_slow_leader_hands_over_and_may_lead_again_once_it_has_recovered() {
    let (cluster, sick, _) = three().await;
    cluster.set_sync_time(sick, SLOW);
    cluster.put("k", "slow").await;
    let leader = cluster.group(cluster.leader_but(Some(sick)).await);
    runtime::sleep(PATIENCE).await;
    assert_eq!(causes(&cluster, sick), [Ailment::SLOW_DISK]);
    assert!(!leader.would_lead_as_well(NodeId::new(sick)).await);

    cluster.set_sync_time(sick, Duration::ZERO);
    runtime::sleep(FAILOVER_MAX).await;
    assert!(leader.would_lead_as_well(NodeId::new(sick)).await);
}

#[tokio::test(start_paused = true)]
async fn the_leader_stays_if_all_disks_are_slow() {
    let (cluster, leader, _) = three().await;
    let term = cluster.group(leader).term();
    cluster.ids().into_iter().for_each(|id| cluster.set_sync_time(id, SLOW));
    for _ in 0..10 {
        cluster.put("k", "slow").await;
    }
    assert_eq!(causes(&cluster, leader), [Ailment::SLOW_DISK]);
    assert!(cluster.ids().into_iter().all(|id| cluster.group(id).term() == term));
}

#[tokio::test(start_paused = true)]
async fn a_slow_follower_keeps_hearing_its_leader() {
    let (cluster, _, [sick, _]) = three().await;
    cluster.set_sync_time(sick, SLOW);
    for round in 0..150 {
        cluster.put("k", "fast").await;
        runtime::sleep(Duration::from_millis(100)).await;
        assert!(round < 50 || cluster.group(sick).hears_majority(), "round {round}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_disk_is_full_hands_over_to_one_with_room() {
    let (cluster, full, [also_full, empty]) = three().await;
    [full, also_full].into_iter().for_each(|id| cluster.host(id).set_disk_full(true));
    assert_eq!(fails_over(&cluster, full).await, empty);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_hears_nobody_lets_the_others_elect() {
    let (cluster, deaf, followers) = three().await;
    let id = NodeId::new(deaf);
    followers.into_iter().for_each(|other| cluster.network.cut_one_way(NodeId::new(other), id));
    fails_over(&cluster, deaf).await;
}

/// The first silent follower starts a survey, which then waits for the second until it times out.
#[tokio::test(start_paused = true)]
async fn a_leader_that_loses_its_followers_one_by_one_stops_its_heartbeats_in_time() {
    let RaftOptions { heartbeat_ms, vote_timeout_ms, .. } = RaftOptions::default();
    let bound = Duration::from_millis(heartbeat_ms * 13 / 4 + vote_timeout_ms);
    for gap_ms in (0..3_000).step_by(250) {
        let (cluster, deaf, [first, second]) = three().await;
        let (deaf, last_append) = (NodeId::new(deaf), Arc::new(Mutex::new(None)));
        let seen = last_append.clone();
        cluster.network.intercept(move |envelope| {
            if envelope.from == deaf && envelope.kind == APPEND {
                *seen.lock().unwrap() = Some(runtime::now());
            }
            Verdict::Deliver
        });
        // A cut link of this network fails at once, whereas a real one times out.
        cluster.network.set_delay_of(SURVEY, PATIENCE);
        cluster.network.cut_one_way(NodeId::new(first), deaf);
        runtime::sleep(Duration::from_millis(gap_ms)).await;
        cluster.network.cut_one_way(NodeId::new(second), deaf);
        let due = runtime::now() + bound;
        cluster.leader_but(Some(deaf.get())).await;
        let late = last_append.lock().unwrap().unwrap().saturating_duration_since(due);
        assert_eq!(late, Duration::ZERO, "with a gap of {gap_ms} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn the_lead_moves_to_the_node_that_reaches_everybody() {
    let (cluster, leader, [cut_off, bridge]) = three().await;
    cluster.network.cut_one_way(NodeId::new(leader), NodeId::new(cut_off));
    assert_eq!(fails_over(&cluster, leader).await, bridge);
    assert_eq!(
        get(&cluster.group(cut_off), "k", Consistency::Linearizable).await.unwrap(),
        "after"
    );
    assert!(!cluster.group(bridge).would_lead_as_well(NodeId::new(leader)).await);
}

#[tokio::test(start_paused = true)]
async fn the_leader_stays_if_a_returning_node_reconnects_to_a_follower_first() {
    let (cluster, leader, [away, _]) = three().await;
    let term = cluster.group(leader).term();
    cluster.network.isolate(NodeId::new(away));
    runtime::sleep(FAILOVER_MAX).await;
    cluster.network.heal();
    cluster.network.cut_one_way(NodeId::new(leader), NodeId::new(away));
    runtime::sleep(Duration::from_millis(800)).await;
    cluster.network.heal();
    runtime::sleep(FAILOVER_MAX).await;
    assert_eq!(cluster.group(leader).term(), term);
}

#[tokio::test(start_paused = true)]
async fn the_leader_stays_if_a_member_is_connected_but_does_not_answer_it() {
    let (cluster, leader, [busy, _]) = three().await;
    let term = cluster.group(leader).term();
    cluster.network.keep_connected();
    cluster.network.cut_one_way(NodeId::new(leader), NodeId::new(busy));
    runtime::sleep(2 * FAILOVER_MAX).await;
    assert_eq!(cluster.group(leader).term(), term);
}

#[tokio::test(start_paused = true)]
async fn a_write_that_outlasts_every_timeout_on_a_slow_link_is_replicated() {
    let (cluster, leader, _) = three().await;
    let term = cluster.group(leader).term();
    cluster.network.set_bytes_per_second(10_000);
    write(&cluster.group(leader), put("k", &"v".repeat(300_000))).await.unwrap();
    assert_eq!(cluster.group(leader).term(), term);
}

#[tokio::test(start_paused = true)]
async fn a_follower_is_not_offered_the_lead_while_its_entries_cross_a_slow_link() {
    let (cluster, leader, [follower, _]) = three().await;
    let (group, writer) = (cluster.group(leader), cluster.group(leader));
    cluster.network.set_bytes_per_second(10_000);
    let writing =
        runtime::spawn(async move { write(&writer, put("k", &"v".repeat(100_000))).await });
    runtime::sleep(FAILOVER_MAX).await;
    assert!(!group.would_lead_as_well(NodeId::new(follower)).await);
    writing.await.unwrap().unwrap();
    cluster.converge().await;
    assert!(group.would_lead_as_well(NodeId::new(follower)).await);
}

/// The followers stall too, so the leader stays.
#[tokio::test(start_paused = true)]
async fn an_outage_does_not_count_against_a_lease() {
    let (cluster, leader, _) = three().await;
    let lease = grant(&cluster, 3_000).await;
    cluster.ids().into_iter().for_each(|id| cluster.set_sync_time(id, STALLED));
    keep_busy(&cluster, leader);
    runtime::sleep(PATIENCE).await;
    cluster.ids().into_iter().for_each(|id| cluster.set_sync_time(id, Duration::ZERO));
    cluster.put("k", "after").await;
    assert_eq!(cluster.leader().await, leader);
    assert_eq!(keep_alive(&cluster.group(leader), lease).await.unwrap(), Some(3_000));
    runtime::sleep(FAILOVER_MAX).await;
    assert_eq!(keep_alive(&cluster.group(leader), lease).await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn a_majority_confirms_a_read_without_a_leader_only_if_the_reader_has_everything() {
    let (cluster, leader, [current, behind]) = three().await;
    runtime::sleep(Duration::from_secs(1)).await;
    cluster.network.isolate(NodeId::new(leader));
    let group = cluster.group(current);
    let confirmed = runtime::timeout(Duration::from_secs(1), group.read_revision_without_leader());
    assert_eq!(confirmed.await.unwrap().unwrap(), cluster.group(leader).state().revision());

    cluster.network.heal();
    cluster.network.isolate(NodeId::new(behind));
    let written = cluster.put("k", "after").await.revision;
    cluster.network.heal();
    cluster.network.isolate(NodeId::new(leader));
    let confirmed = cluster.group(behind).read_revision_without_leader().await;
    assert!(confirmed.as_ref().ok().is_none_or(|revision| *revision >= written), "{confirmed:?}");
}

/// A leader handed over to a follower that was removed during its survey. It was then the only
/// voter, so nobody could take over, and the group had no leader until the node restarted.
#[tokio::test(start_paused = true)]
async fn a_leader_that_becomes_the_only_voter_does_not_hand_over() {
    let cluster = Cluster::new(2, RaftOptions::default()).await;
    cluster.put("k", "before").await;
    let (id, follower) = (cluster.leader().await, NodeId::new(cluster.follower().await));
    let (host, group, surveys) =
        (cluster.host(id), cluster.group(id), cluster.network.sent(SURVEY));
    cluster.network.set_delay_of(SURVEY, Duration::from_millis(100));
    host.set_disk_full(true);
    let surveyed = async {
        while cluster.network.sent(SURVEY) == surveys {
            runtime::sleep(Duration::from_millis(1)).await;
        }
    };
    runtime::timeout(FAILOVER_MAX, surveyed).await.unwrap();
    host.remove_node(group.id(), follower).await.unwrap();
    runtime::sleep(FAILOVER_MAX).await;
    assert_eq!(group.leader(), Some(NodeId::new(id)));
}
