//! Deletion of prefixes and whole tables.

use aspen_db::raw::core::DELETE_RANGE_KEYS_MAX;
use aspen_db::{Aspen, Result};

#[tokio::test]
async fn a_namespace_cannot_delete_the_layers_of_another() -> Result<()> {
    let db = Aspen::memory_with_shards(2).await?;
    for prefix in ["", "t1/", "t2/"] {
        db.namespace(prefix)?.table::<u8, u8>("stock").put(1, &1).await?;
    }
    db.namespace("t3/")?.raw_collection("orders", Default::default()).await?;
    let (own, before) = (db.namespace("t1/")?, db.prefix("").all().await?);
    for prefix in ["", "t", "t2/", "t2/table/st", "t3/", "table/"] {
        let alone = own.delete_prefix(prefix).await;
        for refused in [alone, own.transact(async |tx| tx.delete_prefix(prefix)).await] {
            assert!(refused.unwrap_err().to_string().contains("the prefix \"t1/\""), "{prefix}");
        }
    }
    own.put("sessions/1", "").await?;
    own.delete_prefix("sessions/").await?;
    assert_eq!(db.prefix("").all().await?, before);
    own.delete_prefix("t1/").await?;
    assert_eq!(db.prefix("").all().await?.len(), before.len() - 1);
    db.delete_prefix("").await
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
