#![allow(clippy::unwrap_used, clippy::panic)]

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use aspen_core::{
    Applied, Caller, ClientRequest, ClientResponse, Command, ErrorKind, GroupId, InternalCommand,
    Key, Operation, Reply, Rights, ShardId, Transaction, Value, WriteError, runtime,
};
use aspen_layers::document::{CollectionOptions, Collections, DocumentIndex};
use aspen_layers::time_series::{
    Point, PointBatch, Selector, Series, TimeSeriesLayer, TimeSeriesOptions,
};
use aspen_txn::Database;
use serde_json::json;

use super::Node;
use crate::compose::DiskProbe;
use crate::disk::guard::DiskLevel;
use crate::{Config, SecretText};

struct Dial(AtomicU8);

impl DiskProbe for Dial {
    fn used_percent(&self) -> std::io::Result<u8> {
        Ok(self.0.load(Ordering::Relaxed))
    }
}

/// A node on a disk that is half full, and the disk's dial.
async fn start(dir: &Path) -> (Node, Arc<Dial>) {
    let config = Config {
        id: 1,
        dir: dir.join("node"),
        cookie: SecretText::new("secret"),
        bootstrap: true,
        disk_check_ms: 10,
        ..Config::default()
    };
    let dial = Arc::new(Dial(AtomicU8::new(50)));
    (Node::start_with(config.into(), Some(dial.clone())).await.unwrap(), dial)
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_full_disk_stops_puts_and_nothing_else() {
    let dir = tempfile::tempdir().unwrap();
    let (node, dial) = start(dir.path()).await;
    let store = node.store();
    let (key, value) = (Key::try_from("k").unwrap(), Value::try_from("v").unwrap());
    store.set(key.clone(), value.clone()).await.unwrap();

    dial.0.store(96, Ordering::Relaxed);
    wait_for(&node, DiskLevel::Full).await;
    let success = vec![Operation::put(key.clone(), value.clone())];
    let put = Command::Transaction(Transaction { success, ..Transaction::default() });
    let error = propose(&node, put, Rights::Write).await.unwrap_err();
    assert_eq!((error.kind(), error.applied), (ErrorKind::Unavailable, Applied::No), "{error}");
    assert!(error.to_string().contains("96 %"), "{error}");
    assert!(store.get(key.clone()).await.unwrap().is_some());
    store.delete(key.clone()).await.unwrap();

    dial.0.store(50, Ordering::Relaxed);
    wait_for(&node, DiskLevel::Normal).await;
    store.set(key, value).await.unwrap();
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn process_not_even_an_admin_in_the_process_proposes_an_internal_command() {
    let dir = tempfile::tempdir().unwrap();
    let (node, _) = start(dir.path()).await;
    let dispute = InternalCommand::Dispute { is_open: true }.into();
    let error = propose(&node, dispute, Rights::Admin).await.unwrap_err();
    assert_eq!((error.kind(), error.applied), (ErrorKind::Invalid, Applied::No), "{error}");
    assert!(error.to_string().contains("only a node proposes"), "{error}");
    node.shutdown().await;
}

/// Two collections of documents and two of time series, `kept` and `dropped`.
async fn fill(database: &Database) {
    let (documents, layer) = (Collections::default(), TimeSeriesLayer::new(database));
    for name in ["kept", "dropped"] {
        let options = CollectionOptions::default().index(DocumentIndex::new("by-n").field("n"));
        let collection = documents.create(database, [name], options).await.unwrap();
        for n in 0..10 {
            let item = json!({"n": n});
            database.run(async |tx| collection.add(&tx, &item).await).await.unwrap();
        }
        let options = TimeSeriesOptions { retention_ns: Some(1), ..TimeSeriesOptions::default() };
        let points = layer.create(name, options).await.unwrap();
        let mut batch = PointBatch::new();
        // The points lie in the future, so that the write itself does not expire them.
        for host in ["a", "b"] {
            let series = Series::new("load", [("host", host)]).unwrap();
            batch.push(&series, Point { at_ns: i64::MAX / 4, value: 1.0 }).unwrap();
        }
        points.ingest(batch).await.unwrap();
    }
}

/// Removals that first write what they remove must not be refused as other writes are.
#[tokio::test(flavor = "multi_thread")]
async fn process_everything_can_be_removed_from_a_full_disk() {
    let dir = tempfile::tempdir().unwrap();
    let (node, dial) = start(dir.path()).await;
    let database = Database::new(node.store());
    fill(&database).await;
    dial.0.store(96, Ordering::Relaxed);
    wait_for(&node, DiskLevel::Full).await;

    let (documents, layer) = (Collections::default(), TimeSeriesLayer::new(&database));
    let points = layer.open("kept").await.unwrap();
    assert_eq!(points.expire(i64::MAX / 2).await.unwrap().series, 2);
    assert_eq!(points.drop_series(&Selector::metric("load")).await.unwrap(), 2);
    layer.remove("dropped").await.unwrap();
    let collection = documents.open(&database, ["kept"]).await.unwrap();
    collection.drop_index("by-n").await.unwrap();
    documents.drop(&database, ["dropped"]).await.unwrap();
    node.shutdown().await;
}

/// A write without the retries that a client makes.
async fn propose(node: &Node, command: Command, rights: Rights) -> Result<Reply, WriteError> {
    let group = GroupId::shard(ShardId::new(0));
    let request = ClientRequest::Propose { group, session: None, command };
    let endpoint = node.composed.core().endpoint;
    let caller = Caller { endpoint, rights, expires_ms: None };
    let answers = node.composed.requests().handle(caller, vec![request]).await;
    match answers.into_iter().next() {
        Some(ClientResponse::Propose(result)) => result,
        other => panic!("{other:?}"),
    }
}

async fn wait_for(node: &Node, level: DiskLevel) {
    let seen = async {
        while node.composed.parts().guard.level() != level {
            runtime::sleep(Duration::from_millis(5)).await;
        }
    };
    runtime::timeout(Duration::from_secs(60), seen).await.unwrap();
}
