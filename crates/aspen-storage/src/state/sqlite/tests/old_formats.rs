//! Tests of the formats 4 to 6, which are rewritten at open.

use std::path::Path;

use aspen_core::{
    Command, CommitStep, KeyRange, LeaseId, Operation, PartState, PartsRequest, Proposal, Revision,
    ShardId, Transaction, TransactionId, Value,
};
use rusqlite::OpenFlags;

use super::support::{GROUP, compact, database, entry, key, open, options, put, transaction};
use crate::state::sqlite::checksums::vfs;
use crate::state::sqlite::disk::keys::undo_value_sql;
use crate::state::sqlite::disk::schema;
use crate::state::sqlite::files::Files;
use crate::state::{SqliteStateMachine, StateError, StateFormat, StateMachine, check_dir};

const KEYS_IN_A_TABLE: &str = "
    COMMIT; DROP TABLE block; DROP TABLE run; DROP TABLE kept_run; DROP TABLE manifest;
    CREATE TABLE current (
        key BLOB PRIMARY KEY, mod_revision INTEGER NOT NULL, create_revision INTEGER NOT NULL,
        version INTEGER NOT NULL, lease INTEGER, large INTEGER, value BLOB) WITHOUT ROWID";

/// Replaces a closed state by the file that an earlier release would have written.
pub(super) fn downgrade(dir: &Path, format: u32) {
    let (files, old) = (Files::new(dir), dir.join("old"));
    let target = vfs::connect(&old, OpenFlags::default()).unwrap();
    target.pragma_update(None, "page_size", 4096).unwrap();
    if format == 6 {
        vfs::enable_checksums(&target).unwrap();
    }
    schema::initialize(&target, GROUP).unwrap();
    target.execute_batch(KEYS_IN_A_TABLE).unwrap();
    drop(target);
    let source = database(dir);
    source.execute("ATTACH ? AS old", [old.to_str()]).unwrap();
    let tables = "register session lease leased pin pinned txn part large_value current";
    let copy = |table| format!("REPLACE INTO old.{table} SELECT * FROM main.{table};");
    let (copies, value) = (String::from_iter(tables.split(' ').map(copy)), undo_value_sql());
    let sql = format!(
        "PRAGMA old.journal_mode = OFF; {copies}
         INSERT INTO old.undo SELECT revision, key, deletes, mod_revision, create_revision,
             version, lease, large, {value} FROM main.undo;
         UPDATE old.meta SET value = {format} WHERE name = 'format';"
    );
    source.execute_batch(&sql).unwrap();
    drop(source);
    let generation = files.generation().unwrap().unwrap();
    for suffix in ["-wal", "-shm"] {
        let _ = std::fs::remove_file(dir.join(format!("state-{generation}.db{suffix}")));
    }
    std::fs::rename(old, files.database(generation)).unwrap();
    if format == 4 {
        let sql = "DROP TABLE ended_lease; DROP TABLE part; \
                   ALTER TABLE register DROP COLUMN parts_floor";
        database(dir).execute_batch(sql).unwrap();
    }
}

fn format_of(dir: &Path) -> u32 {
    let sql = "SELECT value FROM meta WHERE name = 'format'";
    database(dir).query_row(sql, [], |row| row.get(0)).unwrap()
}

fn plain(command: Command) -> Proposal {
    Proposal { session: None, command }
}

#[tokio::test]
async fn a_check_changes_nothing_and_a_rewrite_makes_a_comparison_due() {
    for format in 4..=6 {
        let dir = tempfile::tempdir().unwrap();
        let machine = open(dir.path());
        machine.apply(vec![entry(1, vec![transaction(vec![put(1, "a")])])]).await.unwrap();
        machine.close().await.unwrap();
        downgrade(dir.path(), format);
        assert_eq!(check_dir(dir.path()).unwrap(), Vec::<String>::new());
        assert_eq!(format_of(dir.path()), format);
        let machine = open(dir.path());
        assert_eq!(
            (machine.revision().get(), machine.files().upkeep().unwrap().verified_ms()),
            (1, 0)
        );
        machine.close().await.unwrap();
        assert_eq!(format_of(dir.path()), 7);
        assert!(!dir.path().join("state-1.db").exists());
    }
}

/// A watch of several shards asks for the parts of transactions since its position. An upgraded
/// state cannot tell those of its past, and says so; the later ones outlive restarts and snapshots.
#[tokio::test]
async fn a_state_of_format_4_lists_parts_from_its_upgrade_on() {
    let dir = tempfile::tempdir().unwrap();
    let machine = open(dir.path());
    machine.apply(vec![entry(1, vec![transaction(vec![put(1, "old")])])]).await.unwrap();
    machine.close().await.unwrap();
    drop(machine);
    downgrade(dir.path(), 4);
    assert_eq!(check_dir(dir.path()).unwrap(), Vec::<String>::new());
    let machine = open(dir.path());
    let id = TransactionId { begun_ms: 1, nonce: [1; 16] };
    let (coordinator, lock_ms) = (ShardId::new(1), 1_000);
    let part = Transaction { success: vec![put(1, "new")], ..Transaction::default() };
    let prepare = CommitStep::Prepare { id, coordinator, lock_ms, transaction: part };
    let finish = CommitStep::Finish { id, commit: true };
    let steps = vec![plain(Command::Commit(prepare)), plain(Command::Commit(finish))];
    machine.apply(vec![entry(2, steps)]).await.unwrap();
    let (old, new) = (Revision::new(1), Revision::new(2));
    let request = |after| PartsRequest {
        after,
        through: new,
        transactions: vec![id],
        range: KeyRange::all(),
    };
    let listed = machine.locks().parts(request(old)).await.unwrap();
    let part = &listed.parts[0];
    assert_eq!((part.revision, part.transaction, part.deciding_shard), (new, id, coordinator));
    let applied = PartState::Applied { revision: Some(new), participants: Vec::new() };
    assert_eq!(listed.states, [applied]);
    let early = machine.locks().parts(request(Revision::ZERO)).await;
    assert!(matches!(early, Err(StateError::Compacted { .. })), "{early:?}");
    let snapshot = machine.snapshots().build_snapshot().await.unwrap();
    machine.close().await.unwrap();
    drop(machine);
    let (reopened, other) = (open(dir.path()), tempfile::tempdir().unwrap());
    assert_eq!(reopened.locks().parts(request(old)).await.unwrap(), listed);
    let installed = open(other.path());
    let incoming = installed.snapshots().incoming_path();
    std::fs::copy(&snapshot.path, &incoming).unwrap();
    installed.snapshots().install_snapshot(incoming).await.unwrap();
    assert_eq!(installed.locks().parts(request(old)).await.unwrap(), listed);
    let compacted = installed.locks().parts(request(Revision::ZERO)).await;
    assert!(matches!(compacted, Err(StateError::Compacted { .. })), "{compacted:?}");
    installed.apply(vec![entry(3, vec![compact(new)])]).await.unwrap();
    assert_eq!(installed.locks().parts(request(new)).await.unwrap().parts, []);
    assert_eq!(installed.integrity().check_integrity().await.unwrap(), Vec::<String>::new());
}

/// A rebuilt replica ended cross-shard watches as compacted, although it had their history.
#[tokio::test]
async fn a_snapshot_shows_that_its_history_has_no_parts() {
    let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (source, target) = (open(from.path()), open(to.path()));
    source.apply(vec![entry(1, vec![transaction(vec![put(1, "a")])])]).await.unwrap();
    let (snapshot, incoming) =
        (source.snapshots().build_snapshot().await.unwrap(), target.snapshots().incoming_path());
    std::fs::copy(&snapshot.path, &incoming).unwrap();
    target.snapshots().install_snapshot(incoming).await.unwrap();
    let (after, through, range) = (Revision::ZERO, Revision::new(1), KeyRange::all());
    let request = PartsRequest { after, through, transactions: Vec::new(), range };
    assert_eq!(target.locks().parts(request).await.unwrap().parts, []);
}

#[tokio::test]
async fn what_is_wrong_with_leases_on_disk_is_found() {
    let lease = LeaseId::new(7);
    for damage in [
        "DELETE FROM lease",
        "DELETE FROM leased",
        "INSERT INTO leased VALUES (7, CAST('key-00002' AS BLOB))",
        "UPDATE current SET lease = NULL",
    ] {
        let dir = tempfile::tempdir().unwrap();
        let machine = open(dir.path());
        let attach = Operation::Put { key: key(1), value: Value::default(), lease: Some(lease) };
        let proposals = vec![
            plain(Command::GrantLease { lease, ttl_ms: 1_000 }),
            transaction(vec![attach, put(2, "b")]),
        ];
        machine.apply(vec![entry(1, proposals)]).await.unwrap();
        machine.close().await.unwrap();
        downgrade(dir.path(), 5);
        assert_eq!(check_dir(dir.path()).unwrap(), Vec::<String>::new());
        database(dir.path()).execute_batch(damage).unwrap();
        assert!(!check_dir(dir.path()).unwrap().is_empty(), "{damage}");
        // Checksums would certify it.
        let format = StateFormat::SortedRuns;
        let opened = SqliteStateMachine::open_in_format(dir.path(), GROUP, options(), format);
        assert!(matches!(opened, Err(StateError::Corrupt(_))), "{damage}");
        assert_eq!(format_of(dir.path()), 5);
    }
}
