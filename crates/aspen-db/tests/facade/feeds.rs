//! Change feeds, and resuming them.

use aspen_db::document::{DocumentType, Placement};
use aspen_db::raw::core::runtime;
use aspen_db::raw::layers::document::CollectionOptions;
use aspen_db::{Aspen, Conflict, FeedPosition, Result, Watch};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, DocumentType)]
struct Order {
    #[document(id)]
    id: String,
    #[document(index)]
    total: usize,
    note: String,
}

fn order(total: usize) -> Order {
    Order { id: total.to_string(), total, note: "x".repeat(total) }
}

/// Returns the values of the next batch that is not a checkpoint.
async fn values<K: 'static, V: 'static>(watch: &mut Watch<K, V>) -> Result<Vec<Option<V>>> {
    loop {
        let batch = runtime::timeout(crate::TIMEOUT, watch.next_batch()).await.unwrap()?;
        if !batch.changes.is_empty() {
            return Ok(batch.changes.into_iter().map(|change| change.into_parts().1).collect());
        }
    }
}

#[tokio::test]
async fn every_placement_delivers_whole_documents_and_ends_with_a_drop() -> Result<()> {
    let db = Aspen::memory_with_shards(2).await?;
    let local = |partitions| Placement::Local { partitions };
    for placement in [local(1), local(4), Placement::Global] {
        db.raw_collection("orders", CollectionOptions::default().placement(placement)).await?;
        let orders = db.collection::<Order>("orders").await?;
        let id = orders.insert(&order(1)).await?;
        let (current, mut watch) = orders.snapshot_and_watch().await?;
        let large = order(1_100_000);
        db.transact(async |tx| {
            tx.collection(&orders).delete(1).await?;
            tx.collection(&orders).put(&large).await
        })
        .await?;
        assert_eq!(current.all().await?, [(id, order(1))]);
        let batch = values(&mut watch).await?;
        assert!(batch.len() == 2 && batch.contains(&None) && batch.contains(&Some(large)));
        db.drop_collection("orders").await?;
        while let Ok(deleted) = values(&mut watch).await {
            assert!(deleted == [None]);
        }
        assert!(orders.watch().await.is_err());
    }
    Ok(())
}

#[tokio::test]
async fn a_position_outlasts_a_restart_and_a_resize() -> Result<()> {
    let dir = tempfile::tempdir().unwrap();
    let db = Aspen::open(dir.path()).await?;
    let orders = db.collection::<Order>("orders").await?;
    let mut watch = orders.watch().await?;
    orders.put(&order(1)).await?;
    orders.put(&order(2)).await?;
    assert_eq!(values(&mut watch).await?, [Some(order(1))]);
    let mut saved: FeedPosition = watch.position().to_string().parse()?;
    db.close().await;

    let db = Aspen::open(dir.path()).await?;
    let orders = db.collection::<Order>("orders").await?;
    crate::resize(&db, 2).await?;
    orders.put(&order(3)).await?;
    orders.put(&order(4)).await?;
    for total in 2..=4 {
        let mut watch = orders.watch_after(&saved).await?;
        assert_eq!(values(&mut watch).await?, [Some(order(total))]);
        saved = watch.position().clone();
    }
    db.close().await;
    Ok(())
}

#[tokio::test]
async fn foreign_and_compacted_positions_are_refused() -> Result<()> {
    let (db, other) = (Aspen::memory().await?, Aspen::memory().await?);
    let saved = db.watch("a").await?.position().clone();
    for key in ["a1", "a2", "a3"] {
        db.put(key, "").await?;
    }
    db.client().compact(db.snapshot().await?.raw().revision()).await?;
    for (db, prefix) in [(&other, "a"), (&db, "b"), (&db, "a")] {
        let resumed = async { values(&mut db.watch_after(prefix, &saved).await?).await };
        assert_eq!(resumed.await.unwrap_err().conflict(), Some(Conflict::HistoryExpired));
    }
    Ok(())
}
