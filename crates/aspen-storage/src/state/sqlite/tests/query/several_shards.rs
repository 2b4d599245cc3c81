//! Tests of queries over several shards: one moment, no needless requests, and clear errors.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aspen_core::{
    KeyRange, Operation, Projection, ReadError, Revision, ScanOrder, SqlError, SqlRequest, runtime,
};

use super::shards::Shards;
use super::{Queried, ask, lines, stale};
use crate::state::StateMachine;
use crate::state::sqlite::tests::support::{compact, entry, key, put};

/// Four shards with the keys 0 to 39.
async fn forty(dir: &std::path::Path) -> Arc<Shards> {
    let shards = Shards::open(dir, 4);
    shards.write((0..40).map(|number| put(number, "1000")).collect()).await;
    shards
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn sums_hold_while_money_moves_between_shards() {
    let dir = tempfile::tempdir().unwrap();
    let shards = forty(dir.path()).await;
    let stop = Arc::new(AtomicBool::new(false));
    let audit = |query: &'static str| {
        let (shards, stop) = (shards.clone(), stop.clone());
        runtime::spawn(async move {
            let mut asked = 0;
            while !stop.load(Ordering::Relaxed) {
                assert_eq!(lines(&shards, query).await, ["40000|40000"]);
                asked += 1;
            }
            asked
        })
    };
    let audits = [
        "SELECT sum(value), (SELECT sum(value) FROM kv) FROM kv",
        "SELECT sum(value), 40000 FROM kv_history WHERE superseded_at IS NULL",
    ]
    .map(audit);
    let mut held = [1_000i64; 40];
    for step in 1..1_000usize {
        let (from, to) = (step * 7 % 40, (step * 11 + 1) % 40);
        held[from] -= 5;
        held[to] += 5;
        let put = |it: usize| put(u32::try_from(it).unwrap(), &held[it].to_string());
        shards.write([from, to].map(put).into()).await;
    }
    stop.store(true, Ordering::Relaxed);
    for audit in audits {
        assert!(audit.await.unwrap() > 0);
    }
}

/// A condition on the key decides which shards and ranges are asked, the columns what of them.
#[tokio::test]
async fn only_what_a_query_needs_is_read() {
    let dir = tempfile::tempdir().unwrap();
    let shards = forty(dir.path()).await;
    let of = |from: u32, to: u32| KeyRange::half_open(key(from).into_bytes(), key(to).into_bytes());
    let one = KeyRange::single(&key(7));
    let (full, keys, count) = (Projection::Full, Projection::KeysOnly, Projection::CountOnly);
    for (query, asked, range, projection) in [
        ("SELECT value FROM kv WHERE key = 'key-00007'", 1, one.clone(), full),
        ("SELECT value FROM kv_raw WHERE key = CAST('key-00007' AS BLOB)", 1, one, full),
        (
            "SELECT value FROM kv WHERE key >= 'key-00010' AND key < 'key-00020'",
            4,
            of(10, 20),
            full,
        ),
        (
            "SELECT max(mod_revision) FROM kv WHERE key GLOB 'key-*'",
            4,
            KeyRange::prefix("key-"),
            keys,
        ),
        ("SELECT count(*) FROM kv", 4, KeyRange::all(), count),
        ("SELECT value FROM kv WHERE shard = 2", 1, KeyRange::all(), full),
        ("SELECT count(*) FROM kv WHERE key = NULL", 0, KeyRange::all(), full),
        ("SELECT 1", 0, KeyRange::all(), full),
    ] {
        ask(&shards, query).await.unwrap();
        let scans = std::mem::take(&mut *shards.inner.scans.lock());
        assert_eq!(scans.len(), asked, "{query}: {scans:?}");
        for (_, scan) in scans {
            assert_eq!((scan.range, scan.projection), (range.clone(), projection), "{query}");
        }
        let fixed = std::mem::take(&mut *shards.inner.snapshots.lock());
        assert_eq!(fixed, vec![range; asked.min(1)], "{query}");
    }
}

#[tokio::test]
async fn the_last_keys_are_found_without_reading_the_others() {
    let dir = tempfile::tempdir().unwrap();
    let shards = Shards::open(dir.path(), 4);
    shards.write((0..2_000).map(|number| put(number, "v")).collect()).await;
    let last = "SELECT key FROM kv ORDER BY key DESC LIMIT 2";
    assert_eq!(lines(&shards, last).await, ["key-01999", "key-01998"]);
    let scans = shards.inner.scans.lock();
    assert!(scans.iter().all(|(_, scan)| scan.order == ScanOrder::Reverse));
    let read: u32 = scans.iter().map(|(_, scan)| scan.limit).sum();
    assert!(read <= 4 * 500, "{read} of 2000 keys asked for");
}

#[tokio::test]
async fn a_small_inner_table_is_read_once() {
    let dir = tempfile::tempdir().unwrap();
    let shards = forty(dir.path()).await;
    let join = "SELECT count(*) FROM kv a JOIN kv b USING (value)";
    assert_eq!(lines(&shards, join).await, ["1600"]);
    let scans = shards.inner.scans.lock().len();
    // Each side counts on four shards, and then reads them; without the cache, once per row.
    assert!(scans <= 4 * 4, "{scans} pages were read");
}

/// The first table needs one shard only, the second all of them.
#[tokio::test]
async fn a_query_that_needs_more_than_it_began_with_begins_again() {
    let dir = tempfile::tempdir().unwrap();
    let shards = forty(dir.path()).await;
    let query = "SELECT value FROM kv WHERE key = 'key-00007' UNION ALL SELECT count(*) FROM kv";
    assert_eq!(lines(&shards, query).await, ["1000", "40"]);
    let fixed = shards.inner.snapshots.lock().clone();
    assert_eq!(fixed, [KeyRange::single(&key(7)), KeyRange::all()]);
}

#[tokio::test]
async fn rows_tell_their_shard() {
    let dir = tempfile::tempdir().unwrap();
    let shards = Shards::open(dir.path(), 2);
    shards.write(vec![put(1, "a"), put(2, "b")]).await;
    shards.write(vec![put(1, "c")]).await;
    shards.write(vec![Operation::Delete { key: key(2) }]).await;
    let reply = ask(&shards, "SELECT * FROM kv").await.unwrap();
    assert_eq!(reply.revision, Revision::OF_SEVERAL_SHARDS);
    let columns = ["key", "value", "version", "create_revision", "mod_revision", "lease"];
    assert_eq!(reply.columns, columns);
    assert_eq!(lines(&shards, "SELECT key, shard FROM kv").await, ["key-00001|1"]);
    for query in [
        "SELECT * FROM kv_state",
        "SELECT * FROM kv_state ORDER BY shard",
        "SELECT * FROM kv_state /* each shard's */ WHERE 'shard' > '' -- shard",
    ] {
        assert_eq!(lines(&shards, query).await, ["2|0|0", "2|0|1"]);
    }
    let counts = "SELECT (SELECT count(*) FROM kv WHERE shard = s.shard) FROM kv_state s";
    assert_eq!(lines(&shards, counts).await, ["0", "1"]);
    assert_eq!(lines(&shards, "SELECT 7 AS shard FROM kv_state").await, ["7", "7"]);
    assert_eq!(
        lines(&shards, "SELECT * FROM kv_history ORDER BY key, revision").await,
        [
            "key-00001|1|a|1|1|-|2|1",
            "key-00001|2|c|2|1|-|-|1",
            "key-00002|1|b|1|1|-|2|0",
            "key-00002|2|-|0|-|-|-|0",
        ]
    );
}

/// A large history comes in many pages, whatever the sizes of its values.
#[tokio::test]
async fn a_history_longer_than_an_answer_is_whole() {
    let dir = tempfile::tempdir().unwrap();
    let shards = Shards::open(dir.path(), 2);
    let long = "x".repeat(400_000);
    for step in 0..30 {
        shards.write(vec![put(1, &long), put(2, &step.to_string())]).await;
    }
    for _ in 0..2 {
        shards.write((100..3_100).map(|number| put(number, "v")).collect()).await;
    }
    let sums = "SELECT count(*), sum(octet_length(value)), count(superseded_at) FROM kv_history";
    let bytes = 30 * 400_000 + 10 + 20 * 2 + 2 * 3_000;
    assert_eq!(lines(&shards, sums).await, [format!("{}|{bytes}|{}", 60 + 6_000, 58 + 3_000)]);
}

/// More shards than are read at a time.
#[tokio::test]
async fn histories_of_many_shards_are_read_in_turn() {
    let dir = tempfile::tempdir().unwrap();
    let shards = Shards::open(dir.path(), 7);
    shards.write((0..70).map(|number| put(number, "v")).collect()).await;
    let query = "SELECT count(*), count(DISTINCT shard) FROM kv_history";
    assert_eq!(lines(&shards, query).await, ["70|7"]);
}

#[tokio::test]
async fn stale_queries_see_what_the_databases_hold() {
    let dir = tempfile::tempdir().unwrap();
    let shards = forty(dir.path()).await;
    assert_eq!(stale(&shards, "SELECT * FROM kv").await.rows.len(), 0);
    for machine in &shards.inner.machines {
        machine.flush().await.unwrap();
    }
    assert_eq!(stale(&shards, "SELECT * FROM kv").await.rows.len(), 40);
    assert_eq!(stale(&shards, "SELECT * FROM kv_history").await.rows.len(), 40);
    assert_eq!(*shards.inner.snapshots.lock(), [], "no majority is asked");
}

#[tokio::test]
async fn errors_name_the_shard() {
    let dir = tempfile::tempdir().unwrap();
    let shards = forty(dir.path()).await;
    *shards.inner.fails.lock() = Some(ReadError::Unavailable("no quorum".to_owned()));
    let error = ask(&shards, "SELECT * FROM kv WHERE key = 'key-00007'").await.unwrap_err();
    assert_eq!(error.to_string(), "shard 3 is unavailable: no quorum");
}

/// What the query reads is compacted each time: it gives up with the reason.
#[tokio::test]
async fn a_query_that_compaction_overtakes_says_so() {
    let dir = tempfile::tempdir().unwrap();
    let shards = forty(dir.path()).await;
    let (requested, horizon) = (Revision::new(1), Revision::new(2));
    let compacted = ReadError::Compacted { requested, horizon };
    *shards.inner.fails.lock() = Some(compacted.clone());
    let error = ask(&shards, "SELECT value FROM kv").await.unwrap_err();
    assert_eq!(error, SqlError::Read(compacted));
    assert_eq!(shards.inner.snapshots.lock().len(), 4);
    *shards.inner.fails.lock() = None;
    let machine = &shards.inner.machines[0];
    machine.apply(vec![entry(100, vec![compact(Revision::new(1))])]).await.unwrap();
    assert_eq!(lines(&shards, "SELECT count(value) FROM kv").await, ["40"]);
}

/// The thread waits for shards that do not answer: it must end with its time, or its caller.
#[tokio::test]
async fn a_query_that_waits_for_shards_ends_in_time() {
    let dir = tempfile::tempdir().unwrap();
    let shards = forty(dir.path()).await;
    let blocked = shards.inner.block().await;
    let asked = SqlRequest { timeout_ms: 50, ..SqlRequest::new("SELECT * FROM kv") };
    assert_eq!(shards.query(asked.clone()).await, Err(SqlError::TimedOut { limit_ms: 50 }));
    for _ in 0..6 {
        let patient = SqlRequest { timeout_ms: 30_000, ..asked.clone() };
        let left = runtime::timeout(std::time::Duration::from_millis(20), shards.query(patient));
        assert!(left.await.is_err());
    }
    drop(blocked);
    assert_eq!(lines(&shards, "SELECT count(value) FROM kv").await, ["40"]);
}
