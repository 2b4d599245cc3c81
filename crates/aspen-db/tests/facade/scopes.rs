//! What a transaction's closure and a namespace's handle can reach.

use std::time::{Duration, UNIX_EPOCH};

use aspen_db::document::{DocumentType, Query};
use aspen_db::raw::layers::time_series::TimeSeriesLayer;
use aspen_db::time_series::Series;
use aspen_db::{Aspen, Error, Result};
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize, DocumentType)]
struct Note {
    #[document(id)]
    id: u8,
}

#[derive(Debug, Serialize, Deserialize, DocumentType)]
struct Tagged {
    #[document(id)]
    id: u8,
    #[document(index)]
    tag: String,
}

fn assert_refused<T: std::fmt::Debug>(result: Result<T>, cause: &str) {
    let message = result.unwrap_err().to_string();
    assert!(message.contains(cause), "{message}");
}

#[tokio::test]
async fn a_closure_reaches_its_database_only_through_its_transaction() -> Result<()> {
    let (db, other) = (Aspen::memory().await?, Aspen::memory().await?);
    let (stock, snapshot) = (db.namespace("a/")?.table::<u8, u8>("stock"), db.snapshot().await?);
    let aborted = db.transact(async |tx| {
        let cause = "not part of the running transaction";
        assert_refused(stock.get(1).await, cause);
        assert_refused(stock.put(1, &1).await, cause);
        assert_refused(db.prefix("").all().await, cause);
        assert_refused(db.queue("jobs")?.send("job").await, cause);
        assert_refused(db.coordinator().counter("n")?.add(1).await.map_err(Error::from), cause);
        assert_refused(db.coordinator().lock("l")?.lock().await.map_err(Error::from), cause);
        assert_refused(db.transact(async |_| Ok(())).await, cause);
        assert_refused(other.transact(async |_| db.get("k").await).await, cause);
        assert_eq!(snapshot.get("k").await?, None);
        other.put("k", "v").await?;
        tx.outside(db.put("kept", "")).await?;
        tx.put("lost", "")?;
        Err::<(), _>(Error::custom("aborted"))
    });
    assert_refused(aborted.await, "aborted");
    assert_eq!(db.prefix("").all().await?, [("kept".into(), "".into())]);
    Ok(())
}

#[tokio::test]
async fn a_namespace_reaches_no_key_outside() -> Result<()> {
    let db = Aspen::memory_with_shards(2).await?;
    let (ann, bob) = (db.namespace("ann/")?, db.namespace("bob/")?);
    ann.put("ann/k", "").await?;
    bob.put("bob/k", "").await?;
    let (cards, snapshot) = (ann.table::<u8, u8>("cards"), bob.snapshot().await?);
    let cause = "outside the namespace \"bob/\"";
    assert_refused(bob.get("ann/k").await, cause);
    assert_refused(bob.get_many(["bob/k", "ann/k"]).await, cause);
    assert_refused(bob.put("k", "").await, cause);
    assert_refused(bob.add("n", 1).await, cause);
    assert_refused(bob.delete_prefix("ann/").await, cause);
    assert_refused(bob.prefix("ann/").all().await, cause);
    assert_refused(bob.watch("ann/").await, cause);
    assert_refused(snapshot.get("ann/k").await, cause);
    assert_refused(bob.transact(async |tx| tx.table(&cards).put(1, &1)).await, cause);
    let notes = ann.collection::<Note>("notes").await?;
    assert_refused(bob.snapshot().await?.collection(&notes).get(1).await, cause);
    assert_refused(bob.snapshot().await?.collection(&notes).count(Query::all()).await, cause);
    assert_refused(bob.ticket(aspen_db::Rights::Read).await, "whole database");
    assert_refused(bob.backup("unwritten").await, "whole database");
    for view in ["kv", "kv_history"] {
        assert_eq!(bob.sql(format!("SELECT key FROM {view}")).await?.rows(), [["bob/k".into()]]);
    }
    assert_eq!(bob.sql("SELECT count(*) FROM kv").await?.rows(), [[1.into()]]);
    let own = [("bob/k".into(), "".into())];
    assert_eq!(bob.prefix("").all().await?, own);
    assert_eq!(snapshot.prefix("").all().await?, own);
    assert_eq!(bob.transact(async |tx| tx.prefix("").all().await).await?, own);
    Ok(())
}

#[tokio::test]
async fn a_layer_on_the_database_of_a_namespace_stays_in_it() -> Result<()> {
    let db = Aspen::memory().await?;
    let tenant = db.namespace("tenant/")?;
    db.time_series("meters").await?;
    tenant.time_series("meters").await?;
    TimeSeriesLayer::new(tenant.database()).remove("meters").await?;
    TimeSeriesLayer::new(db.database()).open("meters").await?;
    let removed = TimeSeriesLayer::new(tenant.database()).open("meters").await;
    assert_refused(removed.map_err(Error::from), "meters");
    Ok(())
}

#[tokio::test]
async fn old_handles_fail_once_their_namespace_is_cleared() -> Result<()> {
    for shards in [1, 4] {
        let tenant = Aspen::memory_with_shards(shards).await?.namespace("tenant/")?;
        let (meters, power) =
            (tenant.time_series("meters").await?, Series::new("w", [("a", "1")])?);
        let notes = tenant.collection::<Note>("notes").await?;
        let note = Note { id: 1 };
        meters.record(&power, UNIX_EPOCH, 1.0).await?;
        notes.put(&note).await?;
        tenant.delete_prefix("tenant/").await?;

        let (cause, times) =
            ("\"meters\" does not exist", UNIX_EPOCH..UNIX_EPOCH + Duration::from_secs(1));
        assert_refused(meters.record(&power, UNIX_EPOCH, 2.0).await, cause);
        let record = tenant
            .transact(async |tx| tx.time_series(&meters).record(&power, UNIX_EPOCH, 2.0).await);
        assert_refused(record.await, cause);
        assert_refused(meters.points(&power, times).await, cause);
        assert_refused(notes.put(&note).await, "no collection notes");
        assert_refused(notes.get(1).await, "no collection notes");
        assert_refused(notes.count(Query::all()).await, "no collection notes");
        assert_eq!(tenant.prefix("").all().await?, []);
    }
    Ok(())
}

#[tokio::test]
async fn plain_writes_leave_the_keys_of_layers_alone() -> Result<()> {
    let db = Aspen::memory().await?;
    db.queue("jobs")?.send("job").await?;
    db.time_series("meters")
        .await?
        .record(&Series::new("w", [("a", "1")])?, UNIX_EPOCH, 1.0)
        .await?;
    for (name, placement) in [("a", "local"), ("b", "local:3"), ("c", "global")] {
        for db in [db.clone(), db.namespace("app/")?, db.namespace("one\0")?] {
            let tagged = db.collection_with_placement(name, placement.parse().unwrap()).await?;
            tagged.insert(&Tagged { id: 1, tag: "red".to_owned() }).await?;
        }
    }
    let before = db.prefix("").all().await?;
    for (key, _) in &before {
        assert_refused(db.put(key, "").await, "belongs to");
        assert_refused(db.delete(key).await, "belongs to");
        assert_refused(db.transact(async |tx| tx.delete(key.clone())).await, "belongs to");
    }
    assert_eq!(db.prefix("").all().await?, before);
    // It has the form of a document's key, but there is no such collection.
    db.put(aspen_db::tuple::pack(&(7, 1, "id"))?, "").await?;
    db.put(aspen_db::tuple::pack(&(7, 0, "documents"))?, "").await?;
    db.put(aspen_db::tuple::pack(&("users", 0, "documents"))?, "").await?;
    db.put([&b"timeseries/"[..], &1_u64.to_be_bytes()].concat(), "").await
}

#[tokio::test]
async fn no_handle_from_before_a_clear_reaches_a_new_collection() -> Result<()> {
    let (tenant, mut old) = (Aspen::memory().await?.namespace("tenant/")?, Vec::new());
    for number in 0..32 {
        old.push(tenant.collection::<Note>(&format!("old-{number}")).await?);
    }
    let sequence = tenant.coordinator().sequence("ids", 1)?;
    assert_eq!(sequence.next().await?, 0);
    tenant.delete_prefix("tenant/").await?;
    for number in 0..32 {
        tenant.collection(&format!("new-{number}")).await?.insert(&Note { id: 1 }).await?;
    }
    for notes in old {
        assert_refused(notes.get("1").await, "no collection");
        assert_refused(notes.insert(&Note { id: 2 }).await, "no collection");
    }
    for _ in 0..2 {
        assert_refused(sequence.next().await.map_err(Error::from), "was reset");
    }
    Ok(())
}

#[tokio::test]
async fn a_closure_can_create_the_time_series_that_it_writes() -> Result<()> {
    for shards in [1, 4] {
        let (db, power) =
            (Aspen::memory_with_shards(shards).await?, Series::new("w", [("a", "1")])?);
        let record = db.transact(async |tx| {
            tx.prefix("").all().await?;
            tx.time_series(&db.time_series("meters").await?).record(&power, UNIX_EPOCH, 1.0).await
        });
        record.await?;
        let (meters, end) = (db.time_series("meters").await?, UNIX_EPOCH + Duration::from_secs(1));
        assert_eq!(meters.points(&power, UNIX_EPOCH..end).await?, [(UNIX_EPOCH, 1.0)]);
    }
    Ok(())
}

#[tokio::test]
async fn a_lock_is_lost_when_its_namespace_is_cleared() -> Result<()> {
    let tenant = Aspen::memory().await?.namespace("tenant/")?;
    let coordinator = tenant.coordinator().clone().with_ttl(Duration::from_secs(3))?;
    let guard = coordinator.lock("nightly")?.lock().await?;
    tenant.delete_prefix("tenant/").await?;
    aspen_core::runtime::timeout(Duration::from_secs(60), guard.lost()).await.unwrap();
    assert!(!guard.is_held());
    Ok(())
}

#[tokio::test]
async fn the_body_of_a_loop_can_write_while_its_stream_is_not_polled() -> Result<()> {
    let db = Aspen::memory_with_shards(2).await?;
    let (meters, power) = (db.time_series("meters").await?, Series::new("w", [("a", "1")])?);
    let count = db.transact(async |tx| {
        let points = tx.time_series(&meters);
        let appends = stream::iter(0..10).map(|_| points.append(&power, UNIX_EPOCH, 1.0));
        let (mut appends, mut count) = (appends.buffered(4), 0);
        while appends.try_next().await?.is_some() {
            count = tx.add("count", 1).await?;
        }
        Ok(count)
    });
    assert_eq!(count.await?, 10);
    let end = UNIX_EPOCH + Duration::from_secs(1);
    assert_eq!(meters.points(&power, UNIX_EPOCH..end).await?.len(), 10);
    Ok(())
}

#[tokio::test]
async fn a_namespace_without_a_separator_stays_out_of_its_neighbor() -> Result<()> {
    let db = Aspen::memory().await?;
    let (one, cause) = (db.namespace("t-1")?, "does not end with a separator");
    db.namespace("t-10")?.put("t-10/secret", "theirs").await?;
    one.put("t-1/own", "mine").await?;
    one.table::<u8, u8>("stock").put(&1, &2).await?;

    assert_refused(one.get("t-10/secret").await, cause);
    assert_refused(one.get("t-1-eu/secret").await, cause);
    assert_refused(one.delete("t-10/secret").await, cause);
    assert_refused(one.transact(async |tx| tx.get("t-10/secret").await).await, cause);
    assert_refused(one.prefix("").all().await, cause);
    assert_refused(one.watch("t-1").await.map(drop), cause);
    assert_refused(one.sql("SELECT * FROM kv").await, cause);
    assert_refused(one.delete_prefix("t-10/").await, cause);
    assert_refused(one.delete_prefix("t-1").await, cause);
    let dir = tempfile::tempdir().unwrap();
    db.backup(dir.path().join("backup")).await?;
    let empty = Aspen::memory().await?.namespace("t-1")?;
    assert_refused(empty.restore(dir.path().join("backup")).await, cause);
    assert_eq!(one.prefix("t-1/").all().await?.len(), 1);
    assert_eq!(one.sql("SELECT * FROM kv WHERE key GLOB 't-1/*'").await?.rows().len(), 1);
    assert_eq!(one.sql("SELECT * FROM stock").await?.rows().len(), 1);

    assert!(db.delete("t-10/secret").await?);
    one.delete_prefix("t-1").await?;
    assert_eq!(db.prefix("").all().await?, []);
    Ok(())
}
