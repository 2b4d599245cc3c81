//! Visibility of acknowledged transactions to later reads in every shard.

use std::time::Duration;

use aspen_core::{
    Consistency, KeyRange, KeyValueStore, ReadRequest, ScanRequest, Watch, WatchRequest,
    WatchUpdate, runtime,
};
use aspen_txn::TransactionError;

use super::link::Faults;
use super::support::{Client, Cluster, in_virtual_time, key, value};

/// Writes keys from a process that dies at the first finish, after the write was acknowledged.
async fn write_without_finish(cluster: &Cluster, keys: &[aspen_core::Key]) -> Client {
    let dies_at = Some((keys.len() as u32, false));
    let client = cluster.client(Faults { dies_at, ..Faults::default() }, 5);
    client
        .database
        .run(async |tx| {
            keys.iter().try_for_each(|key| tx.set(key.clone(), value("new")))?;
            Ok::<_, TransactionError>(())
        })
        .await
        .unwrap();
    client
}

#[test]
fn reads_wait_for_what_is_acknowledged() {
    in_virtual_time(async {
        let cluster = Cluster::new(4);
        let keys = cluster.keys("k", 3);
        let _dead = write_without_finish(&cluster, &keys).await;
        for key in &keys {
            let reader = cluster.healthy();
            let found = reader.store.get(key.clone()).await.unwrap();
            assert_eq!(found.unwrap().value, value("new"));
        }
    });
}

#[test]
fn a_watch_starts_after_what_is_acknowledged() {
    in_virtual_time(async {
        for is_one_key in [true, false] {
            let cluster = Cluster::new(4);
            let first = key("a-0");
            let shard_of = |key: &aspen_core::Key| cluster.router().shard_for_key(key.as_bytes());
            let second =
                cluster.keys("b", 2).into_iter().find(|it| shard_of(it) != shard_of(&first));
            let keys = [first, second.unwrap()];
            let _dead = write_without_finish(&cluster, &keys).await;
            // Only the deciding shard has applied its part, which is outside the watched range.
            let mut locked = None;
            for key in keys {
                if cluster.group_of(&key).store.get(key.clone()).await.is_err() {
                    locked = Some(key);
                }
            }
            let watched = locked.unwrap();

            let reader = cluster.healthy();
            let range = match is_one_key {
                true => KeyRange::single(&watched),
                false => KeyRange::prefix(watched.as_bytes()[..1].to_vec()),
            };
            let mut stream = reader.store.watch(WatchRequest::new(range)).await.unwrap();
            let later = reader.store.set(watched, value("later")).await.unwrap();
            let update = stream.next().await.unwrap();
            let WatchUpdate::Events { revision, .. } = update else { panic!("{update:?}") };
            assert_eq!(revision, later.revision, "one key: {is_one_key}");
        }
    });
}

#[test]
fn a_process_can_wait_until_its_commits_hold_no_locks() {
    in_virtual_time(async {
        let cluster = Cluster::new(4);
        let keys = cluster.key_in_each();
        let client = cluster.client(Faults { delay_ms_max: 50, ..Faults::default() }, 5);
        let pairs = keys.iter().map(|key| (key.clone(), value("new"))).collect();
        client.store.write(aspen_core::WriteCommand::SetMulti { pairs }).await.unwrap();
        client.store.finish_commits().await;
        for key in &keys {
            assert_eq!(cluster.stored(key).await.as_deref(), Some("new"));
        }
    });
}

#[test]
fn scans_and_lease_reads_wait_too() {
    in_virtual_time(async {
        let cluster = Cluster::new(4);
        let keys = cluster.keys("k", 3);
        let _dead = write_without_finish(&cluster, &keys).await;
        let reader = cluster.healthy();
        let request = ReadRequest { keys: keys.clone(), consistency: Consistency::Lease };
        let found = reader.store.read(request).await.unwrap();
        assert!(found.values.iter().all(Option::is_some));
        let keys = cluster.keys("l", 3);
        let _dead = write_without_finish(&cluster, &keys).await;
        let scan = ScanRequest::new(KeyRange::prefix("l"));
        assert_eq!(reader.store.scan(scan).await.unwrap().entries.len(), 3);
    });
}

#[test]
fn writers_wait_for_what_is_acknowledged() {
    in_virtual_time(async {
        let cluster = Cluster::new(4);
        let keys = cluster.keys("k", 3);
        let _dead = write_without_finish(&cluster, &keys).await;
        let writer = cluster.healthy();
        for key in &keys {
            writer.store.set(key.clone(), value("newer")).await.unwrap();
        }
        cluster.resolve_all().await;
        for key in &keys {
            let store = &cluster.group_of(key).store;
            let entry = store.get(key.clone()).await.unwrap().unwrap();
            assert_eq!((entry.value, entry.version), (value("newer"), 2));
        }
    });
}

/// A transaction may read a shard at a revision that is older than the finish of a transaction that
/// was acknowledged before. The validation at its end finds that.
#[test]
fn a_transaction_of_two_requests_sees_what_was_acknowledged_before_it() {
    in_virtual_time(async {
        let cluster = Cluster::new(4);
        let mut keys = cluster.keys("k", 2);
        // Another key in the shard of the second key.
        let shard = cluster.router().shard_for_key(keys[1].as_bytes());
        let beside = (0..).map(|number| key(&format!("beside-{number}")));
        let beside = beside
            .into_iter()
            .find(|key| cluster.router().shard_for_key(key.as_bytes()) == shard)
            .unwrap();
        keys.truncate(2);
        let _dead = write_without_finish(&cluster, &keys).await;
        let reader = cluster.healthy();
        let transaction = reader.database.begin();
        assert_eq!(transaction.get(&beside).await.unwrap(), None);
        let finisher = cluster.healthy();
        runtime::sleep(Duration::from_secs(5)).await;
        cluster.resolve_held(&finisher).await;
        let old = transaction.get(&keys[1]).await.unwrap();
        assert!(old.is_some() || transaction.commit().await.is_err(), "it was acknowledged");
    });
}
