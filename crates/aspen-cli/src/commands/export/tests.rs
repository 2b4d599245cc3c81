#![allow(clippy::unwrap_used, clippy::panic)]

use aspen_core::{Key, LeaseId, Leases, MemoryStore, Operation, Value, WriteCommand};
use clap::Parser;

use super::*;
use crate::args::{Cli, Command};
use crate::output::tests::Captured;

/// Exports to a file; answers what it holds and what was printed.
async fn export_to(store: &Arc<MemoryStore>, path: &Path, rest: &str) -> Result<String, CliError> {
    let line = format!("aspen export {} --format tsv {rest}", path.display());
    let cli = Cli::try_parse_from(line.split_whitespace()).unwrap();
    let Command::Export(args) = cli.command else { panic!("another command") };
    let mut output = Output::new(cli.global.json, Box::new(Captured::default()));
    run(store, &Default::default(), args, &mut output).await?;
    Ok(fs::read_to_string(path).unwrap())
}

async fn set(store: &MemoryStore, value: &str) -> Revision {
    let (key, value) = (Key::try_from("a").unwrap(), Value::try_from(value).unwrap());
    store.set(key, value).await.unwrap().revision
}

#[tokio::test]
async fn an_export_lets_its_revision_go_when_it_ends() {
    let (store, dir) = (Arc::new(MemoryStore::new()), tempfile::tempdir().unwrap());
    set(&store, "old").await;
    assert_eq!(export_to(&store, &dir.path().join("now"), "").await.unwrap(), "a\told\n");
    let failed = export_to(&store, &dir.path().join("no/such/directory"), "").await;
    assert!(failed.is_err());
    assert!(store.pinned_revisions().is_empty());
    assert_eq!(store.list().await.unwrap(), Vec::<LeaseId>::new());
}

#[tokio::test]
async fn the_pinned_revision_is_the_one_that_is_exported() {
    let (store, dir) = (Arc::new(MemoryStore::new()), tempfile::tempdir().unwrap());
    let old = set(&store, "old").await;
    let pinned = snapshot(&store, &KeyRange::all(), Some(old)).await.unwrap();
    assert_eq!((pinned.is_pinned(), pinned.revision()), (true, old));
    store.compact(set(&store, "new").await).unwrap();
    let path = dir.path().join("past");
    assert_eq!(export_to(&store, &path, "--at 1").await.unwrap(), "a\told\n");
    pinned.release().await.unwrap();
    let gone = export_to(&store, &path, "--at 1").await.unwrap_err();
    assert!(gone.to_string().contains("compacted"), "{gone}");
}

/// A restored lock was held for ever: its key came back without the lease that ends it.
#[tokio::test]
async fn keys_that_expire_need_a_choice() {
    let (store, dir) = (Arc::new(MemoryStore::new()), tempfile::tempdir().unwrap());
    set(&store, "stays").await;
    let (key, value) = (Key::try_from("lock").unwrap(), Value::try_from("me").unwrap());
    let operations = vec![Operation::PutTtl { key, value, ttl_ms: 3_600_000 }];
    store.write(WriteCommand::Batch { operations }).await.unwrap();
    let path = dir.path().join("backup");
    let refused = export_to(&store, &path, "").await.unwrap_err().to_string();
    assert!(refused.contains("key lock has a TTL"), "{refused}");
    assert_eq!(export_to(&store, &path, "--without-leased").await.unwrap(), "a\tstays\n");
    let all = export_to(&store, &path, "--with-leased").await.unwrap();
    assert_eq!(all, "a\tstays\nlock\tme\n");
}

#[tokio::test]
async fn an_export_replaces_the_file_that_a_link_names() {
    let (store, dir) = (Arc::new(MemoryStore::new()), tempfile::tempdir().unwrap());
    set(&store, "linked").await;
    let (link, file) = (dir.path().join("link"), dir.path().join("file"));
    std::os::unix::fs::symlink("file", &link).unwrap();
    assert_eq!(export_to(&store, &link, "").await.unwrap(), "a\tlinked\n");
    assert!(fs::symlink_metadata(&file).unwrap().is_file());
    assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
}

#[tokio::test]
async fn a_failed_export_leaves_the_old_file() {
    let (store, dir) = (Arc::new(MemoryStore::new()), tempfile::tempdir().unwrap());
    let path = dir.path().join("backup");
    set(&store, "old").await;
    export_to(&store, &path, "").await.unwrap();
    let value = Value::new(vec![0xff]).unwrap();
    store.set(Key::try_from("b").unwrap(), value).await.unwrap();
    let refused = export_to(&store, &path, "").await.unwrap_err().to_string();
    assert!(refused.contains("key b") && refused.contains("jsonl"), "{refused}");
    assert_eq!(fs::read_to_string(&path).unwrap(), "a\told\n");
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}

#[tokio::test]
async fn spreadsheets_learn_the_encoding_and_run_nothing() {
    let (store, dir) = (Arc::new(MemoryStore::new()), tempfile::tempdir().unwrap());
    set(&store, "=1+1").await;
    let path = dir.path().join("sheet");
    assert_eq!(export_to(&store, &path, "").await.unwrap(), "a\t'=1+1\n");
    assert_eq!(export_to(&store, &path, "--exact").await.unwrap(), "a\t=1+1\n");
    let sheet = export_to(&store, &path, "--spreadsheet --header").await.unwrap();
    assert_eq!(sheet, "\u{feff}key\tvalue\na\t'=1+1\n");
}
