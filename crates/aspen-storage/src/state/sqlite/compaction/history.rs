//! The removal of history at or below the horizon from the on-disk state, except what a pin reads.

use aspen_core::Revision;
use rusqlite::{Connection, params};

use crate::state::fault_point::FaultPoint;
use crate::state::sqlite::disk::keys::undo_value_sql;
use crate::state::sqlite::disk::sql::{from_sql, revision_in, revision_out};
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
    large: Option<i64>,
    large_bytes: usize,
    /// A pin reads what the row keeps.
    is_pinned: bool,
}

/// Removes the next chunk; returns whether there may be more that can be removed now. `admit` gets
/// the number of values that would be copied for pins, and returns how many have room.
pub(crate) fn compact_chunk(
    connection: &Connection,
    horizon: Revision,
    pins: &PinTable,
    admit: impl FnOnce(usize) -> usize,
) -> Result<bool, StateError> {
    let mut expired = expired(connection, horizon, pins)?;
    let bytes: usize = expired.iter().map(|row| row.large_bytes).sum();
    let mut has_more = expired.len() == CHUNK_ROWS as usize || bytes >= CHUNK_BYTES;
    let copied: Vec<_> = (0..expired.len()).filter(|row| expired[*row].is_pinned).collect();
    if !copied.is_empty()
        && let Some(refused) = copied.get(admit(copied.len()))
    {
        expired.truncate(*refused);
        has_more = true;
    }
    let Some(last) = expired.last() else { return Ok(false) };
    unsynced(connection, || remove(connection, &expired, last))?;
    Ok(has_more)
}

/// Returns the revision up to which history is removed. It lags behind the horizon, and until then
/// pins read that history.
pub(crate) fn compacted_through(
    connection: &Connection,
    horizon: Revision,
) -> Result<Revision, StateError> {
    let select = connection.prepare_cached("SELECT max(min(revision) - 1, 0) FROM undo");
    let before_oldest =
        select.and_then(|mut it| it.query_row([], |row| row.get::<_, Option<i64>>(0)));
    Ok(before_oldest.map_err(from_sql)?.map_or(horizon, revision_out).min(horizon))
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
            "SELECT revision, key, large, mod_revision, version, \
             ifnull((SELECT length(value) FROM large_value WHERE id = large), 0) FROM undo \
             WHERE revision <= ? ORDER BY revision, key LIMIT ?",
        )
        .map_err(from_sql)?;
    let rows = select.query_map(params![revision_in(horizon), CHUNK_ROWS], |row| {
        let (revision, mod_revision) = (row.get(0)?, row.get(3)?);
        let existed = row.get::<_, i64>(4)? > 0;
        let is_read = || pins.any_in(revision_out(mod_revision), revision_out(revision));
        Ok(Expired {
            revision,
            key: row.get(1)?,
            large: row.get(2)?,
            large_bytes: row.get::<_, u32>(5)? as usize,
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
    let mut large = prepare("DELETE FROM large_value WHERE id = ?")?;
    let mut keep = prepare(&format!(
        "REPLACE INTO pinned SELECT key, revision, mod_revision, create_revision, version, lease, \
         large, {} FROM undo WHERE revision = ? AND key = ?",
        undo_value_sql()
    ))?;
    for row in expired {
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
