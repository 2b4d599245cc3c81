//! Tests of damaged files: each either gives the right answers or is reported, never anything else.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use aspen_core::{
    Consistency, KeyRange, KeyValue, Operation, ReadError, ScanRequest, SqlError, SqlRequest, Value,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::support::{GROUP, entry, key, open, options, put, transaction};
use crate::state::sqlite::checksums::wal::seal;
use crate::state::sqlite::disk::schema::{self, Role};
use crate::state::sqlite::flush::checkpoint::{CHECKPOINT_PAGES, wal_pages};
use crate::state::{
    SqliteStateMachine, StateError, StateFormat, StateMachine, StateOptions, StateRebuild,
    check_dir,
};

const DATABASE: &str = "state-1.db";
const WAL: &str = "state-1.db-wal";
const PAGE: usize = 4096;

/// Writes small and large values in three flushes.
async fn fill(machine: &SqliteStateMachine, keys: u32) {
    for index in 1..=3 {
        let mut puts: Vec<_> = (0..keys).map(|it| put(it, &format!("balance {index}"))).collect();
        puts.push(Operation::put(key(keys), Value::new(vec![index as u8; 9_000]).unwrap()));
        machine.apply(vec![entry(index, vec![transaction(puts)])]).await.unwrap();
        machine.flush().await.unwrap();
    }
}

async fn content(machine: &SqliteStateMachine) -> Result<Vec<KeyValue>, StateError> {
    Ok(machine.scan(ScanRequest::new(KeyRange::all()), None).await?.entries)
}

/// The files of a state, as a power failure would leave them.
#[derive(Clone)]
struct Image {
    database: Vec<u8>,
    wal: Vec<u8>,
    content: Vec<KeyValue>,
}

impl Image {
    /// With `checkpointed`, the database has all pages, and the log has not started again yet.
    async fn new(checkpointed: bool) -> Self {
        let dir = tempfile::tempdir().unwrap();
        // Full memtables would cause a checkpoint, and leave little log to damage.
        let roomy = StateOptions { head_bytes_max: 1 << 20, ..options() };
        let machine =
            SqliteStateMachine::open_in_format(dir.path(), GROUP, roomy, StateFormat::SortedRuns);
        let machine = machine.unwrap();
        fill(&machine, 200).await;
        // Waits for the maintenance that follows a flush.
        machine.flush().await.unwrap();
        let writer = schema::open(&dir.path().join(DATABASE), Role::Writer, &options()).unwrap();
        // A checkpoint may just have restarted the log.
        while wal_pages(&writer).unwrap() < CHECKPOINT_PAGES / 2 {
            let puts = transaction(vec![put(0, "more")]);
            machine.apply(vec![entry(machine.revision().get() + 1, vec![puts])]).await.unwrap();
            machine.flush().await.unwrap();
            machine.flush().await.unwrap();
        }
        seal(&writer).unwrap();
        if checkpointed {
            // A passive checkpoint would skip pages while the flush thread's maintenance reads.
            let is_busy = writer.query_row("PRAGMA wal_checkpoint(FULL)", [], |row| row.get(0));
            assert_eq!(is_busy, Ok(false));
        }
        let read = |name| fs::read(dir.path().join(name)).unwrap();
        Self { database: read(DATABASE), wal: read(WAL), content: content(&machine).await.unwrap() }
    }

    fn write(&self, dir: &Path) {
        fs::write(dir.join(DATABASE), &self.database).unwrap();
        fs::write(dir.join(WAL), &self.wal).unwrap();
    }

    /// Returns whether damage was reported. Panics on a wrong answer.
    async fn is_reported(&self, what: &str) -> bool {
        let dir = tempfile::tempdir().unwrap();
        self.write(dir.path());
        let is_found_offline = !check_dir(dir.path()).unwrap().is_empty();
        let found = match SqliteStateMachine::open_in_format(
            dir.path(),
            GROUP,
            options(),
            StateFormat::SortedRuns,
        ) {
            Ok(machine) => content(&machine).await,
            Err(error) => Err(error),
        };
        match found {
            Ok(found) => assert!(found == self.content, "{what}: wrong data"),
            Err(StateError::Corrupt(_)) => assert!(is_found_offline, "{what}: the check missed it"),
            Err(other) => panic!("{what}: {other}"),
        }
        is_found_offline
    }
}

fn damage(bytes: &mut [u8], rng: &mut StdRng) -> String {
    let (at, other) = (rng.random_range(0..bytes.len()), rng.random_range(0..bytes.len() / PAGE));
    let page = at / PAGE * PAGE..(at / PAGE * PAGE + PAGE).min(bytes.len());
    let kind = rng.random_range(0..3);
    match kind {
        0 => bytes[at] ^= 1 << rng.random_range(0..8),
        1 => bytes[page].fill(0),
        _ => bytes.copy_within(other * PAGE..other * PAGE + page.len(), page.start),
    }
    format!("damage {kind} at {at}")
}

#[tokio::test]
async fn a_damaged_database_gives_no_wrong_answer() {
    let image = Image { wal: Vec::new(), ..Image::new(true).await };
    assert!(!image.is_reported("no damage").await);
    let (mut rng, mut reported) = (StdRng::seed_from_u64(1), 0);
    for _ in 0..60 {
        let mut image = image.clone();
        let what = damage(&mut image.database, &mut rng);
        reported += usize::from(image.is_reported(&what).await);
    }
    assert!(reported > 40, "{reported}");
    for byte in 0..32 {
        let mut image = image.clone();
        image.database[byte] ^= 8;
        assert!(image.is_reported("the header").await, "byte {byte}");
    }
    let cut = Image { database: image.database[..image.database.len() - PAGE].to_vec(), ..image };
    assert!(cut.is_reported("a missing page").await);
}

/// SQLite would end the log at the damaged frame, and combine what precedes it with the database.
#[tokio::test]
async fn a_damaged_log_gives_no_wrong_answer_before_or_after_a_checkpoint() {
    for checkpointed in [false, true] {
        let image = Image::new(checkpointed).await;
        assert!(!image.is_reported("no damage").await);
        let (mut rng, mut reported) = (StdRng::seed_from_u64(2), 0);
        for _ in 0..40 {
            let mut image = image.clone();
            let what = damage(&mut image.wal, &mut rng);
            reported += usize::from(image.is_reported(&what).await);
        }
        assert!(reported > 10, "{reported}");
    }
}

/// A sector boundary can fall right before the trailer, which SQLite's own checksum takes as zeros.
#[tokio::test]
async fn a_torn_last_frame_is_no_damage() {
    let image = Image::new(false).await;
    // The file can be longer than the log, whose frames repeat the salts of its header.
    let (header, frames) = image.wal.split_at(32);
    let live =
        frames.as_chunks::<{ 24 + PAGE }>().0.iter().take_while(|it| it[8..16] == header[16..24]);
    let end = header.len() + live.count() * (24 + PAGE);
    for lost in [8, 16, 512, PAGE] {
        let mut torn = image.clone();
        torn.wal[end - lost..end].fill(0);
        assert!(!torn.is_reported("a torn frame").await, "{lost} bytes");
    }
}

#[tokio::test]
async fn a_state_that_fails_to_open_keeps_its_files() {
    let (dir, mut image) = (tempfile::tempdir().unwrap(), Image::new(false).await);
    let at = image.database.windows(13).position(|it| it == b"aspen_version").unwrap();
    image.database[at] ^= 1;
    image.write(dir.path());
    let opened =
        SqliteStateMachine::open_in_format(dir.path(), GROUP, options(), StateFormat::SortedRuns);
    assert!(matches!(opened, Err(StateError::Corrupt(_))));
    let read = |name| fs::read(dir.path().join(name)).unwrap();
    assert!(read(DATABASE) == image.database && read(WAL) == image.wal);
}

/// Opens a state in which one bit of each value has flipped.
async fn with_flipped_bit(dir: &Path) -> Arc<SqliteStateMachine> {
    let mut image = Image { wal: Vec::new(), ..Image::new(true).await };
    let needle = b"balance 3";
    let found = image.database.windows(needle.len()).enumerate().filter(|it| it.1 == needle);
    for at in found.map(|it| it.0).collect::<Vec<_>>() {
        image.database[at] ^= 1;
    }
    image.write(dir);
    open(dir)
}

#[tokio::test]
async fn every_kind_of_access_notices_damage() {
    for access in 0..5 {
        let dir = tempfile::tempdir().unwrap();
        let machine = with_flipped_bit(dir.path()).await;
        assert_eq!(machine.integrity().damage(), None);
        let write =
            || vec![entry(machine.revision().get() + 1, vec![transaction(vec![put(150, "new")])])];
        let query =
            SqlRequest { consistency: Consistency::Stale, ..SqlRequest::new("SELECT * FROM kv") };
        let has_failed = match access {
            0 => machine.read(vec![(vec![key(150)], None)]).await[0].is_err(),
            1 => machine.apply(write()).await.is_err(),
            2 => machine.snapshots().build_snapshot().await.is_err(),
            3 => matches!(machine.sql(query).await, Err(SqlError::Read(ReadError::Corrupt(_)))),
            _ => super::digest::try_digest(&machine).await.is_err(),
        };
        assert!(has_failed && machine.integrity().damage().is_some(), "access {access}");
        assert!(machine.read(vec![(vec![key(1)], None)]).await[0].is_err(), "it serves nothing");
    }
}

#[tokio::test]
async fn a_bad_query_is_no_damage() {
    let dir = tempfile::tempdir().unwrap();
    let machine = open(dir.path());
    for query in ["SELECT 1\0 2", "SELECT ?", "", "SELECT CAST(x'ff' AS TEXT)", "SELECT json('{')"]
    {
        let _ = machine.sql(SqlRequest::new(query)).await;
        assert_eq!(machine.integrity().damage(), None, "{query}");
    }
}

#[tokio::test]
async fn only_reading_every_page_lifts_the_mark_of_a_failed_read() {
    for (reason, is_flipped, is_lifted) in [
        ("sqlite: database disk image is malformed", false, true),
        ("a page does not match its checksum", true, false),
        ("it differs from the other replicas at index 7", false, false),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let machine = open(dir.path());
        fill(&machine, 200).await;
        machine.close().await.unwrap();
        let mut database = fs::read(dir.path().join(DATABASE)).unwrap();
        database[9_000] ^= u8::from(is_flipped);
        fs::write(dir.path().join(DATABASE), database).unwrap();
        fs::write(dir.path().join("damaged"), reason).unwrap();

        assert_eq!(check_dir(dir.path()).unwrap().is_empty(), is_lifted, "{reason}");
        let clear = |purged| crate::state::clear_passed_damage(dir.path(), GROUP, purged).unwrap();
        assert!(
            !clear(Some(aspen_core::LogIndex::new(1_000))),
            "the log cannot bring it up to date"
        );
        assert_eq!(clear(None), is_lifted);
        assert_eq!(dir.path().join("damaged").exists(), !is_lifted);
    }
}

#[tokio::test]
async fn a_damaged_state_stays_closed_until_it_is_rebuilt() {
    let (dir, peer_dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (machine, peer) = (open(dir.path()), open(peer_dir.path()));
    fill(&peer, 200).await;
    machine.integrity().mark_damaged("it differs");
    machine.close().await.unwrap();
    let reopen = || {
        SqliteStateMachine::open_in_format(dir.path(), GROUP, options(), StateFormat::SortedRuns)
    };
    assert!(matches!(reopen(), Err(StateError::Corrupt(it)) if it.starts_with("it differs")));

    let rebuild = StateRebuild::begin(dir.path(), GROUP).unwrap();
    let mut snapshot = fs::read(peer.snapshots().build_snapshot().await.unwrap().path).unwrap();
    snapshot[500] ^= 1;
    fs::write(rebuild.snapshot_path(), &snapshot).unwrap();
    assert!(matches!(rebuild.install(), Err(StateError::Corrupt(_))));
    assert!(dir.path().join(DATABASE).exists());
    snapshot[500] ^= 1;
    fs::write(rebuild.snapshot_path(), &snapshot).unwrap();
    assert_eq!(rebuild.install().unwrap(), peer.applied());
    drop(rebuild);
    assert_eq!(content(&reopen().unwrap()).await.unwrap(), content(&peer).await.unwrap());
    assert!(!dir.path().join(DATABASE).exists());
}
