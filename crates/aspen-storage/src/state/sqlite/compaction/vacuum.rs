//! The vacuum: the return of free pages to the file system, in steps.

use rusqlite::Connection;

use super::history::unsynced;
use crate::state::sqlite::body::sql::from_sql;
use crate::state::sqlite::checksums::page::PAGE_BYTES;
use crate::state::sqlite::checksums::wal;
use crate::state::{StateError, StateSize};

/// Pages that one transaction frees, 4 MB: few enough that a flush never waits long behind it.
/// Fewer in unit tests and simulated nodes, which write little.
const CHUNK_PAGES: u32 = if cfg!(any(test, madsim)) { 16 } else { 1_024 };

/// One page in this many may stay free, and a chunk more: the next writes need them. More free
/// pages spare moving pages and growing the file again; fewer leave more of the disk to others.
const FREE_PAGES_SHARE: u32 = 8;

/// Frees the next chunk if too many pages, or more than `unused_bytes_max`, are free. Returns the
/// number of pages that it has freed. The file is shorter after the next checkpoint.
pub(crate) fn vacuum_chunk(
    connection: &Connection,
    unused_bytes_max: u64,
) -> Result<usize, StateError> {
    let pages = |what| count(connection, what);
    let free = pages("freelist_count")?;
    let is_within_share = free <= pages("page_count")? / FREE_PAGES_SHARE + CHUNK_PAGES;
    if is_within_share && u64::from(free) * PAGE_BYTES as u64 <= unused_bytes_max {
        return Ok(0);
    }
    unsynced(connection, || {
        wal::unseal(connection)?;
        let sql = format!("PRAGMA incremental_vacuum({CHUNK_PAGES})");
        let mut vacuum = connection.prepare_cached(&sql).map_err(from_sql)?;
        let mut rows = vacuum.query([]).map_err(from_sql)?;
        // Each step frees a page.
        while rows.next().map_err(from_sql)?.is_some() {}
        Ok(())
    })?;
    Ok(free.saturating_sub(pages("freelist_count")?) as usize)
}

pub(crate) fn size_of_body(connection: &Connection) -> Result<StateSize, StateError> {
    let page_bytes = u64::from(count(connection, "page_size")?);
    let total_bytes = u64::from(count(connection, "page_count")?) * page_bytes;
    let free_bytes = u64::from(count(connection, "freelist_count")?) * page_bytes;
    Ok(StateSize { total_bytes, used_bytes: total_bytes.saturating_sub(free_bytes) })
}

fn count(connection: &Connection, pragma: &str) -> Result<u32, StateError> {
    connection.pragma_query_value(None, pragma, |row| row.get(0)).map_err(from_sql)
}
