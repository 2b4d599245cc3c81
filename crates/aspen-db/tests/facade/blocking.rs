//! The blocking API.

use aspen_db::Result;
use aspen_db::blocking::{Aspen, wait};

#[test]
fn threads_share_a_database_without_a_runtime() -> Result<()> {
    let dir = tempfile::tempdir().unwrap();
    let db = Aspen::open(dir.path())?;
    let counts = db.table::<String, u64>("counts");
    let changes = counts.watch()?;
    let increment = || {
        db.transact(|tx| {
            let counts = tx.table(&counts);
            counts.put("n", &(counts.get("n")?.unwrap_or(0) + 1))
        })
    };
    std::thread::scope(|scope| {
        [(); 4].map(|()| scope.spawn(increment)).map(|it| it.join().unwrap().unwrap())
    });
    let seen = changes.take(4).map(|change| Ok(change?.into_parts().1.unwrap()));
    assert_eq!(seen.collect::<Result<Vec<_>>>()?, [1, 2, 3, 4]);

    let guard = db.lock("name")?;
    assert!(db.try_lock("name")?.is_none());
    drop(guard);
    wait(db.lock("name")?.release())?;
    drop((counts, db));

    let counts = Aspen::open(dir.path())?.table::<String, u64>("counts");
    assert_eq!(counts.scan().reverse().collect::<Result<Vec<_>>>()?, [("n".to_owned(), 4)]);
    Ok(())
}

#[test]
fn a_snapshot_ignores_later_writes() -> Result<()> {
    let db = Aspen::memory()?;
    let table = db.table::<u32, u32>("t");
    db.put("key", "old")?;
    table.put(1, &1)?;
    let snapshot = db.snapshot()?;
    db.delete("key")?;
    table.clear()?;
    assert_eq!(snapshot.get("key")?.unwrap(), "old");
    assert_eq!(snapshot.prefix("k").next().unwrap()?.1, "old");
    let table = snapshot.table(&table);
    assert_eq!((table.get(1)?, table.count()?), (Some(1), 1));
    assert_eq!(table.scan().collect::<Result<Vec<_>>>()?, [(1, 1)]);
    Ok(())
}

#[tokio::test]
async fn it_does_not_panic_inside_a_runtime() -> Result<()> {
    let db = Aspen::memory()?;
    db.put("key", "value")?;
    for _ in 0..300 {
        assert_eq!(db.get("key")?.unwrap(), "value");
    }
    db.close();
    Ok(())
}
