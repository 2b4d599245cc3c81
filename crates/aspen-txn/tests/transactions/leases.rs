//! Keys that transactions attach to leases, in stores with one shard and with several.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::{
    AtomicOperation, CommitStep, KeyValueStore, LEASE_TTL_MS_MAX, LeaseId, LeaseRevocation, Leases,
    MemoryStore, Operation, Participant, ShardId, Transaction, TransactionId, runtime,
};
use aspen_sharding::ShardedStore;
use aspen_txn::CrossShardStore;

use crate::support::{SHARDS, Shards, key, value};

const NAMES: [&str; 4] = ["a", "b", "c", "d"];

#[tokio::test]
async fn keys_are_attached_to_their_lease() {
    for shards in SHARDS {
        let Shards { store, database, .. } = Shards::with(shards, &[]).await;
        let lease = store.grant(Some(LeaseId::new(7)), 60_000).await.unwrap().lease;
        let tx = database.begin();
        for name in NAMES {
            tx.set_leased(key(name), value("v"), lease).unwrap();
        }
        tx.commit().await.unwrap();
        for name in NAMES {
            assert_eq!(store.get(key(name)).await.unwrap().unwrap().lease, Some(lease));
        }
        let LeaseRevocation { keys, .. } = store.revoke(lease).await.unwrap();
        assert_eq!((keys, store.get(key("a")).await.unwrap()), (4, None));
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_with_a_ttl_expires_unless_it_is_set_again() {
    for shards in SHARDS {
        let Shards { store, database, .. } = Shards::with(shards, &[]).await;
        let tx = database.begin();
        let refused = tx.set_with_ttl(key("a"), value("v"), LEASE_TTL_MS_MAX + 1).unwrap_err();
        assert!(refused.to_string().contains("LEASE_TTL_MS_MAX"), "{refused}");
        for name in ["a", "kept"] {
            tx.set_with_ttl(key(name), value("\u{1}"), 10_000).unwrap();
        }
        // An atomic operation changes the value and does not extend the TTL.
        tx.atomic(key("a"), AtomicOperation::Add(value("\u{1}"))).unwrap();
        assert_eq!(tx.get(&key("a")).await.unwrap(), Some(value("\u{2}")));
        tx.commit().await.unwrap();
        assert!(store.get(key("a")).await.unwrap().unwrap().lease.unwrap().is_private());

        let tx = database.begin();
        tx.set(key("kept"), value("v")).unwrap();
        tx.commit().await.unwrap();
        runtime::sleep(Duration::from_secs(11)).await;
        assert_eq!(store.get(key("a")).await.unwrap(), None);
        assert_eq!(store.get(key("kept")).await.unwrap().unwrap().lease, None);
    }
}

#[tokio::test]
async fn the_private_lease_of_one_key_does_not_revoke_those_of_other_shards() {
    let Shards { store, database, .. } = Shards::with(4, &[]).await;
    let tx = database.begin();
    NAMES.iter().for_each(|name| tx.set_with_ttl(key(name), value("v"), 60_000).unwrap());
    tx.commit().await.unwrap();
    let lease = store.get(key("a")).await.unwrap().unwrap().lease.unwrap();
    let refused = store.revoke(lease).await.unwrap_err();
    assert!(refused.to_string().contains("ask the shard of that key"), "{refused}");
    for name in NAMES {
        assert!(store.get(key(name)).await.unwrap().is_some());
    }
}

#[tokio::test]
async fn an_unfinished_transaction_attaches_nothing_to_the_next_lease_of_the_same_id() {
    let stores = vec![Arc::new(MemoryStore::new()), Arc::default()];
    let store = CrossShardStore::over(&ShardedStore::new(stores.clone()).unwrap());
    let lease = store.grant_for(&key("a"), 60_000).await.unwrap().lease;
    let home = store.router().shard_for_lease(lease);
    let coordinator = ShardId::new(1 - home.get());
    let [at_home, other] = [home, coordinator].map(|shard| &stores[usize::from(shard.get())]);
    let (id, lock_ms) = (TransactionId { begun_ms: runtime::unix_time_ms(), nonce: [1; 16] }, 1);
    let success = vec![Operation::Put { key: key("a"), value: value("v"), lease: Some(lease) }];
    let transaction = Transaction { success, ..Transaction::default() };
    let prepare = CommitStep::Prepare { id, coordinator, lock_ms, transaction };
    at_home.commit_step(prepare).await.unwrap();
    let (participants, transaction) = (vec![home], Transaction::default());
    let decide = CommitStep::Decide { id, coordinator, participants, lock_ms, transaction };
    other.commit_step(decide).await.unwrap();
    at_home.revoke(lease).await.unwrap();

    store.grant(Some(lease), 60_000).await.unwrap();
    assert_eq!(store.get(key("a")).await.unwrap(), None);
}
