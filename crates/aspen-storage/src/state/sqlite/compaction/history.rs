//! The removal of history at or below the horizon from the body, except what a pin reads.

use aspen_core::Revision;
use rusqlite::{Connection, params};

use crate::state::fault_point::FaultPoint;
use crate::state::sqlite::body::sql::{from_sql, revision_in, revision_out};
use crate::state::sqlite::flush::write::{in_transaction, without_sync};
use crate::state::{PinTable, StateError};

/// Rows that one transaction removes: few enough that a flush never waits long behind it.
pub(crate) const CHUNK_ROWS: u32 = 4096;

/// The same for large values, whose pages are read when they are freed.
pub(crate) const CHUNK_BYTES: usize = 16 * 1024 * 1024;

/// An undo row to be removed, and what goes with it.
struct Expired {
    revision: i64,
    key: Vec<u8>,
    deletes: bool,
    large: Option<i64>,
    large_bytes: usize,
    /// A pin reads what the row keeps.
    is_pinned: bool,
}

/// Removes the next chunk; returns whether there may be more.
pub(crate) fn compact_chunk(
    connection: &Connection,
    horizon: Revision,
    pins: &PinTable,
) -> Result<bool, StateError> {
    let expired = expired(connection, horizon, pins)?;
    let Some(last) = expired.last() else { return Ok(false) };
    unsynced(connection, || remove(connection, &expired, last))?;
    let bytes: usize = expired.iter().map(|row| row.large_bytes).sum();
    Ok(expired.len() == CHUNK_ROWS as usize || bytes >= CHUNK_BYTES)
}

/// Runs work in a transaction that is not synced: losing it in a crash loses nothing.
pub(crate) fn unsynced(
    connection: &Connection,
    work: impl FnOnce() -> Result<(), StateError>,
) -> Result<(), StateError> {
    let done = without_sync(connection, || in_transaction(connection, work));
    FaultPoint::CompactCommitted.reach();
    done
}

fn expired(
    connection: &Connection,
    horizon: Revision,
    pins: &PinTable,
) -> Result<Vec<Expired>, StateError> {
    let mut select = connection
        .prepare_cached(
            "SELECT revision, key, deletes, large, mod_revision, version, \
             ifnull((SELECT length(value) FROM large_value WHERE id = large), 0) FROM undo \
             WHERE revision <= ? ORDER BY revision, key LIMIT ?",
        )
        .map_err(from_sql)?;
    let rows = select.query_map(params![revision_in(horizon), CHUNK_ROWS], |row| {
        let (revision, mod_revision) = (row.get(0)?, row.get(4)?);
        let existed = row.get::<_, i64>(5)? > 0;
        let is_read = || pins.any_in(revision_out(mod_revision), revision_out(revision));
        Ok(Expired {
            revision,
            key: row.get(1)?,
            deletes: row.get(2)?,
            large: row.get(3)?,
            large_bytes: row.get::<_, u32>(6)? as usize,
            is_pinned: existed && is_read(),
        })
    });
    let (mut chunk, mut bytes) = (Vec::new(), 0);
    for row in rows.map_err(from_sql)? {
        let row = row.map_err(from_sql)?;
        bytes += row.large_bytes;
        chunk.push(row);
        if bytes >= CHUNK_BYTES {
            break;
        }
    }
    Ok(chunk)
}

fn remove(connection: &Connection, expired: &[Expired], last: &Expired) -> Result<(), StateError> {
    let prepare = |sql: &str| connection.prepare_cached(sql).map_err(from_sql);
    // The key may have been created again since; then its row is no deletion, or a later one, whose
    // own undo row follows.
    let mut tombstone =
        prepare("DELETE FROM current WHERE key = ? AND version = 0 AND mod_revision = ?")?;
    let mut large = prepare("DELETE FROM large_value WHERE id = ?")?;
    let mut keep = prepare(
        "REPLACE INTO pinned SELECT key, revision, mod_revision, create_revision, version, lease, \
         large, value FROM undo WHERE revision = ? AND key = ?",
    )?;
    for row in expired {
        if row.deletes {
            tombstone.execute(params![row.key, row.revision]).map_err(from_sql)?;
        }
        match row.large {
            _ if row.is_pinned => {
                keep.execute(params![row.revision, row.key]).map_err(from_sql)?;
            }
            Some(id) => drop(large.execute([id]).map_err(from_sql)?),
            None => {}
        }
    }
    prepare("DELETE FROM undo WHERE revision < ?")?.execute([last.revision]).map_err(from_sql)?;
    prepare("DELETE FROM undo WHERE revision = ? AND key <= ?")?
        .execute(params![last.revision, last.key])
        .map_err(from_sql)?;
    FaultPoint::CompactWritten.reach();
    Ok(())
}
