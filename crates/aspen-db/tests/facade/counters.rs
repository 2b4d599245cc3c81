//! Counters in tables and plain keys.

use std::time::Duration;

use aspen_db::{Aspen, ErrorKind, Result, SqlValue};

pub(crate) async fn in_tables(db: Aspen) -> Result<()> {
    let totals = db.table::<u8, u8>("tallies");
    let twice = db.transact(async |tx| {
        let totals = tx.table(&totals);
        tokio::try_join!(totals.add(1, 100), totals.add(1, 100))
    });
    tokio::try_join!(twice, totals.add(1, 5))?;
    assert_eq!(totals.add(1, -200).await?, 5);
    assert_eq!(totals.add(1, -6).await.unwrap_err().kind(), ErrorKind::Invalid);
    assert_eq!(db.sql("SELECT value FROM tallies").await?.rows(), [[SqlValue::Integer(5)]]);

    totals.put_with_ttl(2, &9, Duration::from_secs(600)).await?;
    assert_eq!(totals.add(2, 1).await?, 10);
    assert!(totals.ttl(2).await?.is_some());
    Ok(())
}

pub(crate) async fn in_keys(db: Aspen) -> Result<()> {
    let in_sql = async |column: &str| -> Result<SqlValue> {
        let rows = db.sql(format!("SELECT {column} FROM kv WHERE key = 'tally'")).await?;
        Ok(rows.rows()[0][0].clone())
    };
    assert_eq!(db.add("tally", 300).await?, 300);
    assert_eq!(
        [in_sql("value + 0").await?, in_sql("counter(value)").await?],
        [300, 300].map(Into::into)
    );

    db.put("tally", 300_i64.to_le_bytes()).await?;
    assert_eq!(in_sql("counter(value)").await?, 300.into());
    assert_eq!(db.add("tally", -302).await?, -2);
    assert_eq!(db.get("tally").await?.unwrap()[..], (-2_i64).to_le_bytes());
    let like_text = i64::from_le_bytes(*b"11111111");
    db.add("tally", like_text + 2).await?;
    assert_eq!(db.get_number("tally").await?, Some(like_text));

    db.put("tally", "99\n").await?;
    db.add("tally", 1).await?;
    assert_eq!(db.get("tally").await?.unwrap(), "100\n");
    for refused in ["1.5", "null", "9223372036854775807"] {
        db.put("tally", refused).await?;
        assert_eq!(db.add("tally", 1).await.unwrap_err().kind(), ErrorKind::Invalid);
    }
    Ok(())
}
