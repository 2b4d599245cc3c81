//! The life of an embedded database.

use aspen_db::{Aspen, ErrorKind, Result, Rights};

fn new_runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

#[tokio::test]
async fn a_dropped_handle_loses_nothing_and_frees_its_directory() -> Result<()> {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("not/there");
    for round in 0..3 {
        let rounds = Aspen::open(&dir).await?.table::<u8, u8>("rounds");
        assert_eq!(rounds.scan().all().await?.len(), usize::from(round));
        rounds.put(round, &round).await?;
    }
    Ok(())
}

#[tokio::test]
async fn an_open_can_be_cancelled() -> Result<()> {
    for delay_ms in [0, 5, 20, 80] {
        let dir = tempfile::tempdir().unwrap();
        let delay = std::time::Duration::from_millis(delay_ms);
        drop(aspen_db::raw::core::runtime::timeout(delay, Aspen::open(dir.path())).await);
        Aspen::open(dir.path()).await?.close().await;
    }
    Ok(())
}

#[test]
fn a_runtime_that_ends_loses_nothing() -> Result<()> {
    let dir = tempfile::tempdir().unwrap();
    new_runtime().block_on(async { Aspen::open(dir.path()).await?.put("key", "kept").await })?;
    let found =
        new_runtime().block_on(async { Aspen::open(dir.path()).await?.get("key").await })?;
    assert_eq!(found.unwrap(), "kept");
    Ok(())
}

#[tokio::test]
async fn a_directory_has_one_user_and_a_closed_handle_fails() -> Result<()> {
    let dir = tempfile::tempdir().unwrap();
    let db = Aspen::open(dir.path()).await?;
    assert!(Aspen::open(dir.path()).await.unwrap_err().to_string().contains("in use"));
    assert!(db.ticket(Rights::Read).await.unwrap_err().to_string().contains("listen"));
    db.put("key", "value").await?;
    let (guard, mut watch) = (db.lock("lock").await?, db.watch("key").await?);
    db.clone().close().await;
    let late = db.transact(async |tx| tx.put("key", "late")).await;
    let errors = [
        db.get("key").await.unwrap_err(),
        late.unwrap_err(),
        guard.release().await.unwrap_err(),
        watch.try_next().await.unwrap_err(),
        db.ticket(Rights::Read).await.unwrap_err(),
    ];
    for error in errors {
        assert!(!error.is_retryable() && error.to_string().contains("closed"), "{error}");
    }
    assert_eq!(Aspen::open(dir.path()).await?.get("key").await?.unwrap(), "value");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_becomes_the_first_node_of_a_cluster() -> Result<()> {
    let parent = tempfile::tempdir().unwrap();
    let dir = |id: u64| parent.path().join(id.to_string());
    let node =
        |id| Aspen::builder(dir(id)).listen("127.0.0.1:0".parse().unwrap(), "a test's secret");
    Aspen::open(dir(1)).await?.put("key", "from before").await?;

    let first = node(1).open().await?;
    let ticket = first.ticket(Rights::Read).await?;
    assert!(Aspen::builder(dir(2)).join(2, &ticket).open().await.is_err());
    let second = node(2).join(2, &ticket).open().await?;
    assert_eq!(second.get("key").await?.unwrap(), "from before");
    let reader = Aspen::connect(&ticket).await?;
    assert_eq!(reader.put("key", "denied").await.unwrap_err().kind(), ErrorKind::Denied);

    // What outlives the node must not keep its port.
    second.clone().close().await;
    let refused = Aspen::open(dir(2)).await.unwrap_err();
    assert!(refused.to_string().contains("several nodes"), "{refused}");
    node(2).open().await?.put("key", "after a restart").await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn process_the_port_is_free_after_close_while_a_client_watches() -> Result<()> {
    let dir = tempfile::tempdir().unwrap();
    let node = Aspen::builder(dir.path()).listen("127.0.0.1:0".parse().unwrap(), "a secret");
    let db = node.clone().open().await?;
    let mut watch = Aspen::connect(db.ticket(Rights::Read).await?).await?.watch("key").await?;
    db.close().await;
    // This listens on the same port.
    let db = node.open().await?;
    db.put("key", "value").await?;
    assert!(watch.try_next().await?.is_some());
    Ok(())
}

#[tokio::test]
async fn a_damaged_directory_suggests_a_restore() -> Result<()> {
    let dir = tempfile::tempdir().unwrap();
    Aspen::open(dir.path()).await?.close().await;
    std::fs::write(dir.path().join("log.redb"), "damaged").unwrap();
    let error = Aspen::open(dir.path()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Corrupt);
    assert!(error.to_string().contains("restore a backup"), "{error}");
    Ok(())
}

/// The link stands in for the working directory, which all tests share.
#[tokio::test]
async fn the_path_is_resolved_only_once() -> Result<()> {
    let parent = tempfile::tempdir().unwrap();
    let link = parent.path().join("current");
    std::os::unix::fs::symlink(parent.path(), &link).unwrap();
    let db = Aspen::open(link.join("data")).await?;
    std::fs::remove_file(link).unwrap();
    db.put("key", "value").await?;
    assert_eq!(db.sql("SELECT key FROM kv").await?.rows().len(), 1);
    db.close().await;
    Ok(())
}
