//! The removal of versions that were kept for pins that have ended.

use aspen_core::Revision;
use rusqlite::{Connection, params};

use super::history::{CHUNK_ROWS, unsynced};
use crate::state::sqlite::disk::sql::{from_sql, revision_in, revision_out};
use crate::state::{PinTable, StateError};

/// The progress of the removal. It goes through `pinned`, a chunk at a time, whenever a pin has
/// ended, and when the state is opened.
pub(crate) struct PinCleanup {
    /// The pins at the last chunk.
    pins: PinTable,
    /// The row after which to continue; `None` at the end.
    after: Option<RowKey>,
}

/// The key and revision of a row.
#[derive(Clone, Default)]
struct RowKey {
    key: Vec<u8>,
    revision: Revision,
}

/// A row of `pinned`.
struct PinnedRow {
    row_key: RowKey,
    mod_revision: Revision,
    large: Option<i64>,
}

impl PinCleanup {
    /// From the beginning.
    pub(crate) fn new() -> Self {
        Self { pins: PinTable::default(), after: Some(RowKey::default()) }
    }

    /// Removes the next chunk; returns whether there may be more.
    pub(crate) fn chunk(
        &mut self,
        connection: &Connection,
        pins: &PinTable,
    ) -> Result<bool, StateError> {
        if self.pins.iter().any(|(revision, _)| !pins.contains(revision)) {
            self.after = Some(RowKey::default());
        }
        self.pins = pins.clone();
        let Some(after) = &self.after else { return Ok(false) };
        let rows = rows_after(connection, after)?;
        let is_over = |row: &&PinnedRow| !pins.any_in(row.mod_revision, row.row_key.revision);
        let ended: Vec<&PinnedRow> = rows.iter().filter(is_over).collect();
        if !ended.is_empty() {
            unsynced(connection, || remove(connection, &ended))?;
        }
        let more = rows.len() == CHUNK_ROWS as usize;
        self.after = rows.into_iter().next_back().filter(|_| more).map(|row| row.row_key);
        Ok(more)
    }
}

fn rows_after(connection: &Connection, after: &RowKey) -> Result<Vec<PinnedRow>, StateError> {
    let mut select = connection
        .prepare_cached(
            "SELECT key, revision, mod_revision, large FROM pinned \
             WHERE (key, revision) > (?, ?) ORDER BY key, revision LIMIT ?",
        )
        .map_err(from_sql)?;
    let rows =
        select.query_map(params![after.key, revision_in(after.revision), CHUNK_ROWS], |row| {
            let row_key = RowKey { key: row.get(0)?, revision: revision_out(row.get(1)?) };
            Ok(PinnedRow { row_key, mod_revision: revision_out(row.get(2)?), large: row.get(3)? })
        });
    rows.and_then(Iterator::collect).map_err(from_sql)
}

fn remove(connection: &Connection, rows: &[&PinnedRow]) -> Result<(), StateError> {
    let prepare = |sql| connection.prepare_cached(sql).map_err(from_sql);
    let mut delete = prepare("DELETE FROM pinned WHERE key = ? AND revision = ?")?;
    let mut large = prepare("DELETE FROM large_value WHERE id = ?")?;
    for row in rows {
        let revision = revision_in(row.row_key.revision);
        delete.execute(params![row.row_key.key, revision]).map_err(from_sql)?;
        if let Some(id) = row.large {
            large.execute([id]).map_err(from_sql)?;
        }
    }
    Ok(())
}
