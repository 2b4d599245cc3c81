//! Transaction locks: every replica has them, and refuses reads that must see the transaction.

use std::time::Duration;

use aspen_core::{
    Command, CommitReply, CommitStep, Consistency, KeyRange, LockHeld, Operation, Proposal,
    ReadConflict, ReadError, Rejection, Reply, Revision, ScanRequest, ShardId, Transaction,
    TransactionId, Validation, Value, runtime,
};
use aspen_raft::Group;

use crate::cluster::*;

const ID: TransactionId = TransactionId { begun_ms: 7, nonce: [7; 16] };

async fn step(group: &Group, step: CommitStep) -> Reply {
    propose(group, Proposal { session: None, command: Command::Commit(step) }).await.unwrap()
}

fn put_of(name: &str) -> Transaction {
    let write = Operation::put(key(name), Value::try_from("new").unwrap());
    Transaction { success: vec![write], ..Transaction::default() }
}

fn prepare_put(id: TransactionId, name: &str) -> CommitStep {
    CommitStep::Prepare {
        id,
        coordinator: ShardId::new(3),
        lock_ms: 1_000,
        transaction: put_of(name),
    }
}

fn held(result: Result<impl std::fmt::Debug, ReadError>) -> LockHeld {
    match result {
        Err(ReadError::LockHeld(held)) => held,
        other => panic!("{other:?}"),
    }
}

async fn read_one(group: &Group, name: &str, how: Consistency) -> Result<Option<Value>, ReadError> {
    let request = aspen_core::ReadRequest { keys: vec![key(name)], consistency: how };
    let reply = group.read(vec![request]).await.remove(0)?;
    Ok(reply.values[0].as_ref().map(|entry| entry.value.clone()))
}

fn scan(consistency: Consistency) -> ScanRequest {
    ScanRequest { consistency, ..ScanRequest::new(KeyRange::prefix("k")) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_replica_refuses_reads_of_what_may_be_decided() {
    let mut cluster = Cluster::new(3, options()).await;
    let before = cluster.put("k", "old").await.revision;
    cluster.put("other", "value").await;
    let leader = cluster.leader().await;
    let reply = step(&cluster.group(leader), prepare_put(ID, "k")).await;
    assert!(matches!(reply, Reply::Commit(CommitReply::Prepared { .. })), "{reply:?}");
    let old = Some(Value::try_from("old").unwrap());
    for id in cluster.ids() {
        let group = cluster.group(id);
        for how in [Consistency::Linearizable, Consistency::Lease] {
            let found = held(read_one(&group, "k", how).await);
            assert_eq!((found.holder, found.coordinator), (ID, ShardId::new(3)));
            held(group.scan(scan(how)).await);
            assert!(read_one(&group, "other", how).await.unwrap().is_some());
        }
        let at = Consistency::AtRevision(before);
        assert_eq!(read_one(&group, "k", at).await, Ok(old.clone()));
        assert_eq!(read_one(&group, "k", Consistency::Stale).await, Ok(old.clone()));
        let reads = vec![ReadConflict::Key { key: key("k"), expected: before }];
        let found = group.validate(reads).await.unwrap();
        assert!(matches!(found, Validation::Refused(Rejection::LockHeld(_))), "{found:?}");
    }
    let refused = propose(&cluster.group(leader), put("k", "theirs")).await.unwrap();
    assert!(matches!(refused, Reply::Rejected(Rejection::LockHeld(_))), "{refused:?}");
    cluster.stop(leader).await;
    let next = cluster.group(cluster.leader_but(Some(leader)).await);
    held(read_one(&next, "k", Consistency::Linearizable).await);
    step(&next, CommitStep::Finish { id: ID, commit: true }).await;
    let found = read_one(&next, "k", Consistency::Linearizable).await.unwrap();
    assert_eq!(found, Some(Value::try_from("new").unwrap()));
    let reads = vec![ReadConflict::Key { key: key("other"), expected: Revision::new(2) }];
    assert_eq!(next.validate(reads).await.unwrap(), Validation::Unchanged);
}

/// A scan waited only for the locks that it met on arrival. A transaction that was prepared and
/// decided during that wait was missing from its result, which had a later write.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_scan_respects_later_locks_and_holds_back_further_ones() {
    let cluster = Cluster::new(1, options()).await;
    cluster.put("k", "old").await;
    let group = cluster.group(cluster.leader().await);
    let id = |begun_ms| TransactionId { begun_ms, ..ID };
    step(&group, prepare_put(id(0), "k0")).await;
    // Each transaction is prepared before the last one is finished, so the range is never clean.
    let writes = async {
        let mut last = 0;
        while !group.holds_back_prepare(&put_of("k-next")) {
            last += 1;
            step(&group, prepare_put(id(last), &format!("k{last}"))).await;
            step(&group, CommitStep::Finish { id: id(last - 1), commit: true }).await;
        }
        assert!(!group.holds_back_prepare(&put_of("other")));
        step(&group, CommitStep::Finish { id: id(last), commit: true }).await;
    };
    let reads = async {
        while let Err(error) = group.scan(scan(Consistency::Linearizable)).await {
            assert!(matches!(error, ReadError::LockHeld(_) | ReadError::Overloaded(_)), "{error}");
        }
        assert_eq!(group.prepared_transactions(), 0, "the scan has missed a transaction");
    };
    runtime::timeout(Duration::from_secs(60), async { tokio::join!(reads, writes) }).await.unwrap();
    assert!(!group.holds_back_prepare(&put_of("k-next")));
}

/// With locks that outlasted its wait, every validation reported a lock instead of the changes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_validation_reports_changes_while_slow_transactions_overlap() {
    let cluster = Cluster::new(1, options()).await;
    let read_revision = cluster.put("k", "old").await.revision;
    let group = cluster.group(cluster.leader().await);
    let id = |begun_ms| TransactionId { begun_ms, ..ID };
    for number in 0..10 {
        step(&group, prepare_put(id(number), &format!("k{number}"))).await;
    }
    // The last one keeps its lock.
    for number in 0..9 {
        let reads = vec![ReadConflict::Range { range: KeyRange::prefix("k"), read_revision }];
        let finish = async {
            runtime::sleep(Duration::from_millis(50)).await;
            step(&group, CommitStep::Finish { id: id(number), commit: true }).await
        };
        match tokio::join!(group.validate(reads), finish).0.unwrap() {
            Validation::Refused(Rejection::Conflict(_)) => return,
            other => {
                assert!(matches!(other, Validation::Refused(Rejection::LockHeld(_))), "{other:?}")
            }
        }
    }
    panic!("no validation has reported a change");
}
