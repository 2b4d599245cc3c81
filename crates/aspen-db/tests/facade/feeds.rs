//! Change feeds, and resuming them.

use std::collections::BTreeMap;

use aspen_db::document::{DocumentId, DocumentType, Placement, Query};
use aspen_db::raw::core::runtime;
use aspen_db::raw::layers::document::CollectionOptions;
use aspen_db::{Aspen, Conflict, FeedOptions, FeedPosition, Result, Watch};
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

async fn next<K: 'static, V: 'static>(watch: &mut Watch<K, V>) -> Result<Option<V>> {
    Ok(runtime::timeout(crate::TIMEOUT, watch.try_next()).await.unwrap()?.unwrap().into_parts().1)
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
    assert_eq!(next(&mut watch).await?, Some(order(1)));
    let mut saved: FeedPosition = watch.position().to_string().parse()?;
    db.close().await;

    let db = Aspen::open(dir.path()).await?;
    let orders = db.collection::<Order>("orders").await?;
    crate::resize(&db, 2).await?;
    orders.put(&order(3)).await?;
    orders.put(&order(4)).await?;
    for total in 2..=4 {
        let mut watch = orders.watch_after(&saved).await?;
        assert_eq!(watch.lag().await?, 5 - total as u64);
        assert_eq!(next(&mut watch).await?, Some(order(total)));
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

#[tokio::test]
async fn a_batch_holds_the_whole_transactions_that_are_waiting() -> Result<()> {
    let db = Aspen::memory().await?;
    let start = db.watch("k").await?.position().clone();
    for round in 0..200 {
        db.transact(async |tx| (0..3).try_for_each(|key| tx.put(format!("k{round}/{key}"), "")))
            .await?;
    }
    let (mut watch, mut sizes) = (db.watch_after("k", &start).await?, Vec::new());
    assert_eq!(watch.lag().await?, 600);
    while sizes.iter().sum::<usize>() < 600 {
        sizes.push(values(&mut watch).await?.len());
    }
    assert!(
        sizes.iter().all(|size| size % 3 == 0 && *size <= 256) && sizes.len() < 10,
        "{sizes:?}"
    );
    assert_eq!(watch.lag().await?, 0);
    Ok(())
}

#[tokio::test]
async fn an_undecodable_change_costs_no_other_one() -> Result<()> {
    let db = Aspen::memory().await?;
    let any = db.table::<u8, serde_json::Value>("t");
    let mut watch = db.table::<u8, u8>("t").watch().await?;
    any.put(&0, &0.into()).await?;
    db.transact(async |tx| {
        let values = [1.into(), "two".into(), 3.into()];
        (1..).zip(values).try_for_each(|(key, value)| tx.table(&any).put(key, &value))
    })
    .await?;
    assert_eq!(values(&mut watch).await?, [Some(0)]);
    assert!(values(&mut watch).await.unwrap_err().to_string().contains("two"));
    assert_eq!(values(&mut watch).await?, [Some(1), Some(3)]);
    Ok(())
}

/// Applies a batch, whose previous documents must be the view's.
async fn apply(
    view: &mut BTreeMap<String, Order>,
    watch: &mut Watch<DocumentId, Order>,
) -> Result<()> {
    for change in runtime::timeout(crate::TIMEOUT, watch.next_batch()).await.unwrap()?.changes {
        let replaced = match change.value() {
            Some(new) => view.insert(change.key().to_string(), new.clone()),
            None => view.remove(change.key().as_str()),
        };
        assert!(replaced.as_ref() == change.previous(), "document {}", change.key());
    }
    Ok(())
}

pub(crate) async fn copy_beside_changes(db: Aspen) -> Result<()> {
    for (name, placement) in [("a", Placement::Global), ("b", Placement::Local { partitions: 3 })] {
        let orders =
            db.collection_with_placement::<Order>(&format!("copied-{name}"), placement).await?;
        orders.insert_many(&Vec::from_iter((0..600).map(order))).await?;
        let large = |total| Order { id: "large".into(), ..order(total) };
        orders.put(&large(1_100_000)).await?;
        let (mut view, mut saved, mut round) = (BTreeMap::new(), None::<FeedPosition>, 0);
        // Each batch is read by a new watch, after changes on both sides of the copy's end.
        while saved.as_ref().is_none_or(FeedPosition::is_copying) {
            let options = FeedOptions::new().after(saved.as_ref()).initial(true).previous(true);
            let mut watch = orders.watch_with(&options).await?;
            apply(&mut view, &mut watch).await?;
            saved = Some(watch.position().to_string().parse()?);
            round += 1;
            orders.delete(100 + round).await?;
            orders.update(590 - round, |order| order.total += 1).await?;
            orders.put(&order(1_000 + round)).await?;
        }
        orders.put(&large(1_200_000)).await?;
        let options = FeedOptions::new().after(saved.as_ref()).previous(true);
        let mut watch = orders.watch_with(&options).await?;
        while watch.lag().await? > 0 {
            apply(&mut view, &mut watch).await?;
        }
        let all = orders.find(Query::all().ascending("@id")).all().await?;
        assert!(round > 2 && view.into_values().eq(all));
    }
    Ok(())
}

#[tokio::test]
async fn a_copy_outlasts_the_history_of_its_start() -> Result<()> {
    let db = Aspen::memory().await?;
    let orders = db.collection::<Order>("orders").await?;
    orders.insert_many(&Vec::from_iter((0..700).map(order))).await?;
    let options = FeedOptions::new().initial(true).previous(true);
    let (mut view, mut watch) = (BTreeMap::new(), orders.watch_with(&options).await?);
    apply(&mut view, &mut watch).await?;
    db.put("other", "").await?;
    db.client().compact(db.snapshot().await?.raw().revision()).await?;
    for id in [0, 699] {
        orders.update(id, |order| order.total += 1).await?;
    }
    while watch.position().is_copying() || watch.lag().await? > 0 {
        apply(&mut view, &mut watch).await?;
    }
    assert!(view.into_values().eq(orders.find(Query::all().ascending("@id")).all().await?));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn a_copy_starts_between_transactions_of_several_shards() -> Result<()> {
    let db = Aspen::memory_with_shards(4).await?;
    let write = async |db: Aspen, writer: u8| {
        for round in 0..u64::MAX {
            let keys = (1..9).map(|key| [b'k', writer, key]);
            db.transact(async |tx| keys.clone().try_for_each(|key| tx.put(key, round.to_string())))
                .await
                .unwrap();
        }
    };
    let writers = [1, 2, 3].map(|writer| runtime::spawn(write(db.clone(), writer)));
    for _ in 0..300 {
        let mut watch = db.watch_with("k", &FeedOptions::new().initial(true)).await?;
        for keys in watch.next_batch().await?.changes.chunks(8) {
            assert!(keys.len() == 8 && keys.iter().all(|key| key.value() == keys[0].value()));
        }
    }
    assert!(writers.iter().all(|writer| !writer.is_finished()));
    Ok(())
}
