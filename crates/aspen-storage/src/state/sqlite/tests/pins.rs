//! Tests of the history that pins keep in the on-disk state, and of its removal.

use std::path::Path;

use aspen_core::{
    Command, KeyRange, LeaseId, Operation, Proposal, Revision, SCAN_RESULTS_MAX, ScanOrder,
    ScanRequest, Value,
};
use rusqlite::Connection;

use super::support::{GROUP, compact, database, entry, key, open, options, put, transaction};
use crate::state::sqlite::compaction::history::{compact_chunk, compacted_through, unsynced};
use crate::state::sqlite::disk::keys::KeyRuns;
use crate::state::sqlite::disk::registers::Registers;
use crate::state::sqlite::disk::schema::{self, Role};
use crate::state::sqlite::disk::sql::from_sql;
use crate::state::sqlite::read::view::DiskView;
use crate::state::sqlite::runs::{ExpiredThrough, Urgency};
use crate::state::{StateError, StateMachine};

const LEASE: LeaseId = LeaseId::new(7);

fn plain(command: Command) -> Proposal {
    Proposal { session: None, command }
}

fn grant_and_pin() -> Vec<Proposal> {
    vec![
        plain(Command::GrantLease { lease: LEASE, ttl_ms: 1_000 }),
        plain(Command::PinRevision { lease: LEASE, revision: None }),
    ]
}

fn rows(dir: &Path, table: &str) -> u64 {
    let sql = format!("SELECT count(*) FROM {table}");
    database(dir).query_row(&sql, [], |row| row.get::<_, i64>(0)).unwrap().cast_unsigned()
}

/// Flushes, and waits for the maintenance that follows: it ends before the next flush begins.
async fn flush_and_maintain(machine: &dyn StateMachine) {
    machine.flush().await.unwrap();
    machine.flush().await.unwrap();
}

fn long(fill: u8) -> Value {
    Value::new(vec![fill; 3_000]).unwrap()
}

#[tokio::test]
async fn what_a_pin_holds_is_freed_when_it_ends() {
    let dir = tempfile::tempdir().unwrap();
    let machine = open(dir.path());
    let write = |fill| (0..20).map(|n| Operation::put(key(n), long(fill))).collect();
    let mut first = vec![transaction(write(1))];
    first.extend(grant_and_pin());
    machine.apply(vec![entry(1, first)]).await.unwrap();
    machine.flush().await.unwrap();
    // The horizon passes changes in the on-disk state, in one flush with them, and deletions.
    machine.apply(vec![entry(2, vec![transaction(write(2))])]).await.unwrap();
    machine.flush().await.unwrap();
    let delete = (0..5).map(|n| Operation::Delete { key: key(n) }).collect();
    let (pinned, horizon) = (Revision::new(1), Revision::new(4));
    let last = vec![transaction(write(3)), transaction(delete), compact(horizon)];
    machine.apply(vec![entry(3, last)]).await.unwrap();
    flush_and_maintain(&*machine).await;
    let counts = |dir: &Path| ["pinned", "undo", "large_value"].map(|table| rows(dir, table));
    assert_eq!(counts(dir.path()), [20, 0, 35]);
    let page = machine.scan(ScanRequest::new(KeyRange::all()), Some(pinned)).await.unwrap();
    assert!(page.entries.iter().all(|entry| entry.value == long(1)));
    assert_eq!(page.entries.len(), 20);
    let requested = pinned.next();
    let between = machine.scan(ScanRequest::new(KeyRange::all()), Some(requested)).await;
    assert!(matches!(between, Err(StateError::Compacted { .. })), "{between:?}");
    assert_eq!(machine.integrity().check_integrity().await.unwrap(), Vec::<String>::new());

    let revoke = plain(Command::RevokeLease { lease: LEASE });
    machine.apply(vec![entry(4, vec![revoke])]).await.unwrap();
    flush_and_maintain(&*machine).await;
    assert_eq!(counts(dir.path()), [0, 0, 15]);
    assert_eq!(machine.integrity().check_integrity().await.unwrap(), Vec::<String>::new());
}

/// Deleted and created again, and deleted: the row of the last deletion must not go before what
/// leads to it, or a pin between the two would not find its key for a while.
#[tokio::test]
async fn a_pin_reads_the_same_between_the_chunks_of_compaction() {
    const KEYS: u32 = 2_500;
    let dir = tempfile::tempdir().unwrap();
    let (machine, keys) = (open(dir.path()), KeyRuns::new());
    let puts = |value: &str| transaction((0..KEYS).map(|n| put(n, value)).collect());
    let delete = || transaction(vec![Operation::DeleteRange { range: KeyRange::all() }]);
    let mut proposals = vec![puts("first"), delete(), puts("second")];
    proposals.extend(grant_and_pin());
    proposals.extend([delete(), puts("third"), delete()]);
    machine.apply(vec![entry(1, proposals)]).await.unwrap();
    let horizon = machine.revision();
    machine.close().await.unwrap();
    drop(machine);

    let path = dir.path().join("state-1.db");
    let connection = schema::open(&path, Role::Writer, &options()).unwrap();
    schema::check_identity(&connection, &path, Some(GROUP)).unwrap();
    connection.execute("UPDATE register SET horizon = ?", [horizon.get().cast_signed()]).unwrap();
    let pins = Registers::load(&connection).unwrap().pins;
    let mut chunks = 0;
    loop {
        for order in [ScanOrder::Forward, ScanOrder::Reverse] {
            assert_eq!(
                read_at(&connection, &keys, Revision::new(3), order),
                KEYS,
                "{chunks} chunks"
            );
        }
        let has_more = compact_chunk(&connection, horizon, &pins, |all| all.div_ceil(2)).unwrap();
        let expired = ExpiredThrough(compacted_through(&connection, horizon).unwrap().get());
        while let reader = keys.run_reader(&connection).unwrap()
            && let Some(merge) = reader.due_merges(Urgency::Idle, expired).unwrap().pop()
        {
            let run = move || merge.run(&reader, u64::MAX).map(|fits| assert!(fits));
            unsynced(&connection, || run().map_err(from_sql)).unwrap();
        }
        if !has_more {
            break;
        }
        chunks += 1;
    }
    assert!(chunks > 2, "{chunks}");
    assert_eq!(read_at(&connection, &keys, Revision::new(3), ScanOrder::Forward), KEYS);
    assert_eq!([rows(dir.path(), "current"), rows(dir.path(), "undo")], [0, 0]);
}

/// How many keys a revision has. A scan must find each with the second value, and so must some
/// point reads.
fn read_at(connection: &Connection, layout: &KeyRuns, at: Revision, order: ScanOrder) -> u32 {
    let view = DiskView::begin(connection, layout).unwrap();
    let mut keys = Vec::new();
    let mut visit = |key: &[u8], version: crate::state::Version| {
        assert_eq!(version.live.unwrap().value, Value::try_from("second").unwrap());
        keys.push(key.to_vec());
        Ok(true)
    };
    view.range(&KeyRange::all(), order, at, true, &mut visit).unwrap();
    assert!(
        keys.len() <= SCAN_RESULTS_MAX as usize
            && keys.is_sorted_by(|a, b| match order {
                ScanOrder::Forward => a < b,
                ScanOrder::Reverse => a > b,
            })
    );
    for key in keys.iter().step_by(100) {
        assert!(view.at(key, at).unwrap().is_some_and(|version| version.live.is_some()));
    }
    u32::try_from(keys.len()).unwrap()
}

#[tokio::test]
async fn the_ttl_of_an_ended_lease_is_kept_while_a_readable_revision_names_it() {
    let dir = tempfile::tempdir().unwrap();
    let machine = open(dir.path());
    let set = |ttl_ms| transaction(vec![Operation::PutTtl { key: key(0), value: long(0), ttl_ms }]);
    let leases = [1, 2, 3].map(|revision| LeaseId::private(Revision::new(revision), 0));
    let mut proposals = vec![set(1_001)];
    proposals.extend(grant_and_pin());
    proposals.extend([set(1_002), set(1_003)]);
    machine.apply(vec![entry(1, proposals)]).await.unwrap();
    let all = [Some(1_001), Some(1_002), Some(1_003)];
    assert_eq!(machine.leases().granted_ttls(leases.into()).await.unwrap(), all);
    machine.close().await.unwrap();
    drop(machine);

    let machine = open(dir.path());
    assert_eq!(machine.leases().granted_ttls(leases.into()).await.unwrap(), all);
    let later = vec![transaction(vec![put(1, "")]), compact(Revision::new(4))];
    machine.apply(vec![entry(2, later)]).await.unwrap();
    flush_and_maintain(&*machine).await;
    assert_eq!(machine.leases().granted_ttls(leases.into()).await.unwrap(), [all[0], None, all[2]]);
    machine
        .apply(vec![entry(3, vec![plain(Command::RevokeLease { lease: LEASE })])])
        .await
        .unwrap();
    flush_and_maintain(&*machine).await;
    assert_eq!(machine.leases().granted_ttls(leases.into()).await.unwrap(), [None, None, all[2]]);
}
