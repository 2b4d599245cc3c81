//! Snapshots, and readers beside concurrent writers.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};

use aspen_db::document::{DocumentType, Query, field};
use aspen_db::raw::core::request::access::IssueTicket;
use aspen_db::raw::core::runtime;
use aspen_db::testing::TestCluster;
use aspen_db::{Aspen, Error, ErrorKind, Result, Rights, Table};
use serde::{Deserialize, Serialize};

use crate::TIMEOUT;

const ROWS: u32 = 8;

#[derive(Debug, PartialEq, Serialize, Deserialize, DocumentType)]
struct Item {
    #[document(id)]
    id: u32,
    #[document(index)]
    price: i64,
}

pub(crate) async fn ignore_later_writes(db: Aspen) -> Result<()> {
    let table = db.table::<(u32, u32), u32>("frozen");
    let items = db.collection::<Item>("frozen_items").await?;
    db.put("app/frozen", "old").await?;
    table.put((1, 1), &1).await?;
    items.put(&Item { id: 1, price: 1 }).await?;
    let snapshot = db.snapshot().await?;
    db.delete("app/frozen").await?;
    for id in 1..3 {
        table.put((1, id), &2).await?;
        items.put(&Item { id, price: 2 }).await?;
    }

    assert_eq!(snapshot.get("app/frozen").await?.unwrap(), "old");
    for scan in [snapshot.prefix("app/frozen"), snapshot.range("app/f".."app/g")] {
        assert_eq!(scan.all().await?, [("app/frozen".into(), "old".into())]);
    }
    let (table, items) = (snapshot.table(&table), snapshot.collection(&items));
    assert_eq!((table.get((1, 1)).await?, table.count().await?), (Some(1), 1));
    for scan in [table.scan(), table.prefix(1).reverse().limit(1), table.range((1, 0)..)] {
        assert_eq!(scan.all().await?, [((1, 1), 1)]);
    }
    assert_eq!(items.get(1).await?.unwrap().price, 1);
    assert_eq!(items.find(field("price").ge(1)).all().await?, [Item { id: 1, price: 1 }]);
    assert_eq!(items.count(Query::all()).await?, 1);
    Ok(())
}

fn twins(db: &Aspen) -> Result<[Table<u32, u32>; 2]> {
    Ok([db.namespace("left/")?.table("twin"), db.namespace("right/")?.table("twin")])
}

/// Replaces the rows of both tables with as many new ones, which lie in other shards.
async fn replace_rows(db: &Aspen, rounds: &AtomicU32) -> Result<()> {
    let round = rounds.fetch_add(1, Relaxed);
    db.transact(async |tx| {
        twins(db)?.iter().try_for_each(|table| {
            let table = tx.table(table);
            table.clear()?;
            (0..ROWS).try_for_each(|row| table.put(round * ROWS + row, &round))
        })
    })
    .await
}

fn assert_one_round(rows: &[(u32, u32)], count: u32) {
    let round = rows[0].1;
    assert_eq!(rows, Vec::from_iter((0..count).map(|row| (round * ROWS + row, round))));
}

async fn read_every_way(reader: &Aspen, writer: &Aspen, rounds: &AtomicU32) -> Result<()> {
    let [left, right] = twins(reader)?;
    assert_one_round(&left.scan().all().await?, ROWS);
    assert_one_round(&left.scan().limit(3).all().await?, 3);
    assert_eq!(left.count().await?, u64::from(ROWS));

    let snapshot = reader.snapshot().await?;
    let rows = snapshot.table(&left).scan().all().await?;
    assert_one_round(&rows, ROWS);
    assert_eq!(snapshot.table(&right).scan().all().await?, rows);

    let attempts = AtomicU32::new(0);
    let both = reader.transact(async |tx| {
        attempts.fetch_add(1, Relaxed);
        let both = (tx.table(&left).scan().all().await?, tx.table(&right).scan().all().await?);
        // Every attempt is outdated, and this write must not wait for it.
        tx.outside(replace_rows(writer, rounds)).await?;
        Ok(both)
    });
    let (rows, twin_rows) = both.await?;
    assert_one_round(&rows, ROWS);
    assert_eq!(twin_rows, rows);
    assert!(attempts.load(Relaxed) <= 3, "{attempts:?} attempts");
    Ok(())
}

async fn read_beside_writer(reader: &Aspen, writer: &Aspen) -> Result<()> {
    let (rounds, is_done) = (AtomicU32::new(0), AtomicBool::new(false));
    replace_rows(writer, &rounds).await?;
    let writing = async {
        while !is_done.load(Relaxed) {
            replace_rows(writer, &rounds).await?;
        }
        Ok::<_, Error>(())
    };
    let reading = async {
        for _ in 0..2 {
            Box::pin(read_every_way(reader, writer, &rounds)).await?;
        }
        is_done.store(true, Relaxed);
        Ok(())
    };
    tokio::try_join!(writing, reading).map(drop)
}

pub(crate) async fn beside_writers(db: Aspen) -> Result<()> {
    read_beside_writer(&db, &db).await
}

#[tokio::test(flavor = "multi_thread")]
async fn read_only_and_scoped_tickets_read_beside_writers() -> Result<()> {
    let cluster = TestCluster::start_with_shards(1, 4).await?;
    let admin = cluster.connect().await?;
    let request = IssueTicket::new("reader", Rights::Read, ["left/", "right/"]);
    let scoped = Aspen::connect(admin.client().request(&request).await.unwrap()).await?;
    let unscoped = Aspen::connect(admin.ticket(Rights::Read).await?).await?;
    for reader in [&unscoped, &scoped] {
        runtime::timeout(TIMEOUT, Box::pin(read_beside_writer(reader, &admin))).await.unwrap()?;
    }
    let outside = scoped.snapshot().await?.get("middle").await;
    assert_eq!(outside.unwrap_err().kind(), ErrorKind::Denied);
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn an_expired_snapshot_says_so() -> Result<()> {
    for shards in [1, 4] {
        let db = Aspen::memory_with_shards(shards).await?;
        let (table, items) = (db.table::<u32, u32>("t"), db.collection::<Item>("items").await?);
        let snapshot = db.snapshot().await?;
        db.transact(async |tx| (0..64).try_for_each(|key| tx.table(&table).put(key, &0))).await?;
        db.client().compact_to(db.snapshot().await?.raw().position()).await?;
        let items = snapshot.collection(&items);
        for error in [
            snapshot.get("key").await.unwrap_err(),
            snapshot.prefix("").all().await.unwrap_err(),
            snapshot.table(&table).count().await.unwrap_err(),
            items.get(1).await.unwrap_err(),
            items.find(Query::all()).all().await.unwrap_err(),
            items.count(Query::all()).await.unwrap_err(),
        ] {
            assert_eq!(error.kind(), ErrorKind::Conflict);
            assert!(error.to_string().contains("the snapshot has expired"), "{error}");
        }
        db.close().await;
    }
    Ok(())
}
