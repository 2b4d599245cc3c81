//! Tests of disk use under writes that never pause.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{Consistency, KeyRange, Operation, Revision, SqlRequest, runtime};

use super::support::{compact, entry, open_with, options, put, transaction};
use crate::state::sqlite::checksums::wal::{self, FRAME_BYTES};
use crate::state::sqlite::disk::schema::{self, Role};
use crate::state::sqlite::flush::checkpoint::{CHECKPOINT_PAGES, HELD_WAL_BYTES_MIN};
use crate::state::sqlite::read::view::DiskView;
use crate::state::{HEAD_BYTES_MIN, SqliteStateMachine, StateMachine, StateOptions};

const KEYS: u32 = 4_000;

/// In a real node, four times the checkpoint threshold are 512 MB.
const WAL_BYTES_MAX: u64 = (4 * CHECKPOINT_PAGES * FRAME_BYTES) as u64;

/// Opens a large state whose write-ahead log is empty.
async fn loaded(dir: &Path, flush_interval_ms: u64) -> Arc<SqliteStateMachine> {
    let options = StateOptions { head_bytes_max: 1 << 20, flush_interval_ms, ..options() };
    let open = || open_with(dir, options.clone());
    let (machine, value) = (open(), "v".repeat(500));
    let load = (0..KEYS).map(|number| transaction(vec![put(number, &value)])).collect();
    machine.apply(vec![entry(1, load)]).await.unwrap();
    machine.close().await.unwrap();
    open()
}

/// Overwrites scattered keys and keeps a short history. Returns the log's greatest length.
async fn overwrite(machine: &SqliteStateMachine, indexes: Range<u32>) -> u64 {
    let (value, mut longest) = ("w".repeat(500), 0);
    for index in indexes {
        let puts = (0..4).map(|step| put((index * 4 + step) * 997 % KEYS, &value)).collect();
        let horizon = Revision::new(machine.revision().get() - 50);
        let proposals = vec![transaction(puts), compact(horizon)];
        machine.apply(vec![entry(index.into(), proposals)]).await.unwrap();
        longest = longest.max(wal_bytes(machine));
    }
    longest
}

fn wal_bytes(machine: &SqliteStateMachine) -> u64 {
    wal::path_of(&machine.core.disk().path).metadata().unwrap().len()
}

#[tokio::test]
async fn the_write_ahead_log_stays_short_while_reads_overlap() {
    let dir = tempfile::tempdir().unwrap();
    let machine = loaded(dir.path(), 5).await;
    let connect = || schema::open(&machine.core.disk().path, Role::Reader, &options()).unwrap();
    let (connections, mut view) = ([connect(), connect()], None);
    let read = async {
        for connection in connections.iter().cycle() {
            view.replace(DiskView::begin(connection, &machine.core.disk().keys).unwrap());
            runtime::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::select! {
        longest = overwrite(&machine, 2..400) => assert!(longest < WAL_BYTES_MAX, "{longest}"),
        () = read => {}
    }
}

#[tokio::test]
async fn small_memtables_get_short_checkpoints() {
    let dir = tempfile::tempdir().unwrap();
    let options = StateOptions { head_bytes_max: HEAD_BYTES_MIN, ..options() };
    let machine = open_with(dir.path(), options);
    // Each entry fills a memtable, and writes a few pages.
    let value = "v".repeat(HEAD_BYTES_MIN / 2);
    for index in 1..30 {
        let puts = [&value, &value, "v"].map(|value| transaction(vec![put(0, value)]));
        let proposals = [&puts[..], &[compact(Revision::new(3 * index))]].concat();
        machine.apply(vec![entry(index, proposals)]).await.unwrap();
        machine.flush().await.unwrap();
    }
    let pages = wal_bytes(&machine) as usize / FRAME_BYTES;
    assert!(pages < CHECKPOINT_PAGES, "{pages}");
}

/// Waits until a state that gets no writes has shrunk to `bytes`.
async fn shrinks_to(machine: &SqliteStateMachine, bytes: u64) {
    let shrink = async {
        while machine.size().used_bytes > bytes {
            runtime::sleep(Duration::from_millis(10)).await;
        }
    };
    let shrunk = runtime::timeout(Duration::from_secs(60), shrink).await;
    assert!(shrunk.is_ok(), "{:?} instead of {bytes}", machine.size());
}

#[tokio::test]
async fn merges_keep_up_with_a_writer_and_return_the_space_afterwards() {
    let dir = tempfile::tempdir().unwrap();
    let machine = loaded(dir.path(), 20).await;
    let before = machine.size().used_bytes;
    // Each key is written four times.
    overwrite(&machine, 2..KEYS).await;
    assert!(machine.size().used_bytes < before * 4, "{:?} after {before}", machine.size());
    let index = u64::from(KEYS);
    machine.apply(vec![entry(index, vec![compact(machine.revision())])]).await.unwrap();
    shrinks_to(&machine, before * 3 / 2).await;
    let delete = transaction(vec![Operation::DeleteRange { range: KeyRange::all() }]);
    let proposals = vec![delete, compact(machine.revision().next())];
    machine.apply(vec![entry(index + 1, proposals)]).await.unwrap();
    shrinks_to(&machine, before / 20).await;
    assert_eq!(machine.integrity().check_integrity().await.unwrap(), Vec::<String>::new());
}

#[tokio::test]
async fn writes_wait_at_the_limit_of_a_held_log_and_resume_when_the_reader_ends() {
    let dir = tempfile::tempdir().unwrap();
    let machine = loaded(dir.path(), 20).await;
    let mut reader = machine.integrity().begin_digest().await.unwrap();
    assert_eq!(reader.step().await.unwrap(), None);
    let value = "v".repeat(1_000_000);
    let write = async {
        for index in 2..20 {
            let entry = entry(index, vec![transaction(vec![put(index as u32, &value)])]);
            machine.apply(vec![entry]).await.unwrap();
        }
    };
    let read = async {
        let pause = || runtime::sleep(Duration::from_millis(10));
        while machine.files().write_delays().wal_bytes < HELD_WAL_BYTES_MIN {
            pause().await;
        }
        let waited = machine.files().write_delays().checkpoint + Duration::from_millis(300);
        while machine.files().write_delays().checkpoint < waited {
            pause().await;
        }
        assert!(wal_bytes(&machine) < 2 * HELD_WAL_BYTES_MIN);
        drop(reader);
    };
    runtime::timeout(Duration::from_secs(60), async { tokio::join!(write, read) }).await.unwrap();
}

#[tokio::test]
async fn queries_that_overlap_let_the_log_restart() {
    let dir = tempfile::tempdir().unwrap();
    let machine = loaded(dir.path(), 5_000).await;
    let request = SqlRequest::new("SELECT sum(length(hex(value))) FROM kv");
    let request = SqlRequest { consistency: Consistency::Stale, ..request };
    let query = || async { while machine.sql(request.clone()).await.unwrap().rows.len() == 1 {} };
    tokio::select! {
        longest = overwrite(&machine, 2..800) => assert!(longest < HELD_WAL_BYTES_MIN, "{longest}"),
        _ = async { tokio::join!(query(), query(), query()) } => panic!("a wrong answer"),
    }
}
