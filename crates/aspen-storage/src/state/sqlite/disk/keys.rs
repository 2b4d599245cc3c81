//! The newest version of each key, deletions included.

mod in_runs;
mod virtual_table;

use std::sync::Arc;

use rusqlite::Connection;

pub(crate) use self::in_runs::{KeyReader, KeyWriter};
use super::sql::from_sql;
use crate::state::StateError;
use crate::state::sqlite::runs::{BatchWriter, RunReader, Runs, ValuePlace};

/// The cache of a pass over all keys, which needs little more than the indexes that it is at.
const PASS_CACHE_BYTES: usize = 1024 * 1024;

/// The keys of one database file. It must not be used with another file.
#[derive(Clone, Debug)]
pub(crate) struct KeyRuns(pub(crate) Arc<Runs>);

impl KeyRuns {
    /// Starts with a small cache of its own.
    pub(crate) fn new() -> Self {
        Self(Runs::new(PASS_CACHE_BYTES, in_runs::absent_before))
    }

    pub(crate) fn run_reader<'c>(
        &self,
        connection: &'c Connection,
    ) -> Result<RunReader<'c>, StateError> {
        Ok(self.0.snapshot(connection).map_err(from_sql)?.reader(connection))
    }

    pub(crate) fn reader<'c>(
        &self,
        connection: &'c Connection,
    ) -> Result<KeyReader<'c>, StateError> {
        self.run_reader(connection).map(KeyReader)
    }

    /// `keys` is about how many keys will be replaced.
    pub(crate) fn writer<'c>(
        &self,
        connection: &'c Connection,
        keys: usize,
    ) -> Result<KeyWriter<'c>, StateError> {
        KeyWriter::new(BatchWriter::new(self.run_reader(connection)?), keys).map_err(from_sql)
    }

    /// Lets SQL read the keys as the table `current`. The connection must be in its last
    /// transaction.
    pub(crate) fn expose(&self, connection: &Connection) -> rusqlite::Result<()> {
        virtual_table::register(connection, &self.0)
    }
}

/// Returns the SQL for the column `value` of an undo row, with a reference resolved.
pub(crate) fn undo_value_sql() -> String {
    format!("iif(typeof(value) = 'integer', {}, value)", ValuePlace::value_sql("value"))
}
