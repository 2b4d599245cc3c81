//! Tables whose names and rows are defined outside this crate, such as document collections.
//!
//! SQLite reports the names that it cannot resolve, so no SQL is parsed here.

mod cursor;
mod join_index;
mod table;

use std::sync::Arc;

use aspen_core::{
    Consistency, InvalidRequest, Key, KeyRange, KeyValue, ReadError, Revision, ScanRequest,
    SqlError, SqlReply, SqlRequest, SqlValue,
};
use futures_util::future::try_join_all;

use self::table::OpenTable;
use super::super::errors::store_error;
use super::super::run::{answer, missing_table};
use super::pages::READ_AHEAD_BYTES;
use super::session::{Failure, QuerySession};
use super::shard_sql::in_shard;

/// The most named tables in one query. The query is prepared once more for each.
const SQL_NAMED_TABLES_MAX: usize = 32;

/// A blocking read of the first entries of a range in the query's snapshot, up to a limit. It
/// returns fewer if they are large.
pub type ReadSnapshot<'a> = &'a dyn Fn(KeyRange, usize) -> Result<Vec<KeyValue>, SqlError>;

/// A table that has one row for each key in some ranges.
pub trait NamedTable: Send + Sync {
    /// Returns each column's name and declared type. Names must be distinct and not empty, and no
    /// type may have numeric affinity.
    fn columns(&self) -> Vec<(String, &'static str)>;

    /// Returns whether [`NamedTable::key`] takes the values of this column.
    fn is_id(&self, column: usize) -> bool;

    /// Returns the ranges that hold the rows.
    fn ranges(&self) -> Vec<KeyRange>;

    /// Returns the only key whose id can equal `id`, or `None` if the table must be searched.
    fn key(&self, id: &SqlValue) -> Option<Key>;

    /// Decodes an entry into one value per column.
    ///
    /// # Errors
    /// If a read fails, or the entry is not a row.
    fn row(&self, entry: &KeyValue, read: ReadSnapshot<'_>) -> Result<Vec<SqlValue>, SqlError>;
}

/// Runs a query, unless `open` finds none of its tables.
pub(super) fn run_once(
    session: &Arc<QuerySession>,
    has_shard_column: bool,
    request: &SqlRequest,
    open: &impl Fn(&str, ReadSnapshot<'_>) -> Result<Option<Box<dyn NamedTable>>, SqlError>,
) -> Result<Option<SqlReply>, SqlError> {
    let connect = |tables: &[Arc<OpenTable>]| {
        let (connection, mut views) = super::open(session, has_shard_column)?;
        table::register(&connection, &mut views, tables)?;
        Ok((connection, views))
    };
    let mut tables: Vec<Arc<OpenTable>> = Vec::new();
    loop {
        let (connection, views) = connect(&tables).map_err(store_error)?;
        let missing =
            missing_table(connection, views, &request.query, &session.stop).map_err(store_error)?;
        let Some(name) = missing.filter(|name| tables.iter().all(|table| table.name != *name))
        else {
            break;
        };
        let Some(rows) = open(&name, &|range, limit| read(session, range, limit))? else { break };
        tables.push(OpenTable::new(name, rows, session.clone()));
        InvalidRequest::check_limit("SQL_NAMED_TABLES_MAX", SQL_NAMED_TABLES_MAX, tables.len())?;
    }
    if tables.is_empty() {
        return Ok(None);
    }
    let revision = match session.revisions(&KeyRange::all()).as_deref() {
        Ok([(_, only)]) => *only,
        _ => Revision::OF_SEVERAL_SHARDS,
    };
    let (connection, views) = connect(&tables).map_err(store_error)?;
    answer(connection, views, request, revision, &session.stop).map(Some)
}

fn read(session: &QuerySession, range: KeyRange, limit: usize) -> Result<Vec<KeyValue>, SqlError> {
    first_entries(session, range, limit).map_err(|failure| {
        // The recorded failure replaces this error, or restarts the query.
        ReadError::Unavailable(session.fail(failure).to_string()).into()
    })
}

fn first_entries(
    session: &QuerySession,
    range: KeyRange,
    limit: usize,
) -> Result<Vec<KeyValue>, Failure> {
    let (owners, shards) = (session.revisions(&range)?, session.shards.clone());
    let mut request = ScanRequest::new(range);
    request.limit = u32::try_from(limit).unwrap_or(request.limit);
    request.bytes_max = request.bytes_max.min(READ_AHEAD_BYTES / owners.len().max(1));
    let pages = session.wait(async move {
        let scans = owners.into_iter().map(async |(shard, at)| {
            let request =
                ScanRequest { consistency: Consistency::AtRevision(at), ..request.clone() };
            shards.scan(shard, request).await.map_err(|error| in_shard(shard, error))
        });
        Ok(try_join_all(scans).await?)
    })?;
    let mut entries: Vec<_> = pages.into_iter().flat_map(|page| page.entries).collect();
    entries.sort_by(|one, other| one.key.cmp(&other.key));
    entries.truncate(limit);
    Ok(entries)
}
