//! Tests of the public API. One suite runs on every kind of database.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test stops where it fails")]

mod access;
mod blocking;
mod bulk;
mod cluster;
mod counters;
mod deletion;
mod documents;
mod embedded;
mod expiry;
mod feeds;
mod jobs;
mod keys;
mod kinds;
mod layers;
mod requests;
mod scopes;
mod sharing;
mod snapshots;
mod sql;
mod tables;

use std::time::Duration;

use aspen_db::raw::core::{ControlRequest, ControlResponse, ResizePhase, ResizeRequest, runtime};
use aspen_db::testing::TestCluster;
use aspen_db::{Aspen, Result};

/// Reached only when something is broken.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Runs each case in a task of its own, which also shows that its futures are `Send`.
async fn suite(db: Aspen) {
    macro_rules! run {
        ($($case:path),*) => {$(
            let done = runtime::timeout(TIMEOUT, runtime::spawn($case(db.clone()))).await;
            let done: Result<()> = done.expect(stringify!($case)).unwrap();
            done.expect(stringify!($case));
        )*};
    }
    run!(keys::writes, keys::limits, keys::ranges, keys::transactions, keys::watches, keys::sql);
    run!(tables::order, tables::isolation, tables::type_errors, tables::counters, tables::cache);
    run!(layers::locks, layers::elections, layers::queues, layers::documents, layers::new_indexes);
    run!(layers::unreadable_documents, layers::time_series, keys::backup);
    run!(counters::in_tables, counters::in_keys, tables::prefixes, documents::batches_and_pages);
    run!(jobs::commit_with_their_orders, jobs::are_cancelled, jobs::are_removed);
    run!(bulk::beside_a_writer, feeds::copy_beside_changes);
    run!(snapshots::ignore_later_writes, snapshots::beside_writers);
    db.close().await;
}

async fn resize(db: &Aspen, shards: u16) -> Result<()> {
    let control = async |request| db.client().control(ControlRequest::Resize(request)).await;
    control(ResizeRequest::Start { shards, mb_per_s: None }).await?;
    let moved = async {
        while !matches!(control(ResizeRequest::Status).await?,
            ControlResponse::Resize(Some(status)) if status.phase == ResizePhase::Done)
        {
            runtime::sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    };
    runtime::timeout(TIMEOUT, moved).await.unwrap()
}

async fn embedded(shards: u16) {
    let dir = tempfile::tempdir().unwrap();
    suite(Aspen::builder(dir.path()).shards(shards).open().await.unwrap()).await;
}

async fn remote(nodes: u64, shards: u16) {
    let cluster = TestCluster::start_with_shards(nodes, shards).await.unwrap();
    suite(cluster.connect().await.unwrap()).await;
    cluster.shutdown().await;
}

#[tokio::test]
async fn suite_in_memory_with_one_shard() {
    suite(Aspen::memory().await.unwrap()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn suite_in_memory_with_four_shards() {
    suite(Aspen::memory_with_shards(4).await.unwrap()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn suite_embedded_with_one_shard() {
    embedded(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn suite_embedded_with_four_shards() {
    embedded(4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn suite_remote_with_one_shard() {
    remote(1, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn suite_remote_with_four_shards() {
    remote(3, 4).await;
}
