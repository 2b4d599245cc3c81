//! Clients while the number of shards changes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use aspen_core::{
    Applied, Consistency, KeyRange, KeyValueStore, LeaseId, Leases, Moved, Operation, Position,
    ReadError, ReadRequest, Revision, ScanRequest, SqlQuery, SqlRequest, Watch, WatchError,
    WatchRequest, WatchStream, WatchUpdate, WriteCommand, WriteError, WriteFailure, runtime,
};
use aspen_txn::{Database, TransactionError};

use super::fake::{FakeCluster, key, maybe, value};
use crate::Client;

fn cluster_of(shards: u16) -> Arc<FakeCluster> {
    let cluster = FakeCluster::three();
    cluster.resize(shards);
    cluster
}

async fn put(client: &Client, numbers: std::ops::Range<u32>) {
    for number in numbers {
        client.set(name(number), value("v")).await.unwrap();
    }
}

fn name(number: u32) -> aspen_core::Key {
    key(&format!("key-{number:03}"))
}

/// The keys that a watch tells until it has told so many, in order.
async fn told(stream: &mut WatchStream, count: usize) -> Vec<aspen_core::Key> {
    let mut keys = Vec::new();
    while keys.len() < count {
        let update = runtime::timeout(Duration::from_secs(600), stream.next()).await;
        if let WatchUpdate::Events { events, .. } = update.unwrap().unwrap() {
            keys.extend(events.iter().map(|event| event.key().clone()));
        }
    }
    keys
}

fn names(numbers: std::ops::Range<u32>) -> BTreeSet<aspen_core::Key> {
    numbers.map(name).collect()
}

#[tokio::test(start_paused = true)]
async fn requests_go_on_in_the_new_shards() {
    let cluster = cluster_of(1);
    let client = cluster.client(&[1, 2, 3]);
    put(&client, 0..4).await;
    for shards in [3, 5, 1, 2] {
        cluster.resize(shards);
        assert!(client.get(name(0)).await.unwrap().is_some());
        cluster.resize(shards + 1);
        assert_eq!(client.scan(ScanRequest::new(KeyRange::all())).await.unwrap().count, 4);
        cluster.resize(shards);
        put(&client, 0..1).await;
        cluster.resize(shards + 1);
        assert_eq!(client.keep_alive(vec![LeaseId::new(7)]).await.unwrap(), [Some(10_000)]);
        cluster.resize(1);
        assert_eq!(client.sql(SqlRequest::new("SELECT 1")).await.unwrap().columns, ["n"]);
    }
    assert_eq!(cluster.script.lock().puts[&name(0)], 5);
}

/// A retry first asks the shard that may have applied the write.
#[tokio::test(start_paused = true)]
async fn a_write_during_the_change_is_applied_once() {
    let cluster = cluster_of(1);
    let client = cluster.client(&[1, 2, 3]);
    put(&client, 0..1).await;
    {
        let mut script = cluster.script.lock();
        (script.lose_answers, script.resize_after_next) = (1, Some(3));
    }
    put(&client, 1..2).await;
    // Nobody knows what became of the first attempt, until the shard says that there was none.
    {
        let mut script = cluster.script.lock();
        (script.refusals, script.resize_after_next) = (vec![maybe("stepped down")], Some(2));
    }
    put(&client, 2..3).await;
    for number in 1..3 {
        assert_eq!(cluster.script.lock().puts[&name(number)], 1, "{number}");
    }
}

#[tokio::test(start_paused = true)]
async fn watches_go_on_without_a_gap_or_a_repetition() {
    let cluster = cluster_of(1);
    let client = cluster.client(&[1, 2, 3]);
    put(&client, 0..5).await;
    let all = || WatchRequest::new(KeyRange::all());
    let mut streams = vec![client.watch(all()).await.unwrap()];
    for _ in 0..20 {
        streams.push(client.watch(all().from(Revision::new(1))).await.unwrap());
    }
    let mut single = client.watch(WatchRequest::new(KeyRange::single(&name(7)))).await.unwrap();
    let mut next = 5;
    for shards in [3, 2, 1, 4] {
        put(&client, next..next + 5).await;
        cluster.resize(shards);
        put(&client, next + 5..next + 10).await;
        next += 10;
    }
    assert_eq!(told(&mut streams[0], 40).await.into_iter().collect::<BTreeSet<_>>(), names(5..45));
    for stream in &mut streams[1..] {
        assert_eq!(told(stream, 45).await.into_iter().collect::<BTreeSet<_>>(), names(0..45));
    }
    assert_eq!(told(&mut single, 1).await, [name(7)]);
    put(&client, 7..8).await;
    assert_eq!(told(&mut single, 1).await, [name(7)]);
    for stream in &mut streams {
        assert_eq!(told(stream, 1).await, [name(7)]);
        assert!(runtime::timeout(Duration::from_secs(60), stream.next()).await.is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn a_saved_position_of_any_era_is_continued() {
    let cluster = cluster_of(2);
    let client = cluster.client(&[1, 2, 3]);
    let all = || WatchRequest::new(KeyRange::all());
    let mut stream = client.watch(all()).await.unwrap();
    let mut saved = Vec::new();
    for (round, shards) in [1, 4, 3].into_iter().enumerate() {
        let first = u32::try_from(round).unwrap() * 10;
        put(&client, first..first + 3).await;
        told(&mut stream, 3).await;
        saved.push((first + 3, stream.position().unwrap()));
        put(&client, first + 3..first + 10).await;
        cluster.resize(shards);
        told(&mut stream, 7).await;
    }
    assert!(matches!(&saved[1].1, Position::Sole(_)), "{saved:?}");
    // Another client learns of the earlier shards only now.
    for client in [client, cluster.client(&[1])] {
        for (next, position) in &saved {
            let mut again = client.watch_after(all(), position).await.unwrap();
            let keys = told(&mut again, 30 - *next as usize).await;
            assert_eq!(keys.into_iter().collect::<BTreeSet<_>>(), names(*next..30));
        }
        let mixed = "0:1,1:1000000".parse().unwrap();
        let refused = client.watch_after(all(), &mixed).await.unwrap_err();
        assert!(matches!(&refused, WatchError::Invalid(why) if why.to_string().contains("resize")));
    }
}

#[tokio::test(start_paused = true)]
async fn what_is_forgotten_is_compacted() {
    let cluster = cluster_of(2);
    let client = cluster.client(&[1, 2, 3]);
    let all = || WatchRequest::new(KeyRange::all());
    let idle = client.watch(all()).await.unwrap();
    let position = idle.position().unwrap();
    let database = Database::new(Arc::new(client.clone()));
    put(&client, 0..5).await;
    let snapshot = database.snapshot().await.unwrap();
    cluster.resize(3);
    cluster.script.lock().eras.forget_earliest();
    put(&client, 5..6).await;
    let mut again = client.watch_after(all(), &position).await.unwrap();
    let ended = runtime::timeout(Duration::from_secs(60), again.next()).await.unwrap();
    assert!(matches!(ended, Err(WatchError::Compacted { .. })), "{ended:?}");
    let refused = cluster.client(&[1]).watch_after(all(), &position).await;
    assert!(matches!(refused, Err(WatchError::Compacted { .. })), "{refused:?}");
    let refused = snapshot.get(&name(0)).await;
    assert!(matches!(refused, Err(TransactionError::Compacted { .. })), "{refused:?}");
}

#[tokio::test(start_paused = true)]
async fn the_past_stays_readable() {
    let cluster = cluster_of(2);
    let client = cluster.client(&[1, 2, 3]);
    put(&client, 0..8).await;
    let database = Database::new(Arc::new(client.clone()));
    let snapshot = database.snapshot().await.unwrap();
    let first = ScanRequest { limit: 3, ..ScanRequest::new(KeyRange::all()) };
    let page = client.scan(first.clone()).await.unwrap();
    for shards in [1, 3] {
        cluster.resize(shards);
        put(&client, 0..20).await;
        let entries = snapshot.get_range(KeyRange::all()).await.unwrap().entries;
        assert_eq!(entries.len(), 8);
        assert!(entries.iter().all(|entry| entry.version == 1));
        let rest = ScanRequest { cursor: page.cursor.clone(), limit: 100, ..first.clone() };
        assert_eq!(client.scan(rest).await.unwrap().count, 5);
        let saved = database.snapshot_at(snapshot.position().clone());
        assert_eq!(saved.get(&name(3)).await.unwrap().unwrap().version, 1);
        assert_eq!(saved.get(&name(9)).await.unwrap(), None);
    }
}

/// Callers take a new snapshot after `Compacted`, but give up on an invalid request.
#[tokio::test(start_paused = true)]
async fn pinning_a_position_from_before_a_resize_fails_as_compacted() {
    for (before, after) in [(4, 2), (2, 4), (1, 3), (3, 1)] {
        let cluster = cluster_of(before);
        let client = Arc::new(cluster.client(&[1, 2, 3]));
        let database = Database::new(client.clone());
        let position = database.snapshot().await.unwrap().position().clone();
        cluster.resize(after);
        let error = database.pinned_snapshot_at(client, position).await.err();
        let is_compacted = matches!(error, Some(TransactionError::Compacted { .. }));
        assert!(is_compacted, "{before} to {after} shards: {error:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_missed_a_resize_pins_the_new_shards() {
    for (before, after) in [(1, 3), (4, 2), (3, 1)] {
        let cluster = cluster_of(before);
        let client = Arc::new(cluster.client(&[1, 2, 3]));
        put(&client, 0..1).await;
        cluster.resize(after);
        let snapshot = Database::new(client.clone()).pinned_snapshot(client).await.unwrap();
        assert!(snapshot.is_pinned() && snapshot.get(&name(0)).await.unwrap().is_some());
    }
}

/// A client that has not heard of the change is told a revision that only the new shards have.
#[tokio::test(start_paused = true)]
async fn a_later_revision_than_the_known_shards_have_is_found() {
    let cluster = cluster_of(1);
    let (client, other) = (cluster.client(&[1]), cluster.client(&[2]));
    put(&client, 0..1).await;
    cluster.resize(3);
    let written = other.set(name(1), value("v")).await.unwrap().revision;
    let consistency = Consistency::AtRevision(written);
    let request = ReadRequest { keys: vec![name(1)], consistency };
    assert!(client.read(request).await.unwrap().values[0].is_some());
}

#[tokio::test(start_paused = true)]
async fn a_transaction_in_the_middle_of_the_change_runs_again() {
    let cluster = cluster_of(1);
    let client = cluster.client(&[1, 2, 3]);
    put(&client, 0..1).await;
    let database = Database::new(Arc::new(client));
    let runs = AtomicU32::new(0);
    for (round, shards) in [2, 3, 1].into_iter().enumerate() {
        let round = u32::try_from(round).unwrap();
        let committed = database
            .run_committed(async |tx| {
                tx.get(&name(0)).await?;
                if runs.fetch_add(1, Ordering::Relaxed) == 2 * round {
                    cluster.resize(shards);
                }
                tx.get(&name(0)).await?;
                tx.set(name(0), value("v"))?;
                Ok::<_, TransactionError>(())
            })
            .await
            .unwrap();
        assert_eq!(committed.attempts, 2);
        assert_eq!(cluster.script.lock().puts[&name(0)], u64::from(round) + 2);
    }
}

/// The change comes when the first of several shards is prepared, and the others refuse.
#[tokio::test(start_paused = true)]
async fn a_transaction_over_several_shards_runs_again_in_the_new_ones() {
    let cluster = cluster_of(3);
    let client = cluster.client(&[1, 2, 3]);
    let database = Database::new(Arc::new(client.clone()));
    for (round, shards) in [4, 1, 2].into_iter().enumerate() {
        let round = round as u64 * 2;
        cluster.script.lock().resize_after_next = Some(shards);
        let run = database.run_committed(async |tx| {
            for number in 0..8 {
                tx.get(&name(number)).await?;
                tx.set(name(number), value("v"))?;
            }
            Ok::<_, TransactionError>(())
        });
        assert_eq!(run.await.unwrap().attempts, 2);
        // A transaction in one shard has no other to be refused by.
        if shards == 1 {
            cluster.resize(3);
        }
        cluster.script.lock().resize_after_next = Some(shards + 1);
        let puts = (0..8).map(|number| Operation::put(name(number), value("v")));
        client.write(WriteCommand::Batch { operations: puts.collect() }).await.unwrap();
        runtime::sleep(Duration::from_secs(10)).await;
        let script = cluster.script.lock();
        assert!(script.prepared.is_empty(), "locks are left behind");
        assert!((0..8).all(|number| script.puts[&name(number)] == round + 2), "{:?}", script.puts);
    }
}

#[tokio::test(start_paused = true)]
async fn the_handle_of_a_shard_says_that_its_keys_have_moved() {
    let cluster = cluster_of(2);
    let client = cluster.client(&[1, 2, 3]);
    let shard = client.shard_for_key(&name(0)).await.unwrap();
    let mut stream = shard.watch(WatchRequest::new(KeyRange::single(&name(0)))).await.unwrap();
    put(&client, 0..1).await;
    cluster.resize(3);
    put(&client, 0..1).await;
    assert!(matches!(shard.get(name(0)).await, Err(ReadError::Moved(_))));
    assert_eq!(told(&mut stream, 1).await, [name(0)]);
    for _ in 0..2 {
        assert!(matches!(stream.next().await, Err(WatchError::Moved(_))));
    }
    let shard = client.shard_for_key(&name(0)).await.unwrap();
    assert_eq!(shard.get(name(0)).await.unwrap().unwrap().version, 2);
}

/// A jump of the clock can make the cluster forget old shards at once, and with them the sessions
/// that answer retries.
#[tokio::test(start_paused = true)]
async fn a_write_that_a_forgotten_shard_may_have_applied_is_not_sent_on() {
    for earlier in [Applied::No, Applied::Maybe] {
        let cluster = cluster_of(2);
        let client = cluster.client(&[1]);
        put(&client, 0..1).await;
        let gone = WriteError::not_applied(Moved { epoch: 1, shard: Moved::GROUP_FORGOTTEN });
        let first = WriteError { failure: WriteFailure::Timeout("lost".into()), applied: earlier };
        cluster.script.lock().refusals = vec![gone, first];
        let failed = client.set(name(1), value("v")).await.err().map(|error| error.applied);
        assert_eq!(failed, Some(earlier).filter(|it| *it == Applied::Maybe));
        assert_eq!(cluster.script.lock().puts.contains_key(&name(1)), earlier == Applied::No);
    }
}
