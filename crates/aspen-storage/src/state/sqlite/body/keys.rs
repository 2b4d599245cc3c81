//! The newest version of each key, deletions included, in either of its layouts.

mod in_runs;
mod in_table;
mod virtual_table;

use std::sync::Arc;

use aspen_core::{KeyRange, Revision, ScanOrder};
use bytes::Bytes;
use rusqlite::Connection;

use self::in_runs::{KeysInRuns, KeysIntoRuns};
use self::in_table::KeyTable;
use super::format::StateFormat;
use super::key_state::StoredVersion;
use super::sql::from_sql;
use crate::state::StateError;
use crate::state::sqlite::runs::{BatchWriter, Runs, ValuePlace};

/// The cache of a pass over all keys, which needs little more than the indexes that it is at.
const PASS_CACHE_BYTES: usize = 1024 * 1024;

/// Is called with each key and its version, and returns whether to continue.
pub(crate) type VisitStored<'a> = dyn FnMut(&[u8], StoredVersion) -> Result<bool, StateError> + 'a;

/// Reads keys within one transaction. Contents may be left out unless values are asked for.
pub(crate) trait KeyReader {
    fn get(&self, key: &[u8], with_value: bool) -> Result<Option<StoredVersion>, StateError>;

    fn scan(
        &self,
        range: &KeyRange,
        order: ScanOrder,
        with_values: bool,
        visit: &mut VisitStored<'_>,
    ) -> Result<(), StateError>;

    /// Like [`KeyReader::scan`], for a reader of an earlier revision. Keys that did not exist then
    /// may be left out or have an older version, and later versions may lack their contents.
    fn scan_for(
        &self,
        _at: Revision,
        range: &KeyRange,
        order: ScanOrder,
        with_values: bool,
        visit: &mut VisitStored<'_>,
    ) -> Result<(), StateError> {
        self.scan(range, order, with_values, visit)
    }

    /// Reads a value that an undo row refers to.
    fn value(&self, place: ValuePlace) -> Result<Bytes, StateError>;
}

/// Changes keys within one transaction, each at most once and in ascending order.
pub(crate) trait KeyWriter {
    /// Returns the version that a revision is about to replace, in the form for its undo row.
    fn replaced(&mut self, key: &[u8], at: Revision) -> Result<Option<StoredVersion>, StateError>;

    /// Makes `replaced` refer to values instead of copying them, where the layout allows that.
    fn leave_values_in_place(&mut self) {}

    fn put(&mut self, key: &[u8], version: &StoredVersion) -> Result<(), StateError>;

    /// Removes a key whose deletion no reader needs to see.
    fn remove(&mut self, key: &[u8], deleted_at: Revision) -> Result<(), StateError>;

    fn finish(self: Box<Self>) -> Result<(), StateError>;
}

/// How one database file holds its keys. It must not be used with another file.
#[derive(Clone, Debug)]
pub(crate) enum KeyLayout {
    /// Formats 5 and 6.
    Table,
    Runs(Arc<Runs>),
}

impl KeyLayout {
    /// Starts with a small cache of its own.
    pub(crate) fn new(format: StateFormat) -> Self {
        match format {
            StateFormat::Plain | StateFormat::Checksummed => Self::Table,
            StateFormat::SortedRuns => {
                Self::Runs(Runs::new(PASS_CACHE_BYTES, in_runs::absent_before))
            }
        }
    }

    pub(crate) fn runs(&self) -> Option<&Arc<Runs>> {
        match self {
            Self::Table => None,
            Self::Runs(runs) => Some(runs),
        }
    }

    pub(crate) fn create_tables(&self, connection: &Connection) -> rusqlite::Result<()> {
        match self {
            Self::Table => connection.execute_batch(in_table::SCHEMA),
            Self::Runs(_) => Runs::create_tables(connection),
        }
    }

    pub(crate) fn reader<'c>(
        &self,
        connection: &'c Connection,
    ) -> Result<Box<dyn KeyReader + 'c>, StateError> {
        let Some(runs) = self.runs() else { return Ok(Box::new(KeyTable::new(connection))) };
        Ok(Box::new(KeysInRuns(runs.snapshot(connection).map_err(from_sql)?.reader(connection))))
    }

    /// `keys` is about how many keys will be replaced.
    pub(crate) fn writer<'c>(
        &self,
        connection: &'c Connection,
        keys: usize,
    ) -> Result<Box<dyn KeyWriter + 'c>, StateError> {
        let Some(runs) = self.runs() else { return Ok(Box::new(KeyTable::new(connection))) };
        let reader = runs.snapshot(connection).map_err(from_sql)?.reader(connection);
        Ok(Box::new(KeysIntoRuns::new(BatchWriter::new(reader), keys).map_err(from_sql)?))
    }

    /// Removes a deletion whose undo row is being removed. In runs, a later merge does that.
    pub(crate) fn compact_deletion(
        &self,
        connection: &Connection,
        key: &[u8],
        deleted_at: Revision,
    ) -> Result<(), StateError> {
        match self {
            Self::Table => in_table::compact_deletion(connection, key, deleted_at),
            Self::Runs(_) => Ok(()),
        }
    }

    /// Lets SQL read the keys as the table `current`. The connection must be in its last
    /// transaction.
    pub(crate) fn expose(&self, connection: &Connection) -> rusqlite::Result<()> {
        self.runs().map_or(Ok(()), |runs| virtual_table::register(connection, runs))
    }

    /// Returns the SQL for the column `value` of an undo row, with a reference resolved.
    pub(crate) fn undo_value_sql(&self) -> String {
        match self {
            Self::Table => "value".to_owned(),
            Self::Runs(_) => {
                format!("iif(typeof(value) = 'integer', {}, value)", ValuePlace::value_sql("value"))
            }
        }
    }
}
