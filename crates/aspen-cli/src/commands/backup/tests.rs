#![allow(clippy::unwrap_used, clippy::panic)]

use std::fs::File;
use std::os::unix::fs::{PermissionsExt, symlink};

use aspen_backup::BackupReader;
use aspen_client::sharding::ShardedStore;
use aspen_core::{Key, KeyValueStore, MemoryStore, Value};
use rustix::process::Signal;
use tokio::sync::mpsc;

use super::*;

/// Backs up a store with one key, while these signals arrive.
async fn back_up_to(path: &Path, signals: &[Signal]) -> Result<(), CliError> {
    let store = Arc::new(MemoryStore::new());
    store.set(Key::try_from("a").unwrap(), Value::try_from("1").unwrap()).await.unwrap();
    let shards = StoreShards::new(&ShardedStore::new(vec![store]).unwrap());
    let (send, arriving) = mpsc::channel(signals.len().max(1));
    signals.iter().for_each(|signal| send.try_send(*signal).unwrap());
    write(&shards, path, false, &mut Interrupts::from(arriving)).await.map(drop)
}

#[tokio::test]
async fn a_backup_replaces_the_file_that_a_link_names_and_is_private() {
    let dir = tempfile::tempdir().unwrap();
    let (link, file) = (dir.path().join("link"), dir.path().join("file"));
    fs::write(&file, "ASPENBAK of yesterday").unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).unwrap();
    symlink("file", &link).unwrap();
    back_up_to(&link, &[]).await.unwrap();
    assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    BackupReader::open(File::open(&file).unwrap()).unwrap().verify().unwrap();
}

#[tokio::test]
async fn an_interrupted_backup_leaves_nothing_behind() {
    let dir = tempfile::tempdir().unwrap();
    let interrupted = back_up_to(&dir.path().join("backup"), &[Signal::INT]).await.unwrap_err();
    assert!(interrupted.to_string().contains("signal 2"), "{interrupted}");
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}
