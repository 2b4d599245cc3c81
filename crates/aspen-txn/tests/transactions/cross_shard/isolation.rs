//! Isolation of concurrent transactions over several shards.

use aspen_core::{KeyRange, KeyValueStore};
use aspen_txn::TransactionError;

use super::link::Faults;
use super::support::{Cluster, in_virtual_time, key, value};

#[test]
fn write_skew_is_refused() {
    in_virtual_time(async {
        let cluster = Cluster::new(4);
        let keys = cluster.keys("doctor", 2);
        let client = cluster.healthy();
        for doctor in &keys {
            client.store.set(doctor.clone(), value("on call")).await.unwrap();
        }
        let (first, second) = (client.database.begin(), client.database.begin());
        for (transaction, leaves) in [(&first, 0), (&second, 1)] {
            let on_call = transaction.get_many(&keys).await.unwrap();
            assert!(on_call.iter().all(|found| *found == Some(value("on call"))));
            transaction.set(keys[leaves].clone(), value("at home")).unwrap();
        }
        assert!(first.commit().await.is_ok());
        let error = second.commit().await.unwrap_err();
        assert!(matches!(error, TransactionError::Conflict(_)), "{error}");
        cluster.resolve_all().await;
    });
}

#[test]
fn a_range_over_all_shards_has_no_phantoms() {
    in_virtual_time(async {
        let cluster = Cluster::new(4);
        let client = cluster.healthy();
        let range = || KeyRange::prefix("seat/");
        let (first, second) = (client.database.begin(), client.database.begin());
        for (transaction, name) in [(&first, "seat/a"), (&second, "seat/b")] {
            assert!(transaction.get_range(range()).await.unwrap().entries.is_empty());
            transaction.set(key(name), value("taken")).unwrap();
        }
        assert!(first.commit().await.is_ok());
        let error = second.commit().await.unwrap_err();
        assert!(matches!(error, TransactionError::Conflict(_)), "{error}");
        cluster.resolve_all().await;
    });
}

#[test]
fn reads_of_no_consistent_state_are_refused() {
    in_virtual_time(async {
        let cluster = Cluster::new(4);
        let keys = cluster.keys("k", 2);
        let client = cluster.healthy();
        let reading = client.database.begin();
        assert_eq!(reading.get(&keys[0]).await.unwrap(), None);
        let write = client.database.begin();
        keys.iter().for_each(|key| write.set(key.clone(), value("v")).unwrap());
        write.commit().await.unwrap();
        assert_eq!(reading.get(&keys[1]).await.unwrap(), Some(value("v")));
        let error = reading.commit().await.unwrap_err();
        assert!(matches!(error, TransactionError::Conflict(_)), "{error}");
    });
}

/// A key that was created and deleted again looks unchanged, but the reads are of no single state.
#[test]
fn an_absent_key_that_was_there_meanwhile_has_changed() {
    in_virtual_time(async {
        let cluster = Cluster::new(4);
        let keys = cluster.keys("k", 2);
        let client = cluster.healthy();
        let reading = client.database.begin();
        assert_eq!(reading.get(&keys[0]).await.unwrap(), None);
        client.store.set(keys[0].clone(), value("v")).await.unwrap();
        assert_eq!(reading.get(&keys[1]).await.unwrap(), None);
        client.store.delete(keys[0].clone()).await.unwrap();
        assert!(reading.commit().await.is_err());
    });
}

#[test]
fn a_read_only_transaction_writes_no_log_entry() {
    in_virtual_time(async {
        let cluster = Cluster::new(4);
        let keys = cluster.keys("k", 2);
        let client = cluster.healthy();
        let found = client.database.run(async |tx| tx.get_many(&keys).await).await.unwrap();
        assert_eq!(found, [None, None]);
        let steps = client.process.steps.load(std::sync::atomic::Ordering::Relaxed);
        assert_eq!(steps, 0, "no step of it was written anywhere");
    });
}

#[test]
fn a_transaction_of_one_shard_is_one_write() {
    in_virtual_time(async {
        let cluster = Cluster::new(4);
        let client = cluster.healthy();
        client
            .database
            .run(async |tx| {
                assert_eq!(tx.get(&key("p\0a")).await?, None);
                tx.set(key("p\0a"), value("1"))?;
                tx.set(key("p\0b"), value("2"))?;
                Ok::<_, TransactionError>(())
            })
            .await
            .unwrap();
        let steps = client.process.steps.load(std::sync::atomic::Ordering::Relaxed);
        assert_eq!(steps, 1);
    });
}

#[test]
fn concurrent_first_reads_of_different_shards_take_one_round() {
    const DELAY_MS_MAX: u64 = 100;
    in_virtual_time(async {
        let cluster = Cluster::new(8);
        let client = cluster.client(Faults { delay_ms_max: DELAY_MS_MAX, ..Faults::default() }, 1);
        let (tx, keys) = (client.database.begin(), cluster.key_in_each());
        let reads = futures_util::future::try_join_all(keys.iter().map(|key| tx.get(key)));
        let one_round = std::time::Duration::from_millis(2 * DELAY_MS_MAX + 5);
        let values = aspen_core::runtime::timeout(one_round, reads).await;
        assert_eq!(values.unwrap().unwrap(), vec![None; 8]);
    });
}
