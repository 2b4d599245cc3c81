//! The vacuum: the return of free pages to the file system, in steps.

use rusqlite::Connection;

use super::history::unsynced;
use crate::state::sqlite::checksums::page::PAGE_BYTES;
use crate::state::sqlite::checksums::wal;
use crate::state::sqlite::disk::sql::from_sql;
use crate::state::{StateError, StateSize};

/// Pages that one transaction frees, 4 MB: few enough that a flush never waits long behind it.
/// Fewer in unit tests and simulated nodes, which write little.
const CHUNK_PAGES: u32 = if cfg!(any(test, madsim)) { 16 } else { 1_024 };

/// One page in this many may stay free, and a chunk more: the next writes need them. More free
/// pages spare moving pages and growing the file again; fewer leave more of the disk to others.
const FREE_PAGES_SHARE: u32 = 8;

/// A page that moves changes the one that points to it, too.
const MOVE_BYTES: u64 = 2 * wal::FRAME_BYTES as u64;

/// What a whole chunk may add to the write-ahead log.
pub(crate) const VACUUM_CHUNK_BYTES: u64 = CHUNK_PAGES as u64 * MOVE_BYTES;

/// Pages that are freed even without room, because the write-ahead log's file may have some.
const CHUNK_PAGES_MIN: u64 = 4;

/// Returns whether too many pages, or more than `unused_bytes_max`, are free.
pub(crate) fn is_vacuum_due(
    connection: &Connection,
    unused_bytes_max: u64,
) -> Result<bool, StateError> {
    let (free, all) = (count(connection, "freelist_count")?, count(connection, "page_count")?);
    Ok(free > all / FREE_PAGES_SHARE + CHUNK_PAGES
        || u64::from(free) * PAGE_BYTES as u64 > unused_bytes_max)
}

/// Frees as many pages as `room_bytes` allow, and returns their number. The file is shorter after
/// the next checkpoint.
pub(crate) fn vacuum_chunk(connection: &Connection, room_bytes: u64) -> Result<usize, StateError> {
    let free = count(connection, "freelist_count")?;
    let pages = (room_bytes / MOVE_BYTES).max(CHUNK_PAGES_MIN);
    unsynced(connection, || {
        wal::unseal(connection)?;
        let sql = format!("PRAGMA incremental_vacuum({pages})");
        let mut vacuum = connection.prepare(&sql).map_err(from_sql)?;
        let mut rows = vacuum.query([]).map_err(from_sql)?;
        // Each step frees a page.
        while rows.next().map_err(from_sql)?.is_some() {}
        Ok(())
    })?;
    Ok(free.saturating_sub(count(connection, "freelist_count")?) as usize)
}

pub(crate) fn size_on_disk(connection: &Connection) -> Result<StateSize, StateError> {
    let page_bytes = u64::from(count(connection, "page_size")?);
    let total_bytes = u64::from(count(connection, "page_count")?) * page_bytes;
    let free_bytes = u64::from(count(connection, "freelist_count")?) * page_bytes;
    Ok(StateSize { total_bytes, used_bytes: total_bytes.saturating_sub(free_bytes) })
}

fn count(connection: &Connection, pragma: &str) -> Result<u32, StateError> {
    connection.pragma_query_value(None, pragma, |row| row.get(0)).map_err(from_sql)
}
