//! Tests of flushes into the on-disk state, on a full disk too.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::{KeyRange, Operation, Revision, Value, runtime};
use rusqlite::Connection;

use super::support::{GROUP, entry, key, open, open_with, options, position, put, transaction};
use crate::state::sqlite::checksums::wal;
use crate::state::sqlite::disk::keys::KeyRuns;
use crate::state::sqlite::disk::registers::Registers;
use crate::state::sqlite::disk::schema::{self, Role};
use crate::state::sqlite::flush::write::{OldValues, write_frozen};
use crate::state::sqlite::memtable::layers::{FrozenLayer, Layer};
use crate::state::sqlite::read::view::DiskView;
use crate::state::sqlite::snapshot::install::finish;
use crate::state::{AppliedState, Live, StateError, StateMachine, StateOptions};

fn frozen(keys: u32) -> FrozenLayer {
    let mut layer = Layer::default();
    let live = || Live {
        value: Value::new(vec![1; 500]).unwrap(),
        version: 1,
        create_revision: Revision::new(1),
        lease: None,
    };
    let changes: BTreeMap<_, _> = (0..keys).map(|it| (key(it), Some(live()))).collect();
    layer.commit(Revision::new(1), changes);
    let applied = AppliedState { position: Some(position(1)), membership: None };
    let registers = Registers { revision: Revision::new(1), applied, ..Registers::default() };
    let (sessions, leases, transactions) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    let (ended, parts) = Default::default();
    FrozenLayer { layer, registers, sessions, leases, ended, transactions, parts }
}

fn database(dir: &std::path::Path) -> Connection {
    let path = dir.join("db");
    finish(schema::create(&path, GROUP).unwrap(), &path).unwrap();
    schema::open(&path, Role::Writer, &options()).unwrap()
}

#[test]
fn a_flush_that_does_not_fit_changes_nothing_and_succeeds_later() {
    let dir = tempfile::tempdir().unwrap();
    let (connection, keys) = (database(dir.path()), KeyRuns::new());
    let full: u32 =
        connection.query_row("PRAGMA max_page_count = 60", [], |row| row.get(0)).unwrap();
    assert_eq!(full, 60);
    let frozen = frozen(2_000);
    for _ in 0..3 {
        let result = write_frozen(&connection, &keys, &frozen, OldValues::Copy(&|_| None), 1_000);
        assert!(matches!(result, Err(StateError::DiskFull(_))), "{result:?}");
        assert!(connection.is_autocommit());
        assert_eq!(Registers::load(&connection).unwrap(), Registers::default());
        assert_eq!(
            DiskView::begin(&connection, &keys)
                .unwrap()
                .at(key(7).as_bytes(), Revision::ZERO)
                .unwrap(),
            None
        );
    }
    connection.query_row("PRAGMA max_page_count = 100000", [], |_| Ok(())).unwrap();
    write_frozen(&connection, &keys, &frozen, OldValues::Copy(&|_| None), 1_000).unwrap();
    assert_eq!(Registers::load(&connection).unwrap(), frozen.registers);
}

#[test]
fn a_layer_written_twice_is_written_once() {
    let dir = tempfile::tempdir().unwrap();
    let (connection, keys) = (database(dir.path()), KeyRuns::new());
    let frozen = frozen(10);
    write_frozen(&connection, &keys, &frozen, OldValues::Copy(&|_| None), 1_000).unwrap();
    write_frozen(&connection, &keys, &frozen, OldValues::Copy(&|_| None), 1_000).unwrap();
    let view = DiskView::begin(&connection, &keys).unwrap();
    assert_eq!(view.at(key(3).as_bytes(), Revision::ZERO).unwrap(), None);
    assert!(view.at(key(3).as_bytes(), Revision::new(1)).unwrap().is_some());
}

/// The log is purged only after such a flush, so it would grow for as long as the writes go on.
#[tokio::test]
async fn a_flush_on_request_ends_while_the_memtable_fills_faster_than_it_is_flushed() {
    let dir = tempfile::tempdir().unwrap();
    let (machine, value) = (open(dir.path()), "v".repeat(options().head_bytes_max));
    let write = async {
        for index in 1..=500 {
            let entry = entry(index, vec![transaction(vec![put(0, &value)])]);
            machine.apply(vec![entry]).await.unwrap();
        }
    };
    let flush = async {
        for _ in 0..10 {
            machine.revisions().changed().await.unwrap();
            let applied = machine.applied().position.unwrap().index;
            assert!(machine.flush().await.unwrap().position.unwrap().index >= applied);
        }
    };
    tokio::select! {
        () = write => panic!("the flushes have waited for the end of the writes"),
        () = flush => {}
    }
}

#[tokio::test]
async fn the_write_ahead_log_shrinks_after_a_burst_and_is_not_part_of_the_size() {
    let (dir, options) =
        (tempfile::tempdir().unwrap(), StateOptions { flush_interval_ms: 20, ..options() });
    let machine = open_with(dir.path(), options);
    let burst = (0..10).map(|number| put(number, &"v".repeat(100_000))).collect();
    machine.apply(vec![entry(1, vec![transaction(burst)])]).await.unwrap();
    machine.flush().await.unwrap();
    let shrunk = async {
        while wal::path_of(&machine.core.disk().path).metadata().unwrap().len() > 100_000 {
            runtime::sleep(Duration::from_millis(10)).await;
        }
    };
    runtime::timeout(Duration::from_secs(60), shrunk).await.unwrap();
    assert!((1_000_000..1_200_000).contains(&machine.size().used_bytes), "{:?}", machine.size());
}

#[tokio::test]
async fn a_range_delete_waits_until_no_memtable_of_the_node_is_overfull() {
    let (dirs, account) = ([(); 2].map(|()| tempfile::tempdir().unwrap()), Default::default());
    let [full, other] = dirs.each_ref().map(|dir| open(dir.path()));
    [&full, &other].iter().for_each(|it| it.files().join_account(&account));
    let puts = (0..10_000).map(|number| put(number, "v")).collect();
    full.apply(vec![entry(1, vec![transaction(puts)])]).await.unwrap();
    let delete = Operation::DeleteRange { range: KeyRange::all() };
    other.apply(vec![entry(1, vec![transaction(vec![delete])])]).await.unwrap();
    assert_eq!(full.files().head_bytes(), 0);
}
