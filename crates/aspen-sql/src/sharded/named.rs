//! Tables whose names and rows are defined outside this crate, such as document collections.
//!
//! SQLite reports the names that it cannot resolve, so no SQL is parsed here.

mod ambiguities;
pub(super) mod compared_paths;
mod conditions;
mod cursor;
mod index_search;
mod join_index;
mod keyed_rows;
mod merged_entries;
mod open_table;
mod opened;
mod order;
mod ordered_search;
mod partial_search;
mod plan;
mod resolve;
mod reuse;
mod sorted_rows;
pub(super) mod sorted_terms;
mod table;

use std::ops::Bound;

use aspen_core::{Consistency, Key, KeyRange, KeyValue, ScanRequest, SqlError, SqlValue};
use futures_util::future::try_join_all;

pub(super) use self::resolve::NamedTables;
pub(super) use self::reuse::{KeptTable, Metadata};
use super::pages::READ_AHEAD_BYTES;
use super::session::{Failure, QuerySession};
use super::shard_sql::in_shard;

/// Finds the table that has a name.
pub(super) type OpenNamed<'a> =
    &'a dyn Fn(&str, ReadSnapshot<'_>) -> Result<Option<Box<dyn NamedTable>>, SqlError>;

/// The values between two bounds, in SQLite's order: numbers sort before text.
type ValueRange = (Bound<SqlValue>, Bound<SqlValue>);

/// A blocking read of the first entries of a range in the query's snapshot, up to a limit. It
/// returns fewer if they are large.
pub type ReadSnapshot<'a> = &'a dyn Fn(KeyRange, usize) -> Result<Vec<KeyValue>, SqlError>;

/// The name of a collation, and the function that gives a text's sort key if it has one.
pub type Collation = (&'static str, fn(&str) -> Option<String>);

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

    /// Like [`NamedTable::row`], but also adds the fields that have no column to `unlisted`.
    ///
    /// # Errors
    /// As [`NamedTable::row`].
    fn row_with_unlisted(
        &self,
        entry: &KeyValue,
        read: ReadSnapshot<'_>,
        _unlisted: &mut Vec<(String, SqlValue)>,
    ) -> Result<Vec<SqlValue>, SqlError> {
        self.row(entry, read)
    }

    /// Returns whether the columns come from only some rows, so that others may have more fields.
    fn is_sampled(&self) -> bool {
        false
    }

    /// Returns why a name in the query has no single meaning, by the rows that were decoded so far.
    fn ambiguity(&self) -> Option<String> {
        None
    }

    /// Like [`NamedTable::ambiguity`], for a column that the query has read.
    fn column_ambiguity(&self, _column: usize) -> Option<String> {
        None
    }

    /// Returns how the texts of a column compare, unless that is by their bytes. The methods of
    /// indexes then take and return sort keys.
    fn collation(&self, _column: usize) -> Option<Collation> {
        None
    }

    /// Returns whether the values at a JSON path, such as `a.b`, have an order that `->>` loses.
    fn has_kind_at(&self, _path: &str) -> bool {
        false
    }

    /// Returns the name and the leading columns of each index.
    fn indexes(&self) -> Vec<(String, Vec<usize>)> {
        Vec::new()
    }

    /// Returns ranges of an index that include the entry of every row whose leading columns are
    /// each within one of their `values`, or `None` if the index cannot find them.
    fn index_ranges(&self, _index: usize, _values: &[Vec<ValueRange>]) -> Option<Vec<KeyRange>> {
        None
    }

    /// Returns the key of the row that an entry of an index refers to, unless it is malformed.
    fn indexed_key(&self, _index: usize, _entry: &KeyValue) -> Option<Key> {
        None
    }

    /// Returns the columns that hold the id as it is stored. If there are any, indexes have the
    /// first of them as a column, the last index is the table itself, and each range of an index is
    /// in the order of [`NamedTable::indexed_value`].
    #[doc(hidden)]
    fn stored_id_columns(&self) -> Vec<usize> {
        Vec::new()
    }

    /// Returns the key of an entry's row, and its value in one of the index's columns, if known.
    #[doc(hidden)]
    fn indexed_value(
        &self,
        _index: usize,
        _place: usize,
        _entry: &KeyValue,
    ) -> Option<(Key, SqlValue)> {
        None
    }

    /// Returns about how many rows there are, or 0 if that is unknown.
    #[doc(hidden)]
    fn estimated_rows(&self, _read: ReadSnapshot<'_>) -> Result<u64, SqlError> {
        Ok(0)
    }
}

fn read(session: &QuerySession, range: KeyRange, limit: usize) -> Result<Vec<KeyValue>, SqlError> {
    first_entries(session, range, limit).map_err(|failure| session.abort(failure))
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
