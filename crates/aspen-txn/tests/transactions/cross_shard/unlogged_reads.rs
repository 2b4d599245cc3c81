//! Commits that validate their read-only shards instead of preparing them.

use std::time::Duration;

use aspen_core::{Key, KeyValueStore, Operation, ReadConflict, Revision, WriteCommand, runtime};
use aspen_txn::{Database, Transaction, TransactionError};
use futures_util::future::join;

use super::link::Faults;
use super::metered::Metered;
use super::support::{Cluster, in_virtual_time, value};

async fn read_and_set(database: &Database, read: &[Key], written: &[Key]) -> Transaction {
    let tx = database.begin();
    tx.get_many(read).await.unwrap();
    written.iter().for_each(|key| tx.set(key.clone(), value("1")).unwrap());
    tx
}

#[test]
fn of_two_overlapping_commits_with_write_skew_exactly_one_succeeds() {
    in_virtual_time(async {
        // A second transaction that reads less prepares its shards, as older clients do.
        for (delay_ms, read) in (0..16).flat_map(|step| [(step * 5, 1), (step * 5, 4)]) {
            let Metered { database, keys, .. } = Metered::new(4);
            let first = read_and_set(&database, &keys, &keys[..1]).await;
            let second = read_and_set(&database, &keys[..read], &keys[1..2]).await;
            let delayed = async {
                runtime::sleep(Duration::from_millis(delay_ms)).await;
                second.commit().await
            };
            let (first, second) = join(first.commit(), delayed).await;
            assert_ne!(first.is_ok(), second.is_ok(), "{delay_ms} ms: {first:?} {second:?}");
        }
    });
}

#[test]
fn an_absent_key_must_have_stayed_absent() {
    in_virtual_time(async {
        let Metered { database, keys, shards } = Metered::new(3);
        let tx = read_and_set(&database, &keys, &keys[..1]).await;
        shards[1].store.set(keys[1].clone(), value("1")).await.unwrap();
        shards[1].store.delete(keys[1].clone()).await.unwrap();
        assert!(matches!(tx.commit().await, Err(TransactionError::Conflict(_))));
        assert_eq!(shards[0].store.held_transactions(), []);
    });
}

#[test]
fn a_batch_locks_absent_keys_because_it_has_no_read_revision() {
    in_virtual_time(async {
        let store = Metered::new(3);
        for (expected, proposals) in [(Revision::ZERO, [2, 2, 2]), (Revision::new(1), [3, 0, 0])] {
            let read = |key: &Key| ReadConflict::Key { key: key.clone(), expected };
            let batch = WriteCommand::Transaction(aspen_core::Transaction {
                read_conflicts: store.keys[1..].iter().map(read).collect(),
                success: vec![Operation::put(store.keys[0].clone(), value("1"))],
                ..Default::default()
            });
            assert_eq!(store.cost(store.database.store().write(batch)).await.1, proposals);
            for (shard, key) in store.shards.iter().zip(&store.keys) {
                shard.store.set(key.clone(), value("1")).await.unwrap();
            }
        }
    });
}

#[test]
fn a_commit_starts_over_after_an_early_abort_or_without_a_validation() {
    in_virtual_time(async {
        let store = Metered::new(3);
        store.shards[0].meter.lock().aborts_next = true;
        let tx = read_and_set(&store.database, &store.keys, &store.keys[..1]).await;
        assert_eq!(store.cost(tx.commit()).await.1, [4, 0, 0]);
        store.shards[2].meter.lock().refuses_hints = true;
        let tx = read_and_set(&store.database, &store.keys, &store.keys[..1]).await;
        assert_eq!(store.cost(tx.commit()).await.1, [4, 2, 2]);
    });
}

#[test]
fn a_crash_or_a_lost_response_at_any_step_leaves_all_writes_or_none() {
    in_virtual_time(async {
        // Two prepares, the decide, the finish and the forget.
        for fault in (0..5).flat_map(|step| [Some((step, false)), Some((step, true))]) {
            for (dies_at, loses) in [(fault, None), (None, fault)] {
                let cluster = Cluster::new(4);
                let keys = cluster.key_in_each();
                let client = cluster.client(Faults { dies_at, loses, ..Faults::default() }, 1);
                let tx = read_and_set(&client.database, &keys, &keys[..2]).await;
                let reported = runtime::timeout(Duration::from_secs(20), tx.commit()).await;
                cluster.resolve_all().await;
                let is_decided = fault >= Some((2, true));
                for key in &keys[..2] {
                    assert_eq!(cluster.stored(key).await.is_some(), is_decided, "{fault:?}");
                }
                assert!(reported.ok().is_none_or(|result| result.is_ok() == is_decided));
            }
        }
    });
}
