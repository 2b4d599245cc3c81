//! Commit notices and transaction finishes, which watch interest keeps from being deferred.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::{self, JoinHandle};
use aspen_core::{
    Command, CommitStep, Consistency, Operation, Proposal, Reply, ShardId, Transaction,
    TransactionId, Value,
};
use aspen_raft::RaftOptions;

use crate::cluster::{Cluster, Stores, put, simulate};

/// The watch interest at a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Interest {
    None,
    Listener,
    /// Reads now and then what the follower has applied.
    Reader,
}

/// How long after its acknowledgement a write is seen at a follower, on average.
async fn time_until_seen(dir: PathBuf, interest: Interest) -> Duration {
    const WRITES: u32 = 20;
    let cluster = Cluster::new(Stores::Memory, &dir, RaftOptions::default()).await;
    let leader = cluster.leader_but(None).await;
    let follower = cluster.up().into_iter().find(|id| *id != leader).unwrap();
    let (id, follower) = (follower, cluster.group(follower));
    let _listener = (interest == Interest::Listener).then(|| follower.listen());
    let mut time = Duration::ZERO;
    for number in 0..=WRITES {
        runtime::sleep(Duration::from_millis(100)).await;
        if interest == Interest::Reader {
            let _ = cluster.try_get(id, "k", Consistency::Stale).await;
        }
        cluster.put("k", &number.to_string()).await;
        let (written, began) = (cluster.group(leader).state().revision(), runtime::now());
        while follower.state().revision() < written {
            runtime::sleep(Duration::from_millis(1)).await;
        }
        // With the answer to the first the leader learns of the watch interest.
        time += if number == 0 { Duration::ZERO } else { runtime::elapsed(began) };
    }
    cluster.end().await;
    time / WRITES
}

#[test]
fn a_follower_with_watch_interest_hears_of_commits_at_once() {
    let [nobody, listener, reader] = [Interest::None, Interest::Listener, Interest::Reader]
        .map(|interest| simulate(1, move |dir| time_until_seen(dir, interest)));
    // Otherwise a heartbeat tells it.
    assert!(nobody > Duration::from_millis(250), "{nobody:?}");
    // A message takes 5 ms at most.
    let at_once = Duration::from_millis(10);
    assert!(listener < at_once && reader < at_once, "{listener:?}, {reader:?}");
}

const ID: TransactionId = TransactionId { begun_ms: 7, nonce: [7; 16] };

/// A group in which a transaction has locked a key.
async fn locked(dir: PathBuf) -> (Arc<Cluster>, u64) {
    let cluster = Cluster::new(Stores::Memory, &dir, RaftOptions::default()).await;
    let leader = cluster.leader_but(None).await;
    let write = Operation::put("k".try_into().unwrap(), Value::try_from("new").unwrap());
    let transaction = Transaction { success: vec![write], ..Transaction::default() };
    let coordinator = ShardId::new(3);
    let prepare = CommitStep::Prepare { id: ID, coordinator, lock_ms: 1_000, transaction };
    let reply = cluster.propose(leader, step(prepare)).await.unwrap().unwrap();
    assert!(matches!(reply, Reply::Commit(_)), "{reply:?}");
    (Arc::new(cluster), leader)
}

fn step(step: CommitStep) -> Proposal {
    Proposal { session: None, command: Command::Commit(step) }
}

/// Proposes the transaction's finish; its task returns how long that took.
async fn begin_to_finish(cluster: &Arc<Cluster>, leader: u64) -> JoinHandle<Duration> {
    let (cluster, began) = (cluster.clone(), runtime::now());
    let finishing = runtime::spawn(async move {
        let finish = step(CommitStep::Finish { id: ID, commit: true });
        cluster.propose(leader, finish).await.unwrap().unwrap();
        runtime::elapsed(began)
    });
    runtime::sleep(Duration::from_millis(1)).await;
    finishing
}

fn end_of_log(cluster: &Cluster, id: u64) -> u64 {
    cluster.group(id).state().applied().position.unwrap().index.get()
}

async fn finish_with_another_proposal(dir: PathBuf) {
    let (cluster, leader) = locked(dir).await;
    let before = end_of_log(&cluster, leader);
    let finishing = begin_to_finish(&cluster, leader).await;
    // The finish comes first in the entry, so its locks are released.
    let reply = cluster.propose(leader, put("k", "newer")).await.unwrap().unwrap();
    assert!(matches!(reply, Reply::Transaction(_)), "{reply:?}");
    finishing.await.unwrap();
    assert_eq!(end_of_log(&cluster, leader), before + 1);
    cluster.end().await;
}

#[test]
fn the_finish_of_a_transaction_shares_the_entry_of_the_next_proposal() {
    simulate(1, finish_with_another_proposal);
}

/// How long a transaction's finish takes when nothing else is written.
async fn time_to_end(dir: PathBuf, is_read: bool, listens: bool) -> Duration {
    let (cluster, leader) = locked(dir).await;
    let _listener = listens.then(|| cluster.group(leader).listen());
    let finishing = begin_to_finish(&cluster, leader).await;
    if is_read {
        // The read waits for the lock's release.
        let read = cluster.try_get(leader, "k", Consistency::Lease).await;
        assert_eq!(read.unwrap().unwrap(), "new");
    }
    let time = finishing.await.unwrap();
    assert_eq!(cluster.get(leader, "k").await.unwrap(), "new");
    cluster.end().await;
    time
}

#[test]
fn a_read_that_meets_the_lock_or_a_listener_ends_the_deferral() {
    // A commit takes one round of messages, at most 10 ms here.
    let round = Duration::from_millis(12);
    let alone = simulate(1, |dir| time_to_end(dir, false, false));
    assert!(alone > round, "{alone:?}");
    let is_read = simulate(1, |dir| time_to_end(dir, true, false));
    let listens = simulate(1, |dir| time_to_end(dir, false, true));
    assert!(is_read < round && listens < round, "{is_read:?}, {listens:?}");
}
