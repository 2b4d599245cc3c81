//! The parts of transactions over several shards in the on-disk state: a row for each.

use aspen_core::{Revision, TransactionPart, codec};
use rusqlite::{Connection, params};

use super::sql::{from_sql, revision_in};
use crate::state::StateError;

/// Adds parts, and removes those up to a revision.
pub(crate) fn store_parts(
    connection: &Connection,
    parts: &[TransactionPart],
    floor: Revision,
) -> Result<(), StateError> {
    for part in parts.iter().filter(|part| part.revision > floor) {
        store_part(connection, part)?;
    }
    connection
        .prepare_cached("DELETE FROM part WHERE revision <= ?")
        .and_then(|mut delete| delete.execute([revision_in(floor)]))
        .map_err(from_sql)?;
    Ok(())
}

/// Writes one part.
pub(crate) fn store_part(
    connection: &Connection,
    part: &TransactionPart,
) -> Result<(), StateError> {
    let encoded = codec::encode(part)
        .map_err(|error| StateError::Io(format!("part of {}: {error}", part.transaction)))?;
    let id = part.transaction.to_bytes();
    connection
        .prepare_cached("REPLACE INTO part VALUES (?, ?, ?)")
        .and_then(|mut add| add.execute(params![revision_in(part.revision), &id[..], &encoded[..]]))
        .map_err(from_sql)?;
    Ok(())
}

/// Reads every part, in the order of revisions.
pub(crate) fn load_parts(connection: &Connection) -> Result<Vec<TransactionPart>, StateError> {
    let mut select = connection
        .prepare_cached("SELECT part FROM part ORDER BY revision, id")
        .map_err(from_sql)?;
    let rows = select.query_map([], |row| row.get::<_, Vec<u8>>(0)).map_err(from_sql)?;
    let decoded = rows.map(|row| {
        let malformed = |error| StateError::Corrupt(format!("part of a transaction: {error}"));
        codec::decode(&row.map_err(from_sql)?).map_err(malformed)
    });
    decoded.collect()
}
