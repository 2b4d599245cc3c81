//! Tests of a state whose files someone else reads, moves or removes.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use aspen_core::SqlRequest;
use rusqlite::Connection;

use super::support::{entry, open, put, transaction};
use crate::state::StateMachine;
use crate::state::sqlite::database_lock::DatabaseLock;
use crate::state::sqlite::{SqliteStateMachine, check_dir};

pub(super) async fn with_keys(dir: &Path, count: u32) -> Arc<SqliteStateMachine> {
    let machine = open(dir);
    for number in 1..=count {
        let puts = vec![transaction(vec![put(number, "v")])];
        machine.apply(vec![entry(number.into(), puts)]).await.unwrap();
    }
    machine.flush().await.unwrap();
    machine
}

#[tokio::test]
async fn a_swapped_directory_is_neither_read_nor_changed() {
    let parent = tempfile::tempdir().unwrap();
    let [own, other, aside] = ["own", "other", "aside"].map(|name| parent.path().join(name));
    let second = with_keys(&other, 5).await;
    let snapshot = second.snapshots().build_snapshot().await.unwrap().path;
    let snapshot = own.join(snapshot.strip_prefix(&other).unwrap());
    second.close().await.unwrap();
    let machine = with_keys(&own, 1).await;
    fs::rename(&own, &aside).unwrap();
    fs::rename(&other, &own).unwrap();
    let count_files = || fs::read_dir(&own).unwrap().count();
    let files = count_files();

    let errors = [
        machine.integrity().check_files().unwrap_err().to_string(),
        machine.sql(SqlRequest::new("SELECT key FROM kv")).await.unwrap_err().to_string(),
        machine.snapshots().build_snapshot().await.unwrap_err().to_string(),
        machine.snapshots().install_snapshot(snapshot.clone()).await.unwrap_err().to_string(),
        machine.snapshots().remove_snapshots().await.unwrap_err().to_string(),
        machine.integrity().check_integrity().await.unwrap_err().to_string(),
        machine.integrity().set_disputed(true).await.unwrap_err().to_string(),
    ];
    for error in errors {
        assert!(error.contains("own was replaced"), "{error}");
    }
    machine.close().await.unwrap();
    assert!(count_files() == files && snapshot.exists());
    assert_eq!([&own, &aside].map(|dir| open(dir).revision().get()), [5, 1]);
}

#[tokio::test]
async fn a_removed_write_ahead_log_is_reported_and_closing_saves_its_data() {
    let dir = tempfile::tempdir().unwrap();
    let machine = with_keys(dir.path(), 3).await;
    fs::remove_file(dir.path().join("state-1.db-wal")).unwrap();
    let error = machine.snapshots().build_snapshot().await.unwrap_err().to_string();
    assert!(error.contains("state-1.db-wal was moved or removed"), "{error}");
    assert_eq!(machine.integrity().damage(), None);
    machine.close().await.unwrap();
    assert_eq!(open(dir.path()).revision().get(), 3);
}

#[tokio::test]
async fn the_check_follows_the_generation() {
    let dir = tempfile::tempdir().unwrap();
    let machine = open(dir.path());
    machine.integrity().check_files().unwrap();
    machine
        .snapshots()
        .install_snapshot(machine.snapshots().build_snapshot().await.unwrap().path)
        .await
        .unwrap();
    machine.integrity().check_files().unwrap();
    let (path, copy) = (dir.path().join("state-2.db"), dir.path().join("copy"));
    fs::copy(&path, &copy).unwrap();
    fs::rename(&copy, &path).unwrap();
    assert!(
        machine
            .integrity()
            .check_files()
            .unwrap_err()
            .to_string()
            .contains("state-2.db was replaced")
    );
}

/// A Rust host shares Aspen's SQLite, so no lock refuses it. Its checkpoint writes no checksums.
#[tokio::test]
async fn a_connection_of_the_host_may_outlive_the_state() {
    let dir = tempfile::tempdir().unwrap();
    let machine = with_keys(dir.path(), 3).await;
    let host = Connection::open(dir.path().join("state-1.db")).unwrap();
    let count = host.query_row("SELECT count(*) FROM undo", [], |row| row.get::<_, i64>(0));
    assert_eq!(count.unwrap(), 3);
    machine.close().await.unwrap();
    drop(host);
    assert_eq!(check_dir(dir.path()).unwrap(), Vec::<String>::new());
}

#[tokio::test]
async fn a_new_generation_is_locked() {
    let dir = tempfile::tempdir().unwrap();
    let machine = open(dir.path());
    machine
        .snapshots()
        .install_snapshot(machine.snapshots().build_snapshot().await.unwrap().path)
        .await
        .unwrap();
    let error = DatabaseLock::acquire(&dir.path().join("state-2.db")).unwrap_err();
    std::assert_matches!(error, crate::StateError::InUse(_));
}
