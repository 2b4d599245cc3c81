//! Checkpoints: copying SQLite's write-ahead log (WAL) into the database file.

use std::path::Path;

use rusqlite::Connection;

use crate::state::StateError;
use crate::state::fault_point::FaultPoint;
use crate::state::sqlite::body::schema::WAL_BYTES_KEPT;
use crate::state::sqlite::body::sql::from_sql;
use crate::state::sqlite::checksums::page::PAGE_BYTES;
use crate::state::sqlite::checksums::wal;
use crate::state::sqlite::head::layers::FrozenLayer;

/// Pages in the write-ahead log that are worth a checkpoint: 128 MB. More lets a page that changes
/// again and again be copied once; fewer keep the log short, and with it opening after a crash.
/// Fewer in unit tests and simulated nodes, which write little.
pub(crate) const CHECKPOINT_PAGES: usize = if cfg!(any(test, madsim)) { 64 } else { 32_000 };

/// The pages that the write-ahead log of a quiet group may keep: 8 MB.
const QUIET_WAL_PAGES: usize = if cfg!(any(test, madsim)) { 32 } else { 2_048 };

/// A group is quiet if it writes fewer pages in a flush interval.
pub(crate) const QUIET_FLUSH_PAGES: usize = QUIET_WAL_PAGES / 8;

/// Undo rows that share a page, roughly; they are appended.
const UNDO_ROWS_PER_PAGE: usize = 8;

/// How many pages a flush wrote, at most: every key on a page of its own, as far as the database
/// has pages, or the size of large values.
pub(crate) fn pages_written(
    writer: &Connection,
    frozen: &FrozenLayer,
) -> Result<usize, StateError> {
    let pages: u32 =
        writer.pragma_query_value(None, "page_count", |row| row.get(0)).map_err(from_sql)?;
    let keys = frozen.layer.keys.len().min(pages as usize);
    Ok(keys.max(frozen.layer.bytes() / PAGE_BYTES) + frozen.layer.changes() / UNDO_ROWS_PER_PAGE)
}

/// Copies the write-ahead log into the database, as far as no reader needs the old pages; returns
/// whether all of it was copied.
pub(crate) fn checkpoint(writer: &Connection) -> Result<bool, StateError> {
    FaultPoint::CheckpointBegun.reach();
    wal::seal(writer)?;
    let copied = writer.query_row("PRAGMA wal_checkpoint(PASSIVE)", [], |row| {
        Ok(row.get::<_, i64>(1)? == row.get::<_, i64>(2)?)
    });
    FaultPoint::CheckpointDone.reach();
    copied.map_err(from_sql)
}

/// Returns whether the write-ahead log's file is longer than a quiet group needs.
pub(crate) fn is_wal_long(database: &Path) -> bool {
    let file = std::fs::metadata(wal::path_of(database));
    file.is_ok_and(|file| file.len() > (QUIET_WAL_PAGES * PAGE_BYTES) as u64)
}

/// Truncates the write-ahead log after a complete checkpoint, unless a reader still uses it. SQLite
/// does that in the commit that restarts the log. A truncating checkpoint would wait for readers.
pub(crate) fn shrink_wal(writer: &Connection) -> Result<(), StateError> {
    let keep = |bytes: usize| {
        writer.execute_batch(&format!("PRAGMA journal_size_limit = {bytes}")).map_err(from_sql)
    };
    keep(0)?;
    let committed = wal::unseal(writer);
    committed.and(keep(WAL_BYTES_KEPT))
}
