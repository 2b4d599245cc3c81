//! Writes to several shards: their results are those of a single shard.

use std::sync::Arc;

use aspen_core::{
    AtomicOperation, Compare, ErrorKind, Key, KeyRange, KeyValueStore, MemoryStore, Operation,
    OperationResult, Revision, ScanRequest, Transaction, TransactionOutcome, Value, WriteCommand,
};
use aspen_txn::CrossShardStore;
use proptest::collection::vec;
use proptest::prelude::*;

use super::support::{Cluster, cases, in_virtual_time, key, value};

fn any_key() -> impl Strategy<Value = Key> {
    (0..10_u8).prop_map(|number| key(&format!("key-{number}")))
}

fn any_value() -> impl Strategy<Value = Value> {
    (0..4_u8).prop_map(|number| Value::new(vec![number]).unwrap())
}

fn any_range() -> impl Strategy<Value = KeyRange> {
    (any_key(), any_key())
        .prop_map(|(start, end)| KeyRange::half_open(start.into_bytes(), end.into_bytes()))
}

fn operation() -> impl Strategy<Value = Operation> {
    prop_oneof![
        6 => (any_key(), any_value()).prop_map(|(key, value)| Operation::put(key, value)),
        3 => any_key().prop_map(|key| Operation::Delete { key }),
        1 => any_range().prop_map(|range| Operation::DeleteRange { range }),
        3 => any_key().prop_map(|key| Operation::Get { key }),
        2 => (any_range(), 0..5_u32).prop_map(|(range, limit)| Operation::Scan { range, limit }),
        3 => (any_key(), any_value()).prop_map(|(key, operand)| {
            Operation::Atomic { key, operation: AtomicOperation::Add(operand) }
        }),
    ]
}

fn compare() -> impl Strategy<Value = Compare> {
    prop_oneof![
        any_key().prop_map(Compare::absent),
        (any_key(), any_value()).prop_map(|(key, value)| Compare::value(key, value)),
    ]
}

fn transaction() -> impl Strategy<Value = Transaction> {
    (vec(compare(), 0..3), vec(operation(), 0..5), vec(operation(), 0..3)).prop_map(
        |(compares, success, failure)| Transaction {
            compares,
            success,
            failure,
            ..Transaction::default()
        },
    )
}

/// A result without the revisions, which depend on the number of shards.
fn without_revisions(result: OperationResult) -> OperationResult {
    let entry = |mut entry: aspen_core::KeyValue| {
        (entry.create_revision, entry.mod_revision) = (Revision::ZERO, Revision::ZERO);
        entry
    };
    match result {
        OperationResult::Put { version, .. } => {
            OperationResult::Put { version, create_revision: Revision::ZERO }
        }
        OperationResult::Get(found) => OperationResult::Get(found.map(entry)),
        OperationResult::Scan { entries, more } => {
            OperationResult::Scan { entries: entries.into_iter().map(entry).collect(), more }
        }
        other => other,
    }
}

fn results_without_revisions(outcome: TransactionOutcome) -> (bool, Vec<OperationResult>) {
    (outcome.succeeded, outcome.results.into_iter().map(without_revisions).collect())
}

async fn contents(store: &dyn KeyValueStore) -> Vec<(Key, Value, u64)> {
    let page = store.scan(ScanRequest::new(KeyRange::all())).await.unwrap();
    page.entries.into_iter().map(|entry| (entry.key, entry.value, entry.version)).collect()
}

proptest! {
    #![proptest_config(cases(200))]

    #[test]
    fn several_shards_return_the_results_of_one(transactions in vec(transaction(), 1..12)) {
        in_virtual_time(async {
            let one = MemoryStore::new();
            let shards = (0..5).map(|_| Arc::new(MemoryStore::new())).collect();
            let many = CrossShardStore::new(shards).unwrap();
            for transaction in transactions {
                let command = WriteCommand::Transaction(transaction);
                let expected = one.write(command.clone()).await.unwrap();
                let found = many.write(command).await.unwrap();
                assert_eq!(results_without_revisions(found), results_without_revisions(expected));
                assert_eq!(contents(&many).await, contents(&one).await);
            }
        });
    }
}

#[test]
fn a_write_to_several_shards_has_no_single_revision() {
    in_virtual_time(async {
        let cluster = Cluster::new(4);
        let client = cluster.healthy();
        let pairs = cluster.keys("k", 2).into_iter().map(|key| (key, value("v"))).collect();
        let outcome = client.store.write(WriteCommand::SetMulti { pairs }).await.unwrap();
        assert_eq!(outcome.revision, Revision::OF_SEVERAL_SHARDS);
        let create_revision = Revision::OF_SEVERAL_SHARDS;
        let own = |result: &OperationResult| match result {
            OperationResult::Put { version, .. } => *version == 1,
            _ => false,
        };
        assert!(outcome.results.iter().all(own));
        let prepared = OperationResult::Put { version: 1, create_revision };
        assert!(outcome.results.contains(&prepared), "{outcome:?}");
        let range_reads = vec![(KeyRange::all(), Revision::ZERO)];
        let (reads, operations) = (Vec::new(), vec![Operation::Delete { key: key("k") }]);
        let command = WriteCommand::OptimisticTransaction { reads, range_reads, operations };
        let error = client.store.write(command).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Invalid, "{error}");
    });
}
