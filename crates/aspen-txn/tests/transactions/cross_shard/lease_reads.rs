//! No result depends on a lease read, however stale it is.

use aspen_core::{InvalidRequest, KeyRange, KeyValueStore};
use aspen_txn::TransactionError;

use super::metered::Metered;
use super::support::{in_virtual_time, key, number, value};

/// Two shards, each with a key that its lease reads miss.
async fn with_stale_leases() -> Metered {
    let store = Metered::new(2);
    for (shard, key) in store.shards.iter().zip(&store.keys) {
        shard.store.set(key.clone(), value("1")).await.unwrap();
        shard.meter.lock().has_stale_lease = true;
    }
    store
}

#[test]
fn a_stale_read_is_retried_however_the_closure_ends() {
    in_virtual_time(async {
        for ending in ["returns", "writes", "fails"] {
            let Metered { database, keys, .. } = with_stale_leases().await;
            let run = database.run_committed(async |tx| {
                let sum: i64 = tx.get_many(&keys).await?.into_iter().map(number).sum();
                match ending {
                    "writes" => tx.set(keys[0].clone(), value("2"))?,
                    "fails" if sum == 0 => return Err(InvalidRequest::new("no funds").into()),
                    _ => {}
                }
                Ok::<_, TransactionError>(sum)
            });
            let done = run.await.unwrap();
            assert_eq!((done.value, done.attempts), (2, 2), "{ending}");
        }
    });
}

#[test]
fn reads_that_nothing_validates_are_current() {
    in_virtual_time(async {
        let Metered { database, keys, .. } = with_stale_leases().await;
        let current = vec![Some(value("1")); 2];
        assert_eq!(database.run(async |tx| tx.get(&keys[0]).await).await.unwrap(), current[0]);
        assert_eq!(database.begin().get_many(&keys).await.unwrap(), current);
        let unchecked = database.run(async |tx| tx.snapshot().get_many(&keys).await);
        assert_eq!(unchecked.await.unwrap(), current);
    });
}

#[test]
fn unchecked_reads_after_a_lease_read_are_current_and_repeatable() {
    in_virtual_time(async {
        let Metered { database, keys, shards } = with_stale_leases().await;
        let absent: Vec<_> = keys.iter().map(|near| key(&format!("{near}\0absent"))).collect();
        let run = database.run_committed(async |tx| {
            tx.get_many(&absent).await?;
            assert_eq!(tx.snapshot().get(&keys[0]).await?, Some(value("1")));
            shards[0].store.delete(keys[0].clone()).await.unwrap();
            tx.snapshot().get_range(KeyRange::all()).await
        });
        let done = run.await.unwrap();
        assert_eq!((done.value.entries.len(), done.attempts), (2, 1));
    });
}
