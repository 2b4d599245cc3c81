//! Keys and values as bytes.

use std::ops::Bound;
use std::time::Duration;

use aspen_db::{Aspen, Bytes, Error, ErrorKind, Result, Scan};
use futures_util::{StreamExt, TryStreamExt};

pub(crate) async fn writes(db: Aspen) -> Result<()> {
    assert_eq!(db.get("w/a").await?, None);
    assert!(db.put_if_absent("w/a", "1").await?);
    assert!(!db.put_if_absent("w/a", "2").await?);
    assert!(!db.compare_and_swap("w/a", "2", "3").await?);
    assert!(db.compare_and_swap(b"w/a", vec![b'1'], String::from("3")).await?);
    assert_eq!(db.get("w/a").await?.unwrap(), "3");
    db.put("w/a", "").await?;
    assert_eq!(db.get("w/a").await?.unwrap(), "");
    assert!(db.delete("w/a").await?);
    assert!(!db.delete("w/a").await?);
    Ok(())
}

pub(crate) async fn limits(db: Aspen) -> Result<()> {
    for (refused, limit) in [
        (db.put("", "v").await, "empty"),
        (db.put([b'k'; 8_193], "v").await, "KEY_BYTES_MAX"),
        (db.put("l/a", vec![0; 1024 * 1024 + 1]).await, "VALUE_BYTES_MAX"),
        (db.put_with_ttl("l/a", "v", Duration::from_millis(10)).await, "LEASE_TTL_MS_MIN"),
        (db.put_with_ttl("l/a", "v", Duration::MAX).await, "LEASE_TTL_MS_MAX"),
    ] {
        let error = refused.unwrap_err();
        assert!(error.to_string().contains(limit), "{error}");
        assert_eq!(error.kind(), ErrorKind::Invalid);
        assert!(!error.may_have_applied() && !error.is_retryable());
    }
    assert_eq!(db.get("l/a").await?, None);
    Ok(())
}

async fn values(scan: Scan<Bytes, Bytes>) -> Result<String> {
    Ok(scan.all().await?.iter().map(|(_, value)| String::from_utf8_lossy(value)).collect())
}

pub(crate) async fn ranges(db: Aspen) -> Result<()> {
    for name in ["c", "a", "d", "b"] {
        db.put(format!("r/{name}"), name).await?;
    }
    assert_eq!(values(db.prefix("r/")).await?, "abcd");
    assert_eq!(values(db.range("r/b".."r/d")).await?, "bc");
    assert_eq!(values(db.range(b"r/b"..=b"r/d")).await?, "bcd");
    assert_eq!(values(db.range((Bound::Excluded("r/a"), Bound::Included("r/b")))).await?, "b");
    assert_eq!(values(db.range("r/d".."r/a")).await?, "");
    assert_eq!(values(db.prefix("r/").reverse().limit(3)).await?, "dcb");
    assert_eq!(values(db.prefix("r/").limit(0)).await?, "");

    let mut begun = db.prefix("r/");
    begun.try_next().await?;
    assert!(begun.reverse().all().await.is_err());

    // More than a page, which must all be of the state at the first read.
    let key = |number: u32| format!("r2/{number:04}");
    db.transact(async |tx| (0..1_200).try_for_each(|number| tx.put(key(number), "v"))).await?;
    let mut pages = db.prefix("r2/");
    pages.try_next().await?;
    db.delete_prefix("r2/").await?;
    assert_eq!(pages.all().await?.len(), 1_199);
    db.transact(async |tx| tx.delete_prefix("r/")).await?;
    assert_eq!(values(db.prefix("r")).await?, "");
    Ok(())
}

pub(crate) async fn transactions(db: Aspen) -> Result<()> {
    let seen = db.transact(async |tx| {
        tx.put("t/a", "1")?;
        tx.put("t/b", "2")?;
        tx.put("t/c", "3")?;
        tx.delete("t/b")?;
        assert_eq!(tx.get("t/a").await?.unwrap(), "1");
        values(tx.prefix("t/")).await
    });
    assert_eq!(seen.await?, "13");

    let aborted = db.transact(async |tx| {
        tx.put("t/a", "lost")?;
        Err::<(), _>(Error::custom(std::fmt::Error))
    });
    assert!(aborted.await.unwrap_err().downcast_ref::<std::fmt::Error>().is_some());
    assert_eq!(values(db.prefix("t/")).await?, "13");
    Ok(())
}

pub(crate) async fn watches(db: Aspen) -> Result<()> {
    let (all, mut one) = (db.watch("e/").await?, db.watch_key("e/a").await?);
    db.put("e/ab", "other").await?;
    db.put_with_ttl("e/a", "brief", Duration::from_secs(1)).await?;
    assert_eq!(one.try_next().await?.unwrap().value().unwrap(), "brief");
    assert_eq!(one.try_next().await?.unwrap().into_parts(), ("e/a".into(), None));
    assert_eq!(db.get("e/a").await?, None);

    let mut keys: Vec<_> = all.take(3).map_ok(|change| change.key().clone()).try_collect().await?;
    keys.sort();
    assert_eq!(keys, ["e/a", "e/a", "e/ab"]);
    Ok(())
}

pub(crate) async fn sql(db: Aspen) -> Result<()> {
    db.put("q/1", r#"{"n": 4}"#).await?;
    db.put("q/2", r#"{"n": 5}"#).await?;
    let sum = db.sql("SELECT sum(value ->> 'n') AS n FROM kv WHERE key LIKE 'q/%'").await?;
    assert_eq!((sum.columns(), sum.rows()), (&["n".to_owned()][..], &[vec![9.into()]][..]));
    assert_eq!(db.sql("DELETE FROM kv").await.unwrap_err().kind(), ErrorKind::Invalid);
    let many = "WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 10000) \
                SELECT i FROM n";
    assert!(db.sql(many).await.unwrap_err().to_string().contains("SQL_ROWS_MAX"));
    Ok(())
}

pub(crate) async fn backup(db: Aspen) -> Result<()> {
    let dir = tempfile::tempdir().unwrap();
    let (file, damaged) = (dir.path().join("backup"), dir.path().join("damaged"));
    let keys = db.backup(&file).await?;
    assert_eq!(db.restore(&file).await.unwrap_err().kind(), ErrorKind::Invalid);

    let copy = Aspen::memory_with_shards(2).await?;
    let bytes = std::fs::read(&file).unwrap();
    std::fs::write(&damaged, &bytes[..bytes.len() - 1]).unwrap();
    let refused = copy.restore(&damaged).await.unwrap_err();
    assert!(refused.kind() == ErrorKind::Corrupt && refused.to_string().contains("damaged: "));
    assert_eq!(copy.prefix("").all().await?, []);

    assert_eq!(copy.restore(&file).await?, keys);
    assert_eq!(db.backup(&file).await?, keys);
    std::fs::write(&damaged, "notes").unwrap();
    assert!(db.backup(&damaged).await.unwrap_err().to_string().contains("is not a backup"));
    assert_eq!(std::fs::read(&damaged).unwrap(), b"notes");
    assert_eq!(copy.prefix("table/").all().await?, db.prefix("table/").all().await?);
    copy.close().await;
    Ok(())
}
