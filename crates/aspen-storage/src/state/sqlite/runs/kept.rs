//! Runs whose blocks must outlive their merge, because the caller has stored places in them.

use std::collections::BTreeSet;
use std::ops::Range;

use rusqlite::{Connection, OptionalExtension, Result};

use super::manifest::Run;
use super::{BlockId, Runs};

/// The sequence number up to which the caller needs neither deletions nor kept runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ExpiredThrough(pub(crate) u64);

const IS_MERGED: &str = "first_block NOT IN (SELECT first_block FROM run)";

pub(super) fn keep(connection: &Connection, run: &Run, until: u64) -> Result<()> {
    let row = [run.id().0, run.blocks().end.0, run.size.bytes.cast_signed(), until.cast_signed()];
    let sql = "INSERT INTO kept_run VALUES (?, ?, ?, ?) \
               ON CONFLICT DO UPDATE SET until = max(until, excluded.until)";
    connection.prepare_cached(sql)?.execute(row).map(drop)
}

pub(super) fn ids(connection: &Connection) -> Result<BTreeSet<BlockId>> {
    let mut select = connection.prepare_cached("SELECT first_block FROM kept_run")?;
    select.query_map([], |row| row.get(0).map(BlockId))?.collect()
}

/// Returns the sum of an expression over the runs that exist only because they are kept.
pub(super) fn merged_total(connection: &Connection, expression: &str) -> Result<u64> {
    let sql = format!("SELECT ifnull(sum({expression}), 0) FROM kept_run WHERE {IS_MERGED}");
    connection.prepare_cached(&sql)?.query_row([], |row| row.get(0)).map(i64::cast_unsigned)
}

/// Deletes the blocks of a merged run, unless it is kept.
pub(super) fn discard(connection: &Connection, blocks: Range<BlockId>) -> Result<()> {
    let mut kept = connection.prepare_cached("SELECT 1 FROM kept_run WHERE first_block = ?")?;
    if !kept.exists([blocks.start.0])? {
        // In ascending order, SQLite frees the pages without writing them.
        let mut delete = connection.prepare_cached("DELETE FROM block WHERE id >= ? AND id < ?")?;
        delete.execute([blocks.start.0, blocks.end.0])?;
    }
    Ok(())
}

impl Runs {
    /// Returns whether [`Runs::release`] has work.
    pub(crate) fn can_release(connection: &Connection, expired: ExpiredThrough) -> Result<bool> {
        let mut select = connection.prepare_cached("SELECT 1 FROM kept_run WHERE until <= ?")?;
        select.exists([expired.0.cast_signed()])
    }

    /// Stops keeping runs that have expired, and deletes at most one that was merged.
    pub(crate) fn release(connection: &Connection, expired: ExpiredThrough) -> Result<()> {
        let expired = [expired.0.cast_signed()];
        let sql = format!("DELETE FROM kept_run WHERE until <= ? AND NOT ({IS_MERGED})");
        connection.prepare_cached(&sql)?.execute(expired)?;
        let sql = "DELETE FROM kept_run WHERE first_block = \
                   (SELECT min(first_block) FROM kept_run WHERE until <= ?) \
                   RETURNING first_block, end_block";
        let blocks = connection
            .prepare_cached(sql)?
            .query_row(expired, |row| Ok(BlockId(row.get(0)?)..BlockId(row.get(1)?)));
        blocks.optional()?.map_or(Ok(()), |blocks| discard(connection, blocks))
    }
}
