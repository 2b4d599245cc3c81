//! TTLs and `expires_at` across restarts, resizes and restores.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use aspen_db::raw::core::runtime;
use aspen_db::{Aspen, Expiry, Result};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);

fn now() -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(runtime::unix_time_ms())
}

#[tokio::test]
async fn a_ttl_continues_across_a_restart_a_resize_and_a_restore() -> Result<()> {
    let dir = tempfile::tempdir().unwrap();
    let db = Aspen::open(dir.path().join("data")).await?;
    let sent = runtime::now();
    db.put_with("ttl", "old", HOUR).await?;
    db.put_with("dated", "", now() + HOUR).await?;
    runtime::sleep(2 * SECOND).await;
    db.put_with("ttl", "v", Expiry::Keep).await?;
    db.put_with("login", "", now() + SECOND).await?;
    db.put_with("link", "", SECOND).await?;
    db.backup(dir.path().join("early")).await?;
    let ceiling = db.ttl("ttl").await?.unwrap() - SECOND + Duration::from_millis(10);
    db.close().await;
    runtime::sleep(SECOND).await;

    let db = Aspen::open(dir.path().join("data")).await?;
    assert_eq!((db.get("link").await?, db.get("login").await?), (None, None));
    assert!(db.ttl("ttl").await?.unwrap() <= ceiling);
    crate::resize(&db, 2).await?;
    let left = db.ttl("ttl").await?.unwrap();
    assert!((HOUR - (runtime::now() - sent)..=ceiling).contains(&left), "{left:?}");

    db.backup(dir.path().join("backup")).await?;
    let early = Aspen::memory().await?;
    early.restore(dir.path().join("early")).await?;
    assert!(early.put_if_absent_with("link", "new", HOUR).await?);
    let restored = Aspen::memory().await?;
    restored.restore(dir.path().join("backup")).await?;
    assert_eq!(restored.get("ttl").await?.unwrap(), "v");
    let left = restored.ttl("ttl").await?.unwrap() + Duration::from_millis(5);
    assert!((HOUR - (runtime::now() - sent)..=ceiling).contains(&left), "{left:?}");
    assert!(restored.ttl("dated").await?.unwrap() <= HOUR - 3 * SECOND);
    db.close().await;
    Ok(())
}

#[tokio::test]
async fn a_cross_shard_transaction_sets_expires_at() -> Result<()> {
    let db = Aspen::memory_with_shards(4).await?;
    let logins = db.table::<u8, u8>("logins");
    let mut changes = logins.watch().await?;
    let time = now() + SECOND / 4;
    db.transact(async |tx| (1..=16).try_for_each(|id| tx.table(&logins).put_with(id, &id, time)))
        .await?;
    assert_eq!(changes.next_batch().await?.changes.len(), 16);
    for _ in 0..16 {
        let change = runtime::timeout(crate::TIMEOUT, changes.try_next()).await.unwrap()?;
        assert!(change.unwrap().value().is_none() && now() >= time);
    }
    Ok(())
}

#[tokio::test]
async fn a_swap_keeps_the_expiry() -> Result<()> {
    let db = Aspen::memory().await?;
    db.put_with_ttl("login", "a long value", Duration::from_hours(1)).await?;
    assert!(!db.compare_and_swap("login", "other", "b").await?);
    assert!(db.compare_and_swap("login", "a long value", "b").await?);
    assert_eq!(db.get("login").await?.unwrap(), "b");
    assert!(db.ttl("login").await?.is_some());
    Ok(())
}
