//! Data directories of released versions, which must open with all their data.
//!
//! An archive in `released` is the directory of a node of that release, with something of every
//! kind in it: 3,000 users, a counter, a key with a TTL, 60 documents with two indexes, and 600
//! points in two series. Formats (`docs/format.md`): directory 1 and log 1; state 4 for 5435214;
//! state 5 and the first backup formats for a200506; directory 3, state 6 and backup file 2 for
//! da86474; backup file 3, changes file 2 and collections' field lists for 92c0b773; expiry times,
//! the TTL clock, scheduled messages, idempotency records and backup branches for 68f65a33, which
//! are tested in `released_0_1_4`; state 7 and incarnations for 149acfec. Archives with an etcd
//! keyspace are tested in `etcd::released`. A new format gets its own archive, and the earlier ones
//! stay.

mod incarnations;
mod killed_clusters;
mod sorted_runs;

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use aspen_backup::{
    BackupReader, PastMoment, PastState, StoreShards, inspect, restore, restore_past,
};
use aspen_core::{
    ControlRequest, ControlResponse, Key, KeyRange, KeyValue, KeyValueStore, Projection,
    ResizePhase, ResizeRequest, ScanRequest, Value,
};
use aspen_layers::document::{Collections, filter};
use aspen_layers::time_series::{Query, Selector, TimeSeriesLayer};
use aspen_node::{Node, NodeBuilder};
use aspen_txn::Database;
use futures_util::TryStreamExt;

use crate::isolation::{SmallDisk, isolated};

/// The cookie of the archived nodes.
pub(crate) const COOKIE: &str = "released-data-cookie-0123456789abcdef";

const HOUR_NS: i64 = 3_600_000_000_000;

/// The node was killed, so the log holds entries that the durable state lacks.
#[tokio::test(flavor = "multi_thread")]
async fn a_killed_node_of_5435214_opens_whole() {
    opens_whole("5435214-one-shard.tar.gz", [(2, 11, 6), (14, 15, 2)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn four_shards_of_5435214_open_whole() {
    opens_whole("5435214-four-shards.tar.gz", [(1, 11, 6), (9, 10, 2)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_node_of_a200506_opens_whole() {
    opens_whole("a200506-one-shard.tar.gz", [(1, 11, 6), (14, 15, 2)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn four_shards_of_a200506_open_whole() {
    opens_whole("a200506-four-shards.tar.gz", [(2, 11, 6), (9, 10, 2)]).await;
}

/// One shard was resized to three, and its group is still there.
#[tokio::test(flavor = "multi_thread")]
async fn a_resized_node_of_a200506_opens_whole() {
    opens_whole("a200506-resized.tar.gz", [(1, 11, 6), (14, 15, 2)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn four_shards_of_da86474_open_whole() {
    opens_whole("da86474-four-shards.tar.gz", [(2, 11, 6), (9, 10, 2)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_node_of_92c0b773_opens_whole() {
    opens_whole("92c0b773-one-shard.tar.xz", [(1, 11, 6), (14, 15, 2)]).await;
}

#[test]
fn a_disk_without_room_for_the_rewrite_stays_as_it_is() {
    isolated("released::a_disk_without_room_for_the_rewrite_stays_as_it_is", async {
        let dir = tempfile::tempdir().unwrap();
        let _disk = SmallDisk::mount(dir.path(), 256);
        unpack("5435214-one-shard.tar.gz", dir.path());
        let (path, filler) = (dir.path().join("node"), dir.path().join("filler"));
        let identity = || std::fs::read(path.join("identity.json")).unwrap();
        let (before, mut file) = (identity(), std::fs::File::create(&filler).unwrap());
        let full = std::io::copy(&mut std::io::repeat(1), &mut file).unwrap_err();
        assert_eq!(full.kind(), std::io::ErrorKind::StorageFull);
        file.set_len(file.metadata().unwrap().len() - 50_000).unwrap();
        let refused = NodeBuilder::new(1, &path).cookie(COOKIE).start().await.err().unwrap();
        assert!(refused.to_string().contains("must be rewritten"), "{refused}");
        assert_eq!(identity(), before);
        file.set_len(0).unwrap();
        let node = start(&path).await;
        is_whole(node.store(), [(2, 11, 6), (14, 15, 2)], 3_000).await;
        node.shutdown().await;
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_of_a200506_are_restored_whole() {
    let dir = tempfile::tempdir().unwrap();
    unpack("a200506-backups.tar.gz", dir.path());
    let continuous = dir.path().join("continuous");
    assert_eq!(inspect(&continuous).unwrap().problems, [""; 0]);
    for is_continuous in [false, true] {
        let builder = NodeBuilder::new(1, dir.path().join(is_continuous.to_string()));
        let node = builder.cookie(COOKIE).bootstrap().start().await.unwrap();
        node.wait_until_serving(Duration::from_secs(60)).await.unwrap();
        let store = StoreShards::new(node.client().sharded().await.unwrap());
        let (options, progress) = Default::default();
        if is_continuous {
            let state = PastState::find(&continuous, &PastMoment::Latest).unwrap();
            restore_past(&store, &state, &options, &progress).await.unwrap();
        } else {
            let file = std::fs::File::open(dir.path().join("file")).unwrap();
            restore(&store, BackupReader::open(file).unwrap(), &options, &progress).await.unwrap();
        }
        is_whole(node.store(), [(1, 11, 6), (14, 15, 2)], 3_000).await;
        let later = node.store().get(Key::try_from("after-base").unwrap()).await.unwrap();
        assert_eq!(later.is_some(), is_continuous);
        node.shutdown().await;
    }
}

/// The number of shards changes, and nothing else that anybody can see.
#[tokio::test(flavor = "multi_thread")]
async fn one_shard_of_5435214_grows_to_four() {
    let dir = tempfile::tempdir().unwrap();
    unpack("5435214-one-shard.tar.gz", dir.path());
    let path = dir.path().join("node");
    let node = start(&path).await;
    resize(&node, 4).await;
    is_whole(node.store(), [(2, 11, 6), (14, 15, 2)], 3_000).await;
    node.shutdown().await;
    let node = start(&path).await;
    is_whole(node.store(), [(2, 11, 6), (14, 15, 2)], 3_000).await;
    assert_eq!(node.status().await.unwrap().shards.unwrap().shards.len(), 4);
    node.shutdown().await;
}

pub(crate) async fn resize(node: &Node, shards: u16) {
    let ask = async |request| match node.client().control(ControlRequest::Resize(request)).await {
        Ok(ControlResponse::Resize(Some(status))) => status,
        other => panic!("{other:?}"),
    };
    ask(ResizeRequest::Start { shards, mb_per_s: None }).await;
    let done = async {
        while ask(ResizeRequest::Status).await.phase != ResizePhase::Done {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), done).await.unwrap();
}

/// Opens an archive twice, with a write in between. The counts are creation, last change and
/// version of the first user and of the counter.
async fn opens_whole(archive: &str, [user, counter]: [(u64, u64, u64); 2]) {
    let dir = tempfile::tempdir().unwrap();
    unpack(archive, dir.path());
    for round in 0..2 {
        let node = start(&dir.path().join("node")).await;
        is_whole(node.store(), [user, counter], 3_000 + round).await;
        let store = node.store();
        store.set(Key::try_from("user/new").unwrap(), Value::default()).await.unwrap();
        node.shutdown().await;
    }
}

/// Checks the data that every archive has. `count` is the number of users.
pub(crate) async fn is_whole(
    store: Arc<dyn KeyValueStore>,
    [user, counter]: [(u64, u64, u64); 2],
    count: u64,
) {
    assert_eq!(meta(&store, "user/00001", "change 5").await, user);
    assert_eq!(meta(&store, "counter", "42").await, counter);
    assert_eq!(meta(&store, "session/long", "lives").await.2, 1);
    let mut users = ScanRequest::new(KeyRange::prefix("user/"));
    users.projection = Projection::CountOnly;
    assert_eq!(store.scan(users).await.unwrap().count, count);
    documents_are_whole(&Database::new(store.clone())).await;
    points_are_whole(&Database::new(store.clone())).await;
}

pub(crate) fn unpack(archive: &str, into: &Path) {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/process/released");
    let mut tar = Command::new("tar");
    // Archives share ports, and tests run in parallel.
    tar.arg("--exclude=node/listen");
    let status = tar.arg("-xf").arg(released.join(archive)).arg("-C").arg(into).status();
    assert!(status.unwrap().success());
}

async fn start(dir: &Path) -> Node {
    let node = NodeBuilder::new(1, dir).cookie(COOKIE).start().await.unwrap();
    node.wait_until_serving(Duration::from_secs(60)).await.unwrap();
    node
}

/// A key's create revision, mod revision and version, after a check of its value.
async fn meta(store: &Arc<dyn KeyValueStore>, key: &str, value: &str) -> (u64, u64, u64) {
    let found: KeyValue = store.get(Key::try_from(key).unwrap()).await.unwrap().unwrap();
    assert_eq!(found.value, Value::try_from(value).unwrap(), "{key}");
    (found.create_revision.get(), found.mod_revision.get(), found.version)
}

async fn documents_are_whole(database: &Database) {
    let items = Collections::default().open(database, ["shop", "items"]).await.unwrap();
    for (index, entries) in [("by-price", 60), ("by-tag", 120)] {
        let report = items.check_index(index).await.unwrap();
        assert_eq!((report.records, report.entries, report.differences), (60, entries, 0));
    }
    let snapshot = items.snapshot().await.unwrap();
    let found = items.find(&snapshot, filter("price > 90").unwrap()).await.unwrap();
    let found: Vec<_> = found.try_collect().await.unwrap();
    let mut names: Vec<_> =
        found.iter().map(|item| item.value().unwrap()["name"].clone()).collect();
    names.sort_by_key(ToString::to_string);
    assert_eq!(names, ["item 19", "item 27", "item 30", "item 38", "item 49", "item 60", "item 8"]);
}

async fn points_are_whole(database: &Database) {
    let metrics = TimeSeriesLayer::new(database).open("metrics").await.unwrap();
    let start_ns = 1_699_999_200_000_000_000;
    let load = Query::new(Selector::metric("load"), start_ns, start_ns + 2 * HOUR_NS);
    let groups = metrics.query(&load.windows(HOUR_NS)).await.unwrap();
    let averages: Vec<_> = groups[0].windows.iter().map(|window| window.values[0]).collect();
    assert_eq!(averages, [Some(7.017857142857143), Some(7.6875)]);
}
