//! Random transactions over several shards, compared with a plain map, and with concurrent writes.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::{Key, KeyRange, MemoryStore, Value};
use aspen_txn::{CrossShardStore, Database, Transaction, TransactionError};
use proptest::collection::vec;
use proptest::prelude::*;

use super::support::{cases, in_virtual_time, key, value};

#[derive(Clone, Debug)]
enum Step {
    Set(Key, Value),
    Delete(Key),
    DeleteRange(KeyRange),
    Get(Vec<Key>),
    Range(KeyRange),
}

type Found = Vec<(Key, Value)>;

fn any_key() -> impl Strategy<Value = Key> {
    (0..8_u8).prop_map(|number| key(&format!("key-{number}")))
}

fn any_range() -> impl Strategy<Value = KeyRange> {
    prop_oneof![
        3 => (any_key(), any_key()).prop_map(|(start, end)| {
            KeyRange::half_open(start.into_bytes(), end.into_bytes())
        }),
        1 => Just(KeyRange::all()),
    ]
}

fn content() -> impl Strategy<Value = Value> {
    (0..4_u8).prop_map(|number| Value::new(vec![number]).unwrap())
}

fn write() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (any_key(), content()).prop_map(|(key, value)| Step::Set(key, value)),
        2 => any_key().prop_map(Step::Delete),
        1 => any_range().prop_map(Step::DeleteRange),
    ]
}

fn read() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => vec(any_key(), 1..4).prop_map(Step::Get),
        1 => any_range().prop_map(Step::Range),
    ]
}

async fn run(tx: &Transaction, step: &Step) -> Found {
    match step {
        Step::Set(key, value) => tx.set(key.clone(), value.clone()).unwrap(),
        Step::Delete(key) => tx.delete(key.clone()).unwrap(),
        Step::DeleteRange(range) => tx.delete_range(range.clone()).unwrap(),
        Step::Get(keys) => {
            let found = keys.iter().cloned().zip(tx.get_many(keys).await.unwrap());
            return found.filter_map(|(key, value)| Some((key, value?))).collect();
        }
        Step::Range(range) => return tx.get_range(range.clone()).await.unwrap().entries,
    }
    Found::new()
}

fn on_map(map: &mut BTreeMap<Key, Value>, step: &Step) -> Found {
    match step {
        Step::Set(key, value) => drop(map.insert(key.clone(), value.clone())),
        Step::Delete(key) => drop(map.remove(key)),
        Step::DeleteRange(range) => map.retain(|key, _| !range.contains(key.as_bytes())),
        Step::Get(keys) => {
            let found = keys.iter().filter_map(|key| Some((key.clone(), map.get(key)?.clone())));
            return found.collect();
        }
        Step::Range(range) => {
            let inside = map.iter().filter(|(key, _)| range.contains(key.as_bytes()));
            return inside.map(|(key, value)| (key.clone(), value.clone())).collect();
        }
    }
    Found::new()
}

/// Four shards, and a database over them.
fn store() -> (Vec<Arc<MemoryStore>>, Database) {
    let shards: Vec<_> = (0..4).map(|_| Arc::new(MemoryStore::new())).collect();
    let store = CrossShardStore::new(shards.clone()).unwrap();
    (shards, Database::new(Arc::new(store)))
}

/// Waits until acknowledged transactions are finished. Before that, a transaction may read outdated
/// values, and conflicts when it commits.
async fn finished(shards: &[Arc<MemoryStore>]) {
    while shards.iter().any(|shard| shard.prepared_transactions() > 0) {
        tokio::task::yield_now().await;
    }
}

proptest! {
    #![proptest_config(cases(300))]

    #[test]
    fn transactions_read_and_write_like_a_map(
        transactions in vec(vec(prop_oneof![write(), read()], 1..8), 1..5),
    ) {
        in_virtual_time(async {
            let (shards, database) = store();
            let mut map = BTreeMap::new();
            for steps in transactions {
                let tx = database.begin();
                for step in &steps {
                    assert_eq!(run(&tx, step).await, on_map(&mut map, step), "{step:?}");
                }
                tx.commit().await.unwrap();
                finished(&shards).await;
            }
        });
    }

    #[test]
    fn a_committed_transaction_has_read_the_current_state(
        before in vec(write(), 0..6),
        steps in vec(prop_oneof![1 => write(), 2 => read()], 1..8),
        theirs in vec(write(), 1..4),
        writes in any::<bool>(),
    ) {
        in_virtual_time(async {
            let (shards, database) = store();
            for step in &before {
                let tx = database.begin();
                run(&tx, step).await;
                tx.commit().await.unwrap();
            }
            finished(&shards).await;
            let tx = database.begin();
            let mut found = Vec::new();
            for step in &steps {
                found.push(run(&tx, step).await);
            }
            if writes {
                tx.set(key("out"), value("v")).unwrap();
            }
            let other = database.begin();
            for step in &theirs {
                run(&other, step).await;
            }
            other.commit().await.unwrap();
            finished(&shards).await;
            let again = database.begin();
            let mut now = Vec::new();
            for step in &steps {
                now.push(run(&again, step).await);
            }
            let is_write = |step: &Step| match step {
                Step::Get(_) | Step::Range(_) => false,
                Step::DeleteRange(range) => !range.is_empty(),
                Step::Set(..) | Step::Delete(_) => true,
            };
            let wrote = writes || steps.iter().any(is_write);
            match tx.commit().await {
                // A read-only transaction may be of the state before the other one.
                Ok(_) => assert!(!wrote || found == now, "{found:?} is {now:?}"),
                Err(TransactionError::Conflict(_)) => {}
                Err(error) => panic!("{error}"),
            }
        });
    }
}
