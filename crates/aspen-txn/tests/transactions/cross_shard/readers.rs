//! Reads beside writers: each returns one state, finishes, and locks no more than it needs.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use aspen_core::{
    Consistency, Key, KeyRange, KeyValue, KeyValueStore, ReadRequest, ScanRequest, Value, runtime,
};
use aspen_txn::{RangeQuery, TransactionError};
use futures_util::TryStreamExt;

use super::link::Faults;
use super::support::{Client, Cluster, in_virtual_time, key, number, value};

fn slow(cluster: &Cluster, seed: u64) -> Client {
    cluster.client(Faults { delay_ms_max: 4, ..Faults::default() }, seed)
}

/// Runs `reads` while a writer counts up each key in turn.
async fn while_counting<T>(cluster: &Cluster, keys: &[Key], reads: impl Future<Output = T>) -> T {
    let writer = cluster.healthy();
    let writes = async {
        for count in 1..u64::MAX {
            for key in keys {
                writer.store.set(key.clone(), value(&count.to_string())).await.unwrap();
            }
            runtime::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        biased;
        () = writes => unreachable!(),
        result = reads => result,
    }
}

fn assert_one_state(counts: &[i64]) {
    assert!(counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1, "{counts:?}");
}

fn counts(entries: impl IntoIterator<Item = KeyValue>) -> Vec<i64> {
    entries.into_iter().map(|entry| number(Some(entry.value))).collect()
}

#[test]
fn reads_of_many_keys_and_paged_scans_return_one_state() {
    in_virtual_time(async {
        let cluster = Cluster::new(4);
        let (keys, reader) = (cluster.keys("k", 20), slow(&cluster, 1));
        let reads = async {
            for _ in 0..5 {
                let read =
                    ReadRequest { keys: keys.clone(), consistency: Consistency::Linearizable };
                let found = reader.store.read(read).await.unwrap().values;
                assert_one_state(&counts(found.into_iter().flatten()));
                let scan = ScanRequest { limit: 12, ..ScanRequest::new(KeyRange::all()) };
                assert_one_state(&counts(
                    reader.store.scan_first(scan.clone()).await.unwrap().entries,
                ));
                let first = reader.store.scan(scan.clone()).await.unwrap();
                let rest = reader.store.scan(ScanRequest { cursor: first.cursor, ..scan }).await;
                assert_one_state(&counts([first.entries, rest.unwrap().entries].concat()));
            }
        };
        while_counting(&cluster, &keys, reads).await;
    });
}

/// Runs a slow reader beside a writer of the first three of four shards. Each attempt reads the
/// keys at its places. Returns the number of attempts.
fn attempts_of_reader(places: [&[usize]; 3], is_last_shard_down: bool) -> u32 {
    in_virtual_time(async {
        let cluster = Cluster::new(4);
        let mut keys = cluster.key_in_each()[..3].to_vec();
        let is_in_first_shard =
            |key: &Key| cluster.router().shard_for_key(key.as_bytes()).get() == 0;
        keys.extend(cluster.keys("other", 20).into_iter().find(is_in_first_shard));
        cluster.groups[3].set_down(is_last_shard_down);
        let (reader, attempt) = (slow(&cluster, 1), AtomicU32::new(0));
        let run = reader.database.run_committed(async |tx| {
            let mut found = Vec::new();
            for place in places[attempt.fetch_add(1, Relaxed) as usize] {
                found.push(number(tx.get(&keys[*place]).await?));
                if found.len() == 1 {
                    tx.read_revision().await?;
                }
                assert!(cluster.groups.iter().all(|group| group.held() == 0), "writers must wait");
                runtime::sleep(Duration::from_millis(20)).await;
            }
            Ok::<_, TransactionError>(found)
        });
        let committed = while_counting(&cluster, &keys, run).await.unwrap();
        assert_one_state(&committed.value);
        committed.attempts
    })
}

#[test]
fn a_reader_that_repeats_its_reads_needs_two_attempts() {
    assert_eq!(attempts_of_reader([&[0, 1], &[0, 1], &[]], false), 2);
}

#[test]
fn a_reader_that_leaves_its_snapshot_needs_three_attempts() {
    let (other_shard, other_key) = (&[0, 2], &[3, 1]);
    assert_eq!(attempts_of_reader([&[0, 1], other_shard, &[0, 1, 2, 3]], false), 3);
    assert_eq!(attempts_of_reader([&[0, 1], other_key, &[0, 1, 2, 3]], false), 3);
}

#[test]
fn a_reader_does_without_a_shard_that_is_down() {
    assert_eq!(attempts_of_reader([&[0, 1], &[3, 1], &[0, 1, 2]], true), 3);
}

#[test]
fn a_closure_that_writes_on_a_snapshot_is_still_validated() {
    in_virtual_time(async {
        let cluster = Cluster::new(2);
        let (keys, client, attempts) =
            (cluster.key_in_each(), cluster.healthy(), AtomicU32::new(0));
        let run = client.database.run(async |tx| {
            let attempt = attempts.fetch_add(1, Relaxed) + 1;
            let seen = tx.get_many(&keys).await?.remove(0).unwrap_or_default();
            if attempt < 3 {
                client.store.set(keys[0].clone(), value(&attempt.to_string())).await.unwrap();
            }
            if attempt > 1 { tx.set(keys[1].clone(), seen) } else { Ok(()) }
        });
        run.await.unwrap();
        assert_eq!(cluster.stored(&keys[1]).await.as_deref(), Some("2"));
    });
}

#[test]
fn a_short_scan_locks_nothing_for_keys_beyond_its_results() {
    // The larger values need several pages.
    for value_bytes in [1, 1 << 20] {
        in_virtual_time(async {
            let cluster = Cluster::new(4);
            let reader = slow(&cluster, 1);
            let stored = Value::new(vec![0; value_bytes]).unwrap();
            for number in 0..8 {
                cluster
                    .healthy()
                    .store
                    .set(key(&format!("a{number}")), stored.clone())
                    .await
                    .unwrap();
            }
            let scan = reader.database.scan(RangeQuery::new(KeyRange::all()).limit(6));
            let found: Vec<_> =
                while_counting(&cluster, &cluster.key_in_each(), scan.try_collect()).await.unwrap();
            assert_eq!((found.len(), &found[5].key), (6, &key("a5")));
            assert_eq!(reader.process.steps.load(Relaxed), 0);
        });
    }
}

#[test]
fn a_short_scan_follows_keys_that_are_deleted_in_order() {
    in_virtual_time(async {
        let cluster = Cluster::new(4);
        let (writer, reader) = (cluster.healthy(), slow(&cluster, 1));
        let job = |number: i64| key(&format!("job-{number:04}"));
        for number in 0..400 {
            writer.store.set(job(number), value(&number.to_string())).await.unwrap();
        }
        let deletes = async {
            for number in 0..390 {
                writer.store.delete(job(number)).await.unwrap();
                runtime::sleep(Duration::from_millis(1)).await;
            }
        };
        let reads = async {
            for _ in 0..5 {
                let scan = ScanRequest { limit: 5, ..ScanRequest::new(KeyRange::all()) };
                let found = counts(reader.store.scan_first(scan).await.unwrap().entries);
                assert_eq!(found, Vec::from_iter(found[0]..found[0] + 5));
            }
        };
        tokio::join!(deletes, reads);
    });
}
