//! Coordination, documents and time series.

use std::time::{Duration, SystemTime};

use aspen_db::document::{DocumentType, Query, field};
use aspen_db::time_series::{Aggregate, Selector, Series};
use aspen_db::{Aspen, Error, ErrorKind, Result};
use serde::{Deserialize, Serialize};

const BRIEFLY: Duration = Duration::from_millis(50);

pub(crate) async fn locks(db: Aspen) -> Result<()> {
    let first = db.lock_timeout("report", Duration::ZERO).await?.unwrap();
    assert!(first.is_held() && db.try_lock("report").await?.is_none());
    assert!(db.lock_timeout("report", BRIEFLY).await?.is_none());
    let token = first.token();
    drop(first);
    let second = db.lock("report").await?;
    assert!(second.token() > token);
    second.release().await
}

pub(crate) async fn elections(db: Aspen) -> Result<()> {
    let election = db.election("scheduler")?;
    assert_eq!(election.leader().await?, None);
    let first = election.campaign("a").await?;
    let mut leaders = election.observe();
    assert_eq!(leaders.try_next().await?.unwrap(), "a");
    let (second, ()) = tokio::try_join!(election.campaign("b"), first.resign())?;
    assert_eq!(leaders.try_next().await?.unwrap(), "b");
    second.resign().await
}

pub(crate) async fn queues(db: Aspen) -> Result<()> {
    let jobs = db.queue("jobs")?;
    assert!(jobs.receive_timeout(BRIEFLY).await?.is_none());
    jobs.send("job").await?;
    let first = jobs.receive_timeout(Duration::ZERO).await?.unwrap();
    assert!(jobs.try_receive().await?.is_none());
    first.nack().await?;
    let second = jobs.receive().await?;
    assert_eq!((second.body(), second.attempt()), (&b"job"[..], 2));
    second.ack().await?;
    let status = jobs.status().await?;
    assert_eq!((status.ready, status.in_flight), (0, 0));
    Ok(())
}

#[derive(Debug, PartialEq, Serialize, Deserialize, DocumentType)]
struct User {
    #[document(id)]
    id: u32,
    #[document(unique)]
    email: String,
    #[document(index)]
    karma: i64,
}

fn user(id: u32) -> User {
    User { id, email: format!("{id}@example.com"), karma: i64::from(id) * 10 }
}

pub(crate) async fn documents(db: Aspen) -> Result<()> {
    let users = db.collection::<User>("users").await?;
    for id in 1..=3 {
        assert_eq!(users.insert(&user(id)).await?.as_str(), id.to_string());
    }
    let taken = users.put(&User { id: 4, ..user(1) }).await.unwrap_err();
    assert_eq!(taken.kind(), ErrorKind::Conflict, "{taken}");
    assert_eq!(users.find(field("karma").gt(25)).all().await?, [user(3)]);
    let top = Query::all().descending("karma").limit(2);
    assert_eq!(users.find(top).all().await?, [user(3), user(2)]);

    assert_eq!(users.update(1, |user| user.karma += 1).await?.unwrap().karma, 11);
    assert_eq!(users.update(9, |user| user.karma += 1).await?, None);
    assert!(users.update(1, |user| user.id = 2).await.is_err());
    let aborted = db.transact(async |tx| {
        assert!(tx.collection(&users).delete(2).await?);
        assert_eq!(tx.collection(&users).find(Query::all()).all().await?.len(), 2);
        Err::<(), _>(Error::custom("undo"))
    });
    assert_eq!(aborted.await.unwrap_err().to_string(), "undo");
    assert!(users.delete(3).await?);
    assert_eq!((users.get(2).await?, users.count(Query::all()).await?), (Some(user(2)), 2));
    Ok(())
}

pub(crate) async fn unreadable_documents(db: Aspen) -> Result<()> {
    #[derive(Debug, Serialize, Deserialize, DocumentType)]
    struct Reading {
        value: f64,
    }
    let readings = db.collection("readings").await?;
    readings.insert(&Reading { value: f64::NAN }).await.unwrap_err();
    let id = readings.insert(&Reading { value: 1.0 }).await?;
    readings.update(&id, |reading| reading.value /= 0.0).await.unwrap_err();
    assert_eq!(readings.find(Query::all()).all().await?.len(), 1);
    Ok(())
}

pub(crate) async fn new_indexes(db: Aspen) -> Result<()> {
    #[derive(Serialize, Deserialize, DocumentType)]
    struct Plain {
        email: String,
    }
    #[derive(Debug, Serialize, Deserialize, DocumentType)]
    struct Unique {
        #[document(unique)]
        email: String,
    }
    #[derive(Debug, Serialize, Deserialize, DocumentType)]
    struct Indexed {
        #[document(index)]
        email: String,
    }
    db.collection("accounts").await?.insert(&Plain { email: "a".to_owned() }).await?;
    let unique = db.collection::<Unique>("accounts").await?;
    let taken = unique.insert(&Unique { email: "a".to_owned() }).await.unwrap_err();
    assert_eq!(taken.kind(), ErrorKind::Conflict);
    db.collection::<Unique>("accounts").await?;
    let redefined = db.collection::<Indexed>("accounts").await?;
    redefined.insert(&Indexed { email: "a".to_owned() }).await?;
    let duplicates = db.collection::<Unique>("accounts").await.unwrap_err();
    assert!(duplicates.to_string().contains("by_email"), "{duplicates}");
    Ok(())
}

pub(crate) async fn time_series(db: Aspen) -> Result<()> {
    let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
    let (all, one) =
        (Series::new("cpu", [("a", "1")])?, Series::new("cpu", [("a", "1"), ("b", "2")])?);
    let metrics = db.time_series("metrics").await?;
    metrics.record_all([(&all, at(0), 1.0), (&all, at(70), 2.0)]).await?;
    db.time_series("metrics").await?.record(&one, at(1), 4.0).await?;

    assert_eq!(metrics.points(&all, at(0)..at(70)).await?, [(at(0), 1.0)]);
    let minute = Duration::from_secs(60);
    let sums = metrics.aggregate(Selector::metric("cpu"), at(0)..at(300), minute, Aggregate::Sum);
    assert_eq!(sums.await?, [(at(0), 5.0), (at(60), 2.0)]);
    assert!(!metrics.record(&all, at(2), f64::NAN).await.unwrap_err().may_have_applied());
    Ok(())
}
