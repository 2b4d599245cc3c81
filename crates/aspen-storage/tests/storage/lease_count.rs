//! Counting a scope's leases for its quota.

use aspen_core::access::LeaseOwner;
use aspen_core::{
    Command, Key, KeyRange, LogIndex, Operation, Proposal, ProposalBatch, Transaction, Value, codec,
};
use aspen_storage::{Entry, EntryPayload, Position};
use bytes::Bytes;

use crate::subject::{Memory, Sqlite, Subject};

async fn count<S: Subject>() -> usize {
    let (dir, owner, ttl_ms) = (tempfile::tempdir().unwrap(), LeaseOwner::new(1), 60_000);
    let subject = S::create(dir.path());
    let keys = ["a/1", "a/2", "b/1"].map(|key| Key::new(key.as_bytes()).unwrap());
    let success = keys.map(|key| Operation::PutTtl { key, value: Value::default(), ttl_ms }).into();
    let commands = [
        Command::GrantLease { lease: owner.lease(1), ttl_ms },
        Command::GrantLease { lease: LeaseOwner::new(2).lease(1), ttl_ms },
        Command::Transaction(Transaction { success, ..Transaction::default() }),
    ];
    let proposals = commands.map(|command| Proposal { session: None, command }).into();
    let payload = codec::encode(&ProposalBatch { time_ms: 1, proposals }).unwrap();
    let position = Position { index: LogIndex::new(1), marker: Bytes::from_static(b"at") };
    let entry = Entry { position, payload: EntryPayload::Batch(payload) };
    subject.machine().apply(vec![entry]).await.unwrap();
    let scope = [KeyRange::prefix("a/")].into_iter().collect();
    subject.machine().leases().count_leases(owner, scope, 0).await.unwrap()
}

#[tokio::test]
async fn only_the_scopes_leases_and_ttls_count() {
    assert_eq!((count::<Memory>().await, count::<Sqlite>().await), (3, 3));
}
