//! The TTLs of ended leases, which a backup of an earlier revision needs.
//!
//! The table is local to a replica: snapshots leave it out.

use std::collections::BTreeMap;

use aspen_core::{LeaseId, Revision};
use rusqlite::{Connection, OptionalExtension, params};

use super::sql::{from_sql, lease_in, lease_out, revision_in, revision_out};
use crate::state::sqlite::compaction::history::{CHUNK_ROWS, unsynced};
use crate::state::{PinTable, StateError};

/// The `revision` of a row that the horizon has passed and that a pin still needs.
const PINNED: i64 = -1;

/// `revision` is one at which the leases had ended.
pub(crate) fn store(
    connection: &Connection,
    ttls_ms: &BTreeMap<LeaseId, u64>,
    revision: Revision,
) -> Result<(), StateError> {
    for (lease, ttl_ms) in ttls_ms {
        let row = params![lease_in(Some(*lease)), ttl_ms.cast_signed(), revision_in(revision)];
        let replace = connection.prepare_cached("REPLACE INTO ended_lease VALUES (?, ?, ?)");
        replace.and_then(|mut replace| replace.execute(row)).map_err(from_sql)?;
    }
    Ok(())
}

pub(crate) fn ttl(connection: &Connection, lease: LeaseId) -> Result<Option<u64>, StateError> {
    let select = connection.prepare_cached("SELECT ttl_ms FROM ended_lease WHERE lease = ?");
    let found = select.and_then(|mut it| it.query_row([lease_in(Some(lease))], |row| row.get(0)));
    Ok(found.optional().map_err(from_sql)?.map(i64::cast_unsigned))
}

/// Removes the next chunk of leases that no readable revision names. Returns whether there may be
/// more.
pub(crate) fn compact_chunk(
    connection: &Connection,
    horizon: Revision,
    pins: &PinTable,
) -> Result<bool, StateError> {
    let first = if pins.floor(horizon) < horizon { 0 } else { PINNED };
    let select = "SELECT lease, revision FROM ended_lease WHERE revision >= ? AND revision < ? \
                  LIMIT ?";
    let mut select = connection.prepare_cached(select).map_err(from_sql)?;
    let rows = select.query_map(params![first, revision_in(horizon), CHUNK_ROWS], |row| {
        Ok((row.get::<_, i64>(0)?, row.get::<_, i64>(1)?))
    });
    let rows: Vec<_> = rows.and_then(Iterator::collect).map_err(from_sql)?;
    let remove = |(lease, ended): &(i64, i64)| {
        let granted = lease_out(Some(*lease)).and_then(LeaseId::private_revision);
        let done = match pins.any_in(granted.unwrap_or_default(), revision_out(*ended.max(&0))) {
            true => connection
                .prepare_cached("UPDATE ended_lease SET revision = ? WHERE lease = ?")
                .and_then(|mut keep| keep.execute([PINNED, *lease])),
            false => connection
                .prepare_cached("DELETE FROM ended_lease WHERE lease = ?")
                .and_then(|mut delete| delete.execute([lease])),
        };
        done.map(drop).map_err(from_sql)
    };
    if !rows.is_empty() {
        unsynced(connection, || rows.iter().try_for_each(remove))?;
    }
    Ok(rows.len() == CHUNK_ROWS as usize)
}
