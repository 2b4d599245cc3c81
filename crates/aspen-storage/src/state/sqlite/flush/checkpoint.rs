//! Checkpoints: copying SQLite's write-ahead log (WAL) into the database file.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use rusqlite::Connection;

use crate::state::StateError;
use crate::state::error::from_io;
use crate::state::fault_point::FaultPoint;
use crate::state::sqlite::checksums::page::PAGE_BYTES;
use crate::state::sqlite::checksums::wal;
use crate::state::sqlite::disk::schema::{BUSY_WAIT, WAL_BYTES_KEPT};
use crate::state::sqlite::disk::sql::from_sql;

/// Pages in the write-ahead log that are worth a checkpoint: 128 MB. More lets a page that changes
/// again and again be copied once; fewer keep the log short, and with it opening after a crash.
/// Fewer in unit tests and simulated nodes, which write little.
pub(crate) const CHECKPOINT_PAGES: usize = if cfg!(any(test, madsim)) { 64 } else { 32_000 };

/// A checkpoint is also due after this many full memtables. The writes that arrive while it runs
/// must fit into memory, so small memtables need short checkpoints.
const CHECKPOINT_MEMTABLES: f64 = 2.0;

/// The pages that the write-ahead log of a quiet group may keep: 8 MB.
const QUIET_WAL_PAGES: usize = if cfg!(any(test, madsim)) { 32 } else { 2_048 };

/// A group is quiet if it writes fewer pages in a flush interval.
pub(crate) const QUIET_FLUSH_PAGES: usize = QUIET_WAL_PAGES / 8;

/// A reader may hold the log until it is as long as the database, or this long if that is more.
pub(crate) const HELD_WAL_BYTES_MIN: u64 = if cfg!(test) { 8 << 20 } else { 1 << 30 };

/// How long one attempt waits for a reader. SQLite waits for a particular read lock, which a stream
/// of new readers can hold for ever; the next attempt sees that they are no obstacle.
const READER_WAIT: Duration = Duration::from_millis(10);

/// How many attempts wait for ordinary reads to end.
const CHECKPOINT_ATTEMPTS_MAX: usize = 200;

/// Returns the number of pages in the write-ahead log.
pub(crate) fn wal_pages(writer: &Connection) -> Result<usize, StateError> {
    let pages = writer.query_row("PRAGMA wal_checkpoint(NOOP)", [], |row| row.get::<_, i64>(1));
    Ok(usize::try_from(pages.map_err(from_sql)?).unwrap_or(0))
}

/// Returns whether a log of `pages`, written by that many `memtables`, needs a checkpoint.
pub(super) fn is_checkpoint_due(pages: usize, memtables: f64) -> bool {
    pages >= CHECKPOINT_PAGES || (pages >= QUIET_WAL_PAGES && memtables >= CHECKPOINT_MEMTABLES)
}

/// Copies the write-ahead log into the database so that it can restart. Returns `false` if a reader
/// still needs the log. Readers are never blocked.
pub(crate) fn checkpoint(writer: &Connection, waits: bool) -> Result<bool, StateError> {
    FaultPoint::CheckpointBegun.reach();
    wal::seal(writer)?;
    // A simulated node has one thread, so no reader could end meanwhile.
    let (wait, attempts) = if waits && !cfg!(madsim) {
        (READER_WAIT, CHECKPOINT_ATTEMPTS_MAX)
    } else {
        (Duration::ZERO, 1)
    };
    writer.busy_timeout(wait).map_err(from_sql)?;
    let is_busy = |_| writer.query_row("PRAGMA wal_checkpoint(RESTART)", [], |row| row.get(0));
    let ended = (0..attempts).map(is_busy).find(|is_busy| !matches!(is_busy, Ok(true)));
    writer.busy_timeout(BUSY_WAIT).map_err(from_sql)?;
    FaultPoint::CheckpointDone.reach();
    Ok(ended.transpose().map_err(from_sql)?.is_some())
}

/// Returns whether the write-ahead log's file is longer than a quiet group needs.
pub(crate) fn is_wal_long(database: &Path) -> bool {
    let file = std::fs::metadata(wal::path_of(database));
    file.is_ok_and(|file| file.len() > (QUIET_WAL_PAGES * PAGE_BYTES) as u64)
}

/// Cuts off the part of the write-ahead log's file that is not in use, such as what a failed
/// transaction has left.
pub(super) fn trim_wal(writer: &Connection, database: &Path) -> Result<(), StateError> {
    let (path, bytes) = (wal::path_of(database), wal::frame_offset(wal_pages(writer)?));
    let trim =
        |file: File| if file.metadata()?.len() > bytes { file.set_len(bytes) } else { Ok(()) };
    File::options().write(true).open(&path).and_then(trim).map_err(|error| from_io(&path, &error))
}

/// Restarts the write-ahead log after a complete checkpoint, with a commit. If it `shrinks`, the
/// file keeps no space for later flushes.
pub(crate) fn restart_wal(writer: &Connection, shrinks: bool) -> Result<(), StateError> {
    let keep = |bytes: usize| {
        writer.execute_batch(&format!("PRAGMA journal_size_limit = {bytes}")).map_err(from_sql)
    };
    keep(if shrinks { 0 } else { WAL_BYTES_KEPT })?;
    let committed = wal::unseal(writer);
    committed.and(keep(WAL_BYTES_KEPT))
}
