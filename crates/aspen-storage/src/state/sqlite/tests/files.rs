//! Tests of the files on disk: leftovers, foreign and damaged files, locks.

use std::path::Path;

use aspen_core::{GroupId, Key, KeyRange, Operation, Revision, runtime};

use super::support::{
    GROUP, compact, database, entry, key, open, open_with, options, put, transaction,
};
use crate::state::StateFormat;
use crate::state::sqlite::{SqliteStateMachine, StateOptions, check_dir};
use crate::state::{StateError, StateMachine};

async fn one_key(dir: &Path) {
    let machine = open(dir);
    machine.apply(vec![entry(1, vec![transaction(vec![put(1, "a")])])]).await.unwrap();
    machine.close().await.unwrap();
}

fn fails(dir: &Path, group: GroupId) -> StateError {
    match SqliteStateMachine::open_in_format(dir, group, options(), StateFormat::SortedRuns) {
        Err(error) => error,
        Ok(_) => panic!("it opened"),
    }
}

async fn value(machine: &SqliteStateMachine, key: Key) -> Option<Vec<u8>> {
    let read = machine.read(vec![(vec![key], None)]).await.pop().unwrap().unwrap();
    read.values[0].as_ref().map(|entry| entry.value.as_bytes().to_vec())
}

#[tokio::test]
async fn a_closed_state_comes_back() {
    let dir = tempfile::tempdir().unwrap();
    one_key(dir.path()).await;
    let machine = open(dir.path());
    assert_eq!(machine.applied().position, Some(super::support::position(1)));
    assert_eq!(machine.revision(), Revision::new(1));
    assert_eq!(value(&machine, key(1)).await.as_deref(), Some(&b"a"[..]));
    machine.close().await.unwrap();
    assert_eq!(check_dir(dir.path()).unwrap(), Vec::<String>::new());
    let late = machine.apply(vec![entry(2, vec![])]).await;
    assert!(matches!(late, Err(StateError::Stopped(_))));
}

#[tokio::test]
#[allow(unsafe_code, reason = "rusqlite has no interface for SQLite's memory")]
async fn a_closed_state_has_nothing_left_to_free_in_sqlite() {
    // SQLite's count is that of the process, which `cargo test` shares among tests.
    if !std::env::args().any(|argument| argument == "--exact") {
        let mut alone = std::process::Command::new(std::env::current_exe().unwrap());
        let output = alone.args(["--exact", std::thread::current().name().unwrap()]).output();
        let report = String::from_utf8(output.unwrap().stdout).unwrap();
        return assert!(report.contains("ok. 1 passed"), "{report}");
    }
    // SAFETY: the function takes no arguments, and may be called at any time.
    let used = || unsafe { rusqlite::ffi::sqlite3_memory_used() };
    let dir = tempfile::tempdir().unwrap();
    let machine = open(dir.path());
    assert!(value(&machine, key(1)).await.is_none() && used() > 0);
    machine.close().await.unwrap();
    assert_eq!(used(), 0);
}

#[tokio::test]
async fn a_closed_state_leaves_the_files_to_their_next_owner() {
    let dir = tempfile::tempdir().unwrap();
    one_key(dir.path()).await;
    let (machine, wal) = (open(dir.path()), dir.path().join("state-1.db-wal"));
    assert!(value(&machine, key(1)).await.is_some());
    machine.close().await.unwrap();
    assert!(!wal.exists(), "a connection is still open");
    assert!(machine.core.connections.permit().is_err());
    std::fs::write(&wal, "the next owner's").unwrap();
    assert!(matches!(machine.close().await, Err(StateError::Stopped(_))));
    drop(machine);
    assert!(wal.exists());
}

#[tokio::test]
async fn leftovers_of_interrupted_steps_are_removed() {
    let dir = tempfile::tempdir().unwrap();
    one_key(dir.path()).await;
    let leftovers = [
        "state-2.db.tmp",
        "state-2.db.tmp-journal",
        "state-0.db",
        "state-0.db-wal",
        "snapshots/incoming-3",
        "snapshots/00000000000000000009.snapshot.tmp",
    ];
    for name in leftovers {
        std::fs::write(dir.path().join(name), b"half").unwrap();
    }
    std::fs::write(dir.path().join("notes.txt"), b"the operator's").unwrap();
    let machine = open(dir.path());
    for name in leftovers {
        assert!(!dir.path().join(name).exists(), "{name}");
    }
    assert!(dir.path().join("notes.txt").exists());
    assert_eq!(value(&machine, key(1)).await.as_deref(), Some(&b"a"[..]));
}

#[tokio::test]
async fn another_group_and_a_newer_format_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    open(dir.path()).close().await.unwrap();
    let other = fails(dir.path(), GroupId::META);
    assert!(matches!(&other, StateError::Incompatible(it) if it.contains("shard-3")), "{other}");
    let database = database(dir.path());
    database.execute("UPDATE meta SET value = 9 WHERE name = 'format'", []).unwrap();
    database.execute("UPDATE meta SET value = '7.1' WHERE name = 'aspen_version'", []).unwrap();
    drop(database);
    let newer = fails(dir.path(), GROUP);
    assert!(matches!(&newer, StateError::Incompatible(it) if it.contains("Aspen 7.1")), "{newer}");
}

#[tokio::test]
async fn what_is_no_database_is_corrupt() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("state-1.db"), vec![b'x'; 9000]).unwrap();
    let error = fails(dir.path(), GROUP);
    assert!(matches!(&error, StateError::Corrupt(it) if it.contains("state-1.db")), "{error}");
}

#[tokio::test]
async fn damaged_pages_are_found_by_the_check() {
    let dir = tempfile::tempdir().unwrap();
    let machine = open(dir.path());
    let puts = (0..2_000).map(|it| put(it, "a value of some length")).collect();
    machine.apply(vec![entry(1, vec![transaction(puts)])]).await.unwrap();
    machine.close().await.unwrap();
    drop(machine);
    let path = dir.path().join("state-1.db");
    let mut bytes = std::fs::read(&path).unwrap();
    let middle = bytes.len() / 2 / 4096 * 4096;
    bytes[middle..middle + 64].fill(0xa5);
    std::fs::write(&path, bytes).unwrap();
    assert!(!check_dir(dir.path()).unwrap().is_empty());
}

#[tokio::test]
async fn one_directory_has_one_user() {
    let dir = tempfile::tempdir().unwrap();
    let machine = open(dir.path());
    let second = crate::state::sqlite::files::Files::new(dir.path()).lock(1);
    assert!(matches!(second, Err(StateError::InUse(_))));
    machine.close().await.unwrap();
    crate::state::sqlite::files::Files::new(dir.path()).lock(1).unwrap();
}

#[tokio::test]
async fn what_the_horizon_passed_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    let machine = open(dir.path());
    let large = "x".repeat(5_000);
    for index in 1..=20 {
        let delete = Operation::Delete { key: key(2) };
        let second = if index % 2 == 0 { delete } else { put(2, &large) };
        let proposal = transaction(vec![put(1, &large), second]);
        machine.apply(vec![entry(index, vec![proposal])]).await.unwrap();
        machine.flush().await.unwrap();
    }
    machine.apply(vec![entry(21, vec![compact(Revision::new(20))])]).await.unwrap();
    machine.flush().await.unwrap();
    // The maintenance after a flush ends before the next job of its thread.
    machine.flush().await.unwrap();
    machine.close().await.unwrap();
    let database = database(dir.path());
    let count = |table: &str| -> i64 {
        database.query_row(&format!("SELECT count(*) FROM {table}"), [], |row| row.get(0)).unwrap()
    };
    // A deletion waits for the next merge.
    let keys = "current WHERE version > 0";
    assert_eq!((count(keys), count("undo"), count("large_value")), (1, 0, 1));
}

/// If files only grew, a disk full of a store's own data would stay full whatever is deleted, and
/// puts would be refused for ever. Only the deletions are written here.
#[tokio::test(flavor = "multi_thread")]
async fn the_room_of_what_was_removed_goes_back_to_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let options = StateOptions { flush_interval_ms: 1, ..options() };
    let machine = open_with(dir.path(), options);
    let large = "x".repeat(5_000);
    let puts = (0..100).map(|number| put(number, &large)).collect();
    machine.apply(vec![entry(1, vec![transaction(puts)])]).await.unwrap();
    machine.flush().await.unwrap();
    machine.flush().await.unwrap();
    let len_bytes = || std::fs::metadata(dir.path().join("state-1.db")).unwrap().len();
    let full = len_bytes();
    assert!(full > 100 * 5_000, "{full}");
    let mut progress = machine.core.progress.subscribe();
    let delete = transaction(vec![Operation::DeleteRange { range: KeyRange::all() }]);
    machine.apply(vec![entry(2, vec![delete, compact(Revision::new(2))])]).await.unwrap();
    let shrinks = async {
        while len_bytes() > full / 2 {
            progress.changed().await.unwrap();
        }
    };
    runtime::timeout(std::time::Duration::from_secs(60), shrinks).await.unwrap();
    assert_eq!(machine.integrity().check_integrity().await.unwrap(), Vec::<String>::new());
}

async fn tables() -> Vec<String> {
    let dir = tempfile::tempdir().unwrap();
    open(dir.path()).close().await.unwrap();
    let database = database(dir.path());
    let pragma = |name| database.pragma_query_value(None, name, |row| row.get::<_, i64>(0));
    let pragmas = ["application_id", "page_size", "auto_vacuum"].map(|name| pragma(name).unwrap());
    assert_eq!(pragmas, [0x4153_504e, 4096, 2]);
    let sql = "SELECT it.name || ': ' || group_concat(
                   of.name || ' ' || lower(of.type) || iif(of.pk, '*', ''), ', ')
               FROM sqlite_schema it, pragma_table_info(it.name) of
               WHERE it.type = 'table' GROUP BY it.name ORDER BY it.name";
    let mut select = database.prepare(sql).unwrap();
    let tables = select.query_map([], |row| row.get::<_, String>(0)).unwrap();
    tables.map(Result::unwrap).collect()
}

/// A test that fails here means that older databases need an upgrade, and a new format number.
#[tokio::test]
async fn the_schema_is_pinned() {
    let version = "mod_revision integer, create_revision integer, version integer, lease integer, \
                   large integer, value blob";
    let expected = [
        "block: id integer*, data blob".to_owned(),
        "ended_lease: lease integer*, ttl_ms integer, revision integer".to_owned(),
        "kept_run: first_block integer*, end_block integer, bytes integer, until integer"
            .to_owned(),
        "large_value: id integer*, value blob".to_owned(),
        "lease: lease integer*, grant_number integer, ttl_ms integer".to_owned(),
        "leased: lease integer*, key blob*".to_owned(),
        "manifest: one integer*, version integer".to_owned(),
        "meta: name text*, value ".to_owned(),
        "part: revision integer*, id blob*, part blob".to_owned(),
        "pin: revision integer*, lease integer*".to_owned(),
        format!("pinned: key blob*, revision integer*, {version}"),
        "register: one integer*, revision integer, horizon integer, clock_ms integer, \
         applied_index integer, applied_marker blob, membership_index integer, \
         membership_marker blob, membership blob, lease_grants integer, abort_floor_ms integer, \
         parts_floor integer"
            .to_owned(),
        "run: first_block integer*, segment blob, bytes integer, records integer, \
         deletions integer, last_deletion integer, partitions blob"
            .to_owned(),
        "session: client blob*, session blob".to_owned(),
        "txn: id blob*, state blob".to_owned(),
        format!("undo: revision integer*, key blob*, deletes integer, {version}"),
    ];
    assert_eq!(tables().await, expected);
}
