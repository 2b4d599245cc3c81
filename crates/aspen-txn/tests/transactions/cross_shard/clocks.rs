//! Clocks that disagree: they do not affect whether a transaction commits.

use std::sync::atomic::Ordering;
use std::time::Duration;

use aspen_core::{
    BEGUN_AHEAD_MS_MAX, CommitReply, CommitStep, Key, KeyValueStore, Operation, Reply, ShardId,
    Transaction, TransactionId, runtime,
};

use super::group::Group;
use super::support::{Cluster, in_virtual_time, value};

const HOUR: Duration = Duration::from_secs(60 * 60);

fn put(key: &Key) -> Transaction {
    let success = vec![Operation::put(key.clone(), value("new"))];
    Transaction { success, ..Transaction::default() }
}

/// Locks the second shard's key for a transaction that the first decides.
fn prepare(cluster: &Cluster, keys: &[Key]) -> TransactionId {
    let id = TransactionId { begun_ms: runtime::unix_time_ms(), nonce: [7; 16] };
    let (coordinator, transaction) = (ShardId::new(0), put(&keys[1]));
    let step = CommitStep::Prepare { id, coordinator, lock_ms: 1_000, transaction };
    let reply = cluster.groups[1].deliver(1, &step);
    assert!(matches!(reply, Reply::Commit(CommitReply::Prepared { .. })), "{reply:?}");
    id
}

fn decide(group: &Group, id: TransactionId, keys: &[Key]) -> Reply {
    let (coordinator, participants) = (ShardId::new(0), vec![ShardId::new(1)]);
    let (lock_ms, transaction) = (1_000, put(&keys[0]));
    group.deliver(2, &CommitStep::Decide { id, coordinator, participants, lock_ms, transaction })
}

/// If the deadline of a lock were a time of the participant's clock, which the deciding shard
/// compares with its own, then with that clock an hour ahead anyone who met a lock would have its
/// transaction aborted.
#[test]
fn a_deciding_shard_whose_clock_is_ahead_aborts_nothing_early() {
    in_virtual_time(async {
        let cluster = Cluster::new(2);
        let keys = cluster.key_in_each();
        cluster.groups[0].set_ahead(HOUR);
        let id = prepare(&cluster, &keys);
        let reader = cluster.healthy();
        let read = runtime::timeout(Duration::from_millis(900), reader.store.get(keys[1].clone()));
        assert!(read.await.is_err(), "it is locked");
        let reply = decide(&cluster.groups[0], id, &keys);
        assert!(matches!(reply, Reply::Commit(CommitReply::Decided(_))), "{reply:?}");
        assert_eq!(reader.process.steps.load(Ordering::Relaxed), 1, "it asked once meanwhile");
        let found = reader.store.get(keys[1].clone()).await.unwrap();
        assert_eq!(found.unwrap().value, value("new"));
    });
}

/// With such a deadline and the participant's clock ahead, the locks of a dead coordinator would
/// stay for an hour.
#[test]
fn locks_of_a_shard_whose_clock_is_ahead_are_released_in_time() {
    in_virtual_time(async {
        let cluster = Cluster::new(2);
        let keys = cluster.key_in_each();
        cluster.groups[1].set_ahead(HOUR);
        let id = prepare(&cluster, &keys);
        let reader = cluster.healthy();
        let read = runtime::timeout(Duration::from_secs(2), reader.store.get(keys[1].clone()));
        assert_eq!(read.await.unwrap(), Ok(None));
        let reply = decide(&cluster.groups[0], id, &keys);
        assert!(matches!(reply, Reply::Rejected(_)), "too late: {reply:?}");
    });
}

/// Requests to resolve transactions of the far future must not fill the table of abort records: the
/// oldest of them would raise the floor so far that nothing could be decided.
#[test]
fn transactions_of_a_far_future_leave_room_for_others() {
    in_virtual_time(async {
        let cluster = Cluster::new(2);
        let keys = cluster.key_in_each();
        for (number, begun_ms) in [u64::MAX, runtime::unix_time_ms() + 2 * BEGUN_AHEAD_MS_MAX]
            .into_iter()
            .cycle()
            .take(aspen_core::ABORT_RECORDS_MAX + 2)
            .enumerate()
        {
            let mut nonce = [0; 16];
            nonce[..8].copy_from_slice(&number.to_be_bytes());
            let id = TransactionId { begun_ms, nonce };
            cluster.groups[0].deliver(0, &CommitStep::Resolve { id, abort: true });
        }
        let client = cluster.healthy();
        let pairs = keys.iter().map(|key| (key.clone(), value("v"))).collect();
        client.store.write(aspen_core::WriteCommand::SetMulti { pairs }).await.unwrap();
    });
}
