//! Messages and points inside transactions.

use std::time::{Duration, SystemTime};

use aspen_db::coordination::QueueOptions;
use aspen_db::time_series::Series;
use aspen_db::{Aspen, Error, ErrorKind, Result, blocking};

const HOUR: Duration = Duration::from_secs(3600);
const TIME: SystemTime = SystemTime::UNIX_EPOCH;

pub(crate) async fn commit_with_their_orders(db: Aspen) -> Result<()> {
    let (jobs, metrics) = (db.queue("shipping")?, db.time_series("shop").await?);
    let sales = Series::new("sales", [("item", "lamp")])?;
    for in_stock in [false, true] {
        let order = db.transact(async |tx| {
            for job in ["pack", "ship"] {
                tx.queue(&jobs).send(job)?;
                tx.time_series(&metrics).append(&sales, TIME, 1.0).await?;
            }
            tx.queue(&jobs).send_after("review", HOUR)?;
            if in_stock { tx.put("order", "lamp") } else { Err(Error::custom("sold out")) }
        });
        assert_eq!(order.await.is_ok(), in_stock);
    }
    for expected in ["pack", "ship"] {
        let job = jobs.try_receive().await?.unwrap();
        for outcome in [Ok(()), Err(ErrorKind::Conflict)] {
            let work = db.transact(async |tx| {
                tx.put("order", job.body())?;
                tx.ack(&job).await
            });
            assert_eq!(work.await.map_err(|error| error.kind()), outcome);
        }
        assert_eq!(db.get("order").await?.unwrap(), expected);
    }
    let counts = jobs.counts().await?;
    assert_eq!((counts.ready, counts.delayed, counts.in_flight), (0, 1, 0));
    assert_eq!(metrics.points(&sales, TIME..TIME + HOUR).await?.len(), 2);
    Ok(())
}

#[test]
fn the_blocking_api_has_dead_letters_and_retention() -> Result<()> {
    let db = blocking::Aspen::memory()?;
    let jobs = db.queue_with("jobs", QueueOptions { visibility: HOUR, attempts_max: 1 })?;
    db.transact(|tx| tx.queue(&jobs).send("ship"))?;
    jobs.receive()?.nack()?;
    assert!(jobs.try_receive()?.is_none());
    assert!(jobs.retry(jobs.dead_letters(1)?[0].id)?);

    let (metrics, sales) = (db.time_series("shop")?, Series::new("sales", [("item", "lamp")])?);
    let job = jobs.receive()?;
    db.transact(|tx| {
        tx.ack(&job)?;
        tx.time_series(&metrics).record(&sales, TIME, 1.0)
    })?;
    assert_eq!(jobs.counts()?, Default::default());
    assert_eq!(metrics.expire()?.series, 0);
    metrics.set_retention(Some(HOUR))?;
    assert_eq!(metrics.expire()?.series, 1);
    assert_eq!(metrics.points(&sales, TIME..TIME + HOUR)?, []);
    Ok(())
}
