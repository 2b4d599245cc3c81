//! Several handles on one directory. The Python package's tests also kill and fork the host.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use aspen_db::{Aspen, ErrorKind, Result, Rights};

async fn open(dir: &Path) -> Result<Aspen> {
    Aspen::builder(dir).shared().open().await
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_watches_and_locks_continue_across_takeovers() -> Result<()> {
    let dir = tempfile::tempdir().unwrap();
    let mut host = open(dir.path()).await?;
    let guest = Aspen::builder(dir.path()).guest().open().await?;
    let counts = guest.table::<u8, u8>("counts");
    let (mut changes, lock) = (counts.watch().await?, guest.lock("report").await?);
    for round in 0..2 {
        let next = open(dir.path()).await?;
        let (is_new, ()) = tokio::join!(counts.put_if_absent(round, &round), host.close());
        assert!(is_new?);
        assert_eq!(changes.try_next().await?.unwrap().into_parts(), (round, Some(round)));
        assert!(next.try_lock("report").await?.is_none());
        host = next;
    }
    assert_eq!(counts.count().await?, 2);
    lock.release().await
}

/// A node whose files stayed open after `close` later removed the next host's write-ahead log.
#[tokio::test(flavor = "multi_thread")]
async fn closing_releases_the_files_despite_a_suspended_call() -> Result<()> {
    let dir = tempfile::tempdir().unwrap();
    let host = open(dir.path()).await?;
    host.put("key", "1").await?;
    let mut suspended = Box::pin(host.put("key", "2"));
    let _ = futures_util::FutureExt::now_or_never(&mut suspended);
    host.clone().close().await;
    let mut files = fs::read_dir(dir.path().join("meta")).unwrap().flatten();
    assert!(!files.any(|file| file.file_name().to_string_lossy().ends_with("-wal")));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn other_options_are_refused() -> Result<()> {
    let dir = tempfile::tempdir().unwrap();
    let builder = || Aspen::builder(dir.path());
    let refusal = async |builder: aspen_db::Builder| builder.open().await.unwrap_err().to_string();
    assert!(refusal(builder().guest()).await.contains("has no host"));

    let host = open(dir.path()).await?;
    let listening = builder().shared().listen("127.0.0.1:0".parse().unwrap(), "a secret");
    assert!(refusal(listening).await.contains("without `listen`"));
    assert!(refusal(builder()).await.contains("in use"));
    assert_eq!(host.ticket(Rights::Read).await.unwrap_err().kind(), ErrorKind::Invalid);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ticket_is_private_in_a_public_directory() -> Result<()> {
    let dir = tempfile::tempdir().unwrap();
    let (path, other) = (dir.path().join("host.lock"), dir.path().join("other"));
    fs::write(&other, "kept").unwrap();
    fs::set_permissions(&other, Permissions::from_mode(0o644)).unwrap();
    std::os::unix::fs::symlink(&other, &path).unwrap();
    assert!(open(dir.path()).await.is_err());
    assert_eq!(fs::read(&other).unwrap(), b"kept");

    fs::rename(&other, &path).unwrap();
    let _host = open(dir.path()).await?;
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    Ok(())
}
