//! The test cluster.

use aspen_db::testing::TestCluster;
use aspen_db::{Aspen, Result};

/// Repeats a read while the cluster recovers.
async fn read(db: &Aspen) -> Result<String> {
    let reading = async {
        loop {
            match db.get("key").await {
                Err(error) if error.is_retryable() => {}
                found => return Ok(String::from_utf8(found?.unwrap().into()).unwrap()),
            }
        }
    };
    aspen_db::raw::core::runtime::timeout(crate::TIMEOUT, reading).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_nodes_are_stopped_partitioned_and_restarted() -> Result<()> {
    let mut cluster = TestCluster::start(3).await?;
    let db = cluster.connect().await?;
    db.put("key", "1").await?;
    let _outliving = [cluster.node(1)?, cluster.node(2)?, cluster.node(3)?];
    let stopped = cluster.stop_leader().await?;
    assert!(cluster.node(stopped).is_err() && cluster.stop(4).await.is_err());
    assert_ne!(cluster.leader().await?, stopped);
    db.put("key", "2").await?;
    cluster.restart(stopped).await?;
    assert_eq!(read(&cluster.node(stopped)?).await?, "2");

    let isolated = cluster.leader().await?;
    cluster.partition(&[isolated])?;
    let leader = cluster.leader().await?;
    assert_ne!(leader, isolated);
    cluster.node(leader)?.put("key", "3").await?;
    let cut_off = cluster.node(isolated)?;
    let queue = cut_off.queue("jobs")?;
    let (get, lock, receive) =
        tokio::join!(cut_off.get("key"), cut_off.try_lock("lock"), queue.try_receive());
    assert!(get.unwrap_err().is_retryable());
    for error in [lock.unwrap_err(), receive.unwrap_err()] {
        assert!(error.to_string().contains("within 10"), "{error}");
    }
    cluster.heal();
    assert_eq!(read(&cluster.node(isolated)?).await?, "3");
    cluster.shutdown().await;
    Ok(())
}
