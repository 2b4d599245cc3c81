//! Messages and points inside transactions.

use std::time::{Duration, SystemTime};

use aspen_db::coordination::{Message, MessageRef, QueueOptions};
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

pub(crate) async fn are_cancelled(db: Aspen) -> Result<()> {
    let jobs = db.queue("cancelled")?;
    let (now, later) = (jobs.submit("a", Duration::ZERO).await?, jobs.submit("b", HOUR).await?);
    let twins = async |tx: aspen_db::Transaction| {
        Ok([tx.queue(&jobs).submit("c", HOUR)?, tx.queue(&jobs).submit("c", HOUR)?])
    };
    let [twin, _] = db.transact(twins).await?;
    for message in [now, later, twin] {
        assert!(jobs.cancel(message.to_string().parse::<MessageRef>()?).await?);
        assert!(!jobs.cancel(message).await?);
    }
    jobs.send("d").await?;
    let held = jobs.receive().await?;
    let id = held.id();
    assert!(!jobs.cancel(id).await?);
    held.with_reason("busy").nack_after(HOUR).await?;
    assert!(db.transact(async |tx| tx.queue(&jobs).cancel(id).await).await?);
    let [left] = &jobs.raw().peek_delayed(10).await?[..] else { panic!("not one message") };
    assert!(left.body.as_bytes() == b"c" && jobs.cancel(left.reference).await?);
    assert!(!has_keys(&db, "cancelled").await?);
    Ok(())
}

async fn has_keys(db: &Aspen, queue: &str) -> Result<bool> {
    let partition = db.queue(queue)?.raw().partition();
    Ok(db.prefix([partition.as_bytes(), b"\0"].concat()).try_next().await?.is_some())
}

pub(crate) async fn are_removed(db: Aspen) -> Result<()> {
    let jobs = db.queue_with("removed", QueueOptions { visibility: HOUR, attempts_max: 2 })?;
    for reasons in [[Some("first"), Some("é".repeat(600).as_str())], [Some("first"), None]] {
        jobs.send("failing").await?;
        for reason in reasons {
            reason.into_iter().fold(jobs.receive().await?, Message::with_reason).nack().await?;
        }
    }
    assert!(jobs.try_receive().await?.is_none());
    let reasons = jobs.failure_reasons(&jobs.dead_letters(10).await?).await?;
    assert_eq!(reasons, [Some("é".repeat(512)), None]);
    let many = async |tx: aspen_db::Transaction| {
        (0..1_200).try_for_each(|n| tx.queue(&jobs).send_after("", HOUR * (n % 2)))
    };
    db.transact(many).await?;
    let (held, returned) = (jobs.receive().await?, jobs.receive().await?);
    returned.nack().await?;
    assert_eq!(jobs.purge().await?, 1_199);
    let counts = jobs.counts().await?;
    assert_eq!((counts.ready, counts.delayed, counts.in_flight, counts.dead), (0, 0, 1, 2));
    assert_eq!(jobs.discard_all().await?, 2);
    jobs.send("last").await?;
    assert_eq!(jobs.destroy().await?, 2);
    assert_eq!(held.ack().await.unwrap_err().kind(), ErrorKind::Conflict);
    assert!(!has_keys(&db, "removed").await?);
    Ok(())
}
