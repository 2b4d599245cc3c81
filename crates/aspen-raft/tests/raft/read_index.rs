//! Whom a ReadIndex round asks, and whom it counts.

use std::time::Duration;

use aspen_core::Consistency::Linearizable;
use aspen_core::{ClusterController, NodeId, codec, runtime};
use aspen_raft::RaftOptions;

use crate::cluster::*;
use crate::network::Verdict;
use crate::wire::{APPEND, LogId, READ_INDEX_WITH_VOTE, TRANSFER_LEADER, Vote};

type FollowerState = (Vote, Option<LogId>);

async fn written(voters: u64) -> Cluster {
    let cluster = Cluster::new(voters, RaftOptions { read_timeout_ms: 500, ..patient() }).await;
    cluster.put("k", "v").await;
    cluster.converge().await;
    cluster
}

/// Returns whether a follower can read while no heartbeat arrives anywhere.
async fn reads_without_heartbeats(voters: u64, alter: fn(&mut FollowerState)) -> bool {
    let cluster = written(voters).await;
    let follower = cluster.group(cluster.follower().await);
    cluster.network.intercept(move |message| {
        if message.kind != READ_INDEX_WITH_VOTE {
            return Verdict::Lose;
        }
        let mut state = codec::decode(&message.payload).unwrap();
        alter(&mut state);
        Verdict::Replace(codec::encode(&state).unwrap())
    });
    read(&follower, "k", Linearizable).await.is_ok()
}

#[tokio::test(start_paused = true)]
async fn a_follower_counts_once_and_only_with_the_leaders_vote_and_its_whole_log() {
    assert!(reads_without_heartbeats(3, |_| {}).await);
    assert!(!reads_without_heartbeats(5, |_| {}).await);
    assert!(!reads_without_heartbeats(3, |(vote, _)| vote.0 += 1).await);
    assert!(!reads_without_heartbeats(3, |(_, last)| last.as_mut().unwrap().2 -= 1).await);
}

#[tokio::test(start_paused = true)]
async fn a_leader_asks_one_follower_and_the_other_when_that_fails() {
    let cluster = written(3).await;
    let id = cluster.leader().await;
    let (leader, before) = (cluster.group(id), cluster.network.sent(APPEND));
    for _ in 0..100 {
        read(&leader, "k", Linearizable).await.unwrap();
    }
    assert!((100..150).contains(&(cluster.network.sent(APPEND) - before)));
    for follower in cluster.ids().into_iter().filter(|it| *it != id) {
        cluster.network.isolate(NodeId::new(follower));
        read(&leader, "k", Linearizable).await.unwrap();
        cluster.network.heal();
    }
}

/// The old leader serves nothing more, and only its silence starts an election.
#[tokio::test(start_paused = true)]
async fn reads_do_not_suppress_the_election_after_a_lost_transfer() {
    let cluster = written(3).await;
    let (id, to) = (cluster.leader().await, NodeId::new(cluster.follower().await));
    let (old, host) = (cluster.group(id), cluster.host(id).clone());
    let (group, term) = (old.id(), old.term());
    cluster.network.set_drop_percent_of(TRANSFER_LEADER, 100);
    runtime::spawn(async move { host.transfer_leader(group, to).await });
    for _ in 0..300 {
        runtime::sleep(Duration::from_millis(100)).await;
        let _ = read(&old, "k", Linearizable).await;
    }
    assert!(old.term() > term);
}
