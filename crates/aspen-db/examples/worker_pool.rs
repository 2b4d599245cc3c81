//! A pool of workers that share a queue. One of them is elected to schedule the jobs.
//!
//! `cargo run -p aspen-db --example worker_pool` runs it in memory. With `ASPEN_TICKET` set it uses
//! that cluster, and several processes form one pool.

use std::time::Duration;

use aspen_db::{Aspen, Error, Result};
use futures_util::future::try_join_all;

const WORKERS: usize = 3;
const JOBS: u64 = 20;

/// How long a worker waits for a job before it checks whether all are done.
const IDLE_TIMEOUT: Duration = Duration::from_millis(200);

#[tokio::main]
async fn main() -> Result<()> {
    let db = match std::env::var("ASPEN_TICKET") {
        Ok(ticket) => Aspen::connect(ticket).await?,
        Err(_) => Aspen::memory().await?,
    };
    println!("the sum of the squares is {}", run_pool(&db).await?);
    db.close().await;
    Ok(())
}

async fn run_pool(db: &Aspen) -> Result<u64> {
    let workers = (1..=WORKERS).map(|number| async move {
        let name = format!("worker {number}");
        tokio::try_join!(schedule(db, &name), work(db, &name))
    });
    try_join_all(workers).await?;
    let squares = db.table::<u64, u64>("squares").scan().all().await?;
    Ok(squares.into_iter().map(|(_, square)| square).sum())
}

/// Becomes the leader and sends the jobs that no earlier leader has sent.
async fn schedule(db: &Aspen, name: &str) -> Result<()> {
    let (jobs, progress) = (db.queue("jobs")?, db.table::<String, u64>("progress"));
    let leadership = db.election("scheduler")?.campaign(name).await?;
    for job in progress.get("sent").await?.unwrap_or(0) + 1..=JOBS {
        if !leadership.is_held() {
            return Err(Error::custom("lost the leadership"));
        }
        // A crash between these two sends the job twice, which workers tolerate.
        jobs.send(job.to_string()).await?;
        progress.put("sent", &job).await?;
    }
    leadership.resign().await
}

/// Processes jobs until all have a result.
async fn work(db: &Aspen, name: &str) -> Result<()> {
    let (jobs, squares) = (db.queue("jobs")?, db.table::<u64, u64>("squares"));
    loop {
        let Some(message) = jobs.receive_timeout(IDLE_TIMEOUT).await? else {
            if squares.scan().all().await?.len() as u64 == JOBS {
                return Ok(());
            }
            continue;
        };
        let job: u64 = String::from_utf8_lossy(message.body()).parse().map_err(Error::custom)?;
        squares.put(job, &(job * job)).await?;
        message.ack().await?;
        println!("{name} finished job {job}");
    }
}

#[tokio::test]
async fn every_job_is_done() -> Result<()> {
    assert_eq!(
        run_pool(&Aspen::memory().await?).await?,
        (1..=JOBS).map(|job| job * job).sum::<u64>()
    );
    Ok(())
}
