//! Deletion of prefixes and whole tables.

use aspen_db::raw::core::DELETE_RANGE_KEYS_MAX;
use aspen_db::raw::layers::time_series::TimeSeriesLayer;
use aspen_db::{Aspen, ErrorKind, Result};

#[tokio::test]
async fn a_namespace_cannot_delete_the_layers_of_another() -> Result<()> {
    let db = Aspen::memory_with_shards(2).await?;
    for prefix in ["", "t1/", "t2/"] {
        db.namespace(prefix)?.table::<u8, u8>("stock").put(1, &1).await?;
    }
    db.namespace("t3/")?.raw_collection("orders", Default::default()).await?;
    let (own, before) = (db.namespace("t1/")?, db.prefix("").all().await?);
    for prefix in ["t", "t2/", "t2/table/st", "t3/", "table/"] {
        let alone = own.delete_prefix(prefix).await;
        for refused in [alone, own.transact(async |tx| tx.delete_prefix(prefix)).await] {
            assert!(refused.unwrap_err().to_string().contains("namespace \"t1/\""), "{prefix}");
        }
    }
    assert_eq!(db.prefix("").all().await?, before);
    own.delete_prefix("t1/").await?;
    assert_eq!(db.prefix("").all().await?.len(), before.len() - 1);
    Ok(())
}

#[tokio::test]
async fn a_prefix_deletes_plain_keys_and_leaves_the_layers() -> Result<()> {
    let root = Aspen::memory_with_shards(2).await?;
    for (db, own) in [(root.clone(), ""), (root.namespace("app/")?, "app/")] {
        let key = |key: &str| format!("{own}{key}");
        let orders = db.table::<u8, u8>("orders");
        db.transact(async |tx| (0..=255).try_for_each(|id| tx.table(&orders).put(id, &1))).await?;
        db.queue("jobs")?.send("job").await?;
        TimeSeriesLayer::new(db.database())
            .in_namespace(&own.parse()?)
            .create("meters", Default::default())
            .await?;
        let before = root.prefix("").all().await?;
        for (prefix, plain) in [("t", "t1"), ("t", "tz"), ("table", "tables"), ("c", "cart/1")] {
            db.put(key(plain), "").await?;
            db.delete_prefix(key(prefix)).await?;
            assert_eq!(root.prefix("").all().await?, before, "{prefix}");
            db.put(key(plain), "").await?;
            db.transact(async |tx| tx.delete_prefix(key(prefix))).await?;
            assert_eq!(root.prefix("").all().await?, before, "{prefix}");
        }
        for prefix in ["table/", "table/or", "coordination/queue/", "timeseries/"] {
            assert_refused(&db, key(prefix), "belongs to").await;
        }
        assert_refused(&root.namespace(key("table/"))?, key("table/"), "within a layer").await;
        assert_refused(&db, "", "an empty prefix").await;
        db.put(key("table/reserved"), "").await?;
        assert_refused(&db, key("t"), "table/reserved").await;
        db.delete_prefix(key("table/r")).await?;
        assert_eq!(root.prefix("").all().await?, before);
    }
    assert_refused(&root, "a", "belongs to").await;
    Ok(())
}

#[tokio::test]
async fn plain_keys_may_use_the_prefix_of_an_unused_layer() -> Result<()> {
    let db = Aspen::memory().await?;
    for prefix in ["t", "table/"] {
        db.put("table/12", "reserved").await?;
        db.delete_prefix(prefix).await?;
        assert_eq!(db.get("table/12").await?, None);
    }
    Ok(())
}

#[tokio::test]
async fn a_prefix_cannot_delete_a_part_of_a_collection() -> Result<()> {
    let db = Aspen::memory().await?;
    let orders = db.raw_collection("orders", Default::default()).await?;
    let prefix = &orders.subspace().prefix()[..];
    for prefix in [prefix, &prefix[..1], &[prefix, b"\0\x15\x01"].concat(), b"\xfe"] {
        assert_refused(&db, prefix, "a collection").await;
    }
    Ok(())
}

async fn assert_refused(db: &Aspen, prefix: impl AsRef<[u8]> + Sync, problem: &str) {
    let alone = db.delete_prefix(&prefix).await;
    for refused in [alone, db.transact(async |tx| tx.delete_prefix(&prefix)).await] {
        let error = refused.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Invalid);
        assert!(error.to_string().contains(problem), "{error}");
    }
}

#[tokio::test]
async fn a_namespace_cannot_delete_one_with_a_longer_name() -> Result<()> {
    let db = Aspen::memory().await?;
    for prefix in ["a1", "a10", "b1"] {
        db.namespace(prefix)?.table::<u8, u8>("stock").put(1, &1).await?;
    }
    for prefix in ["a1", "b1", "b1-eu"] {
        db.namespace(prefix)?.raw_collection("orders", Default::default()).await?;
    }
    for (own, longer) in [("a1", "a10"), ("b1", "b1-eu")] {
        let refused = db.namespace(own)?.delete_prefix(own).await;
        assert!(refused.unwrap_err().to_string().contains("separator"));
        db.namespace(longer)?.delete_prefix(longer).await?;
        db.namespace(own)?.delete_prefix(own).await?;
    }
    assert!(db.prefix("").all().await?.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes 105,000 keys"]
async fn slow_a_table_too_large_for_one_write_is_cleared() -> Result<()> {
    const BATCH: u64 = 5_000;
    let db = Aspen::memory().await?;
    let (table, next) = (db.table::<u64, u8>("a"), db.table::<u64, u8>("b"));
    next.put(0, &0).await?;
    for batch in 0..=DELETE_RANGE_KEYS_MAX as u64 / BATCH {
        db.transact(async |tx| {
            (0..BATCH).try_for_each(|key| tx.table(&table).put(batch * BATCH + key, &0))
        })
        .await?;
    }
    table.clear().await?;
    assert_eq!((table.count().await?, next.count().await?), (0, 1));
    Ok(())
}
