//! Typed tables.

use std::collections::BTreeMap;

use aspen_db::{Aspen, ErrorKind, Result, Scan};
use futures_util::future::try_join_all;

async fn values<K, V>(scan: Scan<K, V>) -> Result<Vec<V>> {
    Ok(scan.all().await?.into_iter().map(|(_, value)| value).collect())
}

pub(crate) async fn order(db: Aspen) -> Result<()> {
    let numbers = db.table::<i64, i64>("numbers");
    for number in [256, -1, 0, i64::MIN, 9, 10, i64::MAX] {
        numbers.put(number, &number).await?;
    }
    assert_eq!(values(numbers.scan()).await?, [i64::MIN, -1, 0, 9, 10, 256, i64::MAX]);
    assert_eq!(values(numbers.range(-1..10)).await?, [-1, 0, 9]);
    assert_eq!(values(numbers.range(&10..=&256)).await?, [10, 256]);
    assert_eq!(values(numbers.range(..0).reverse()).await?, [-1, i64::MIN]);

    let pairs = db.table::<(String, u32), String>("pairs");
    for (name, number) in [("a", 10), ("a", 2), ("a\0", 1), ("ab", 1), ("", 1)] {
        pairs.put((name, number), &format!("{name}{number}")).await?;
    }
    assert_eq!(values(pairs.prefix("a")).await?, ["a2", "a10"]);
    assert_eq!(values(pairs.range(("a", 3)..)).await?, ["a10", "a\u{0}1", "ab1"]);
    assert_eq!(pairs.prefix("").all().await?, [((String::new(), 1), "1".to_owned())]);
    Ok(())
}

pub(crate) async fn isolation(db: Aspen) -> Result<()> {
    let names = ["i", "i/", "i/j", "i%2F", "i\0", ""];
    for name in names {
        assert!(db.table::<String, String>(name).put_if_absent("key", name).await?);
    }
    let first = db.table::<String, String>("i");
    db.transact(async |tx| tx.table(&first).clear()).await?;
    assert_eq!(first.get("key").await?, None);
    for name in &names[1..] {
        assert_eq!(values(db.table::<String, String>(name).scan()).await?, [*name]);
    }
    first.put("key", "again").await?;
    first.clear().await?;
    assert_eq!(first.scan().all().await?, []);
    // The stored form is part of the format.
    assert_eq!(db.get(b"table/i%2Fj/\x02key\0").await?.unwrap(), r#""i/j""#);
    Ok(())
}

pub(crate) async fn type_errors(db: Aspen) -> Result<()> {
    let floats = db.table::<String, f64>("floats");
    assert_eq!(floats.put("nan", &f64::NAN).await.unwrap_err().kind(), ErrorKind::Invalid);
    floats.put("third", &(1.0 / 3.0)).await?;
    assert_eq!(floats.scan().all().await?, [("third".to_owned(), 1.0 / 3.0)]);

    let error = db.table::<String, bool>("floats").get("third").await.unwrap_err().to_string();
    assert!(["floats", "third", "bool"].iter().all(|part| error.contains(part)), "{error}");
    let error = db.table::<u8, f64>("floats").scan().all().await.unwrap_err().to_string();
    assert!(["floats", "third", "u8"].iter().all(|part| error.contains(part)), "{error}");
    Ok(())
}

pub(crate) async fn counters(db: Aspen) -> Result<()> {
    let counts = db.table::<u8, u64>("counts");
    let increment_all = async || {
        db.transact(async |tx| {
            let counts = tx.table(&counts);
            for key in 0..4 {
                counts.put(key, &(counts.get(key).await?.unwrap_or(0) + 1))?;
            }
            Ok(())
        })
        .await
    };
    try_join_all((0..6).map(|_| increment_all())).await?;
    assert_eq!(values(counts.scan()).await?, [6; 4]);
    Ok(())
}

pub(crate) async fn cache(db: Aspen) -> Result<()> {
    let table = db.table::<u32, u32>("cached");
    let write = async {
        for number in 0..40 {
            table.put(number, &number).await?;
        }
        Ok(())
    };
    let follow = async {
        let (current, mut changes) = table.snapshot_and_watch().await?;
        let mut cache = BTreeMap::from_iter(current.all().await?);
        while cache.len() < 40 {
            let (key, value) = changes.try_next().await?.unwrap().into_parts();
            assert_eq!(cache.insert(key, value.unwrap()), None, "key {key} came twice");
        }
        Ok::<_, aspen_db::Error>(cache)
    };
    let ((), cache) = tokio::try_join!(write, follow)?;
    assert_eq!(Vec::from_iter(cache), table.scan().all().await?);
    Ok(())
}

pub(crate) async fn prefixes(db: Aspen) -> Result<()> {
    let words = db.table::<String, u8>("words");
    for (word, number) in [("a", 0), ("a\0", 1), ("ab", 2), ("b", 3)] {
        words.put(word, &number).await?;
    }
    assert_eq!(values(words.starts_with("a")).await?, [0, 1, 2]);
    assert_eq!(values(words.starts_with("a\0")).await?, [1]);
    assert_eq!(words.get_many(["b", "c", "a", "b"]).await?, [Some(3), None, Some(0), Some(3)]);
    let both = db.transact(async |tx| tx.table(&words).get_many(["b", "a"]).await).await?;
    assert_eq!(both, [Some(3), Some(0)]);
    assert_eq!(db.get_many(["no such key"]).await?, [None]);

    let triples = db.table::<(u8, String, u8), u8>("triples");
    triples.put((1, "a", 1), &1).await?;
    triples.put((1, "a\0", 1), &2).await?;
    assert_eq!(values(triples.leading((1, "a"))).await?, [1]);
    assert!(triples.starts_with((1, "a", 1)).all().await.is_err());
    Ok(())
}
