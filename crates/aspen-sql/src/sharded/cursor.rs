//! A cursor of a virtual table, which SQLite moves from row to row.

use std::ffi::c_int;
use std::sync::Arc;

use aspen_core::{KeyValue, ReadError, Revision, SqlError};
use rusqlite::types::ValueRef;

use super::cache::Recording;
use super::pages::KeyVersion;
use super::plan::{Condition, Table, TablePlan};
use super::pushdown::Pushdown;
use super::rows::{Row, Rows};
use super::session::{Failure, QuerySession};
use super::wanted::{KeyType, Wanted};
use crate::vtab::{SearchArguments, TableCursor};

pub(super) struct ShardCursor {
    table: Table,
    session: Arc<QuerySession>,
    rows: Rows,
    /// The row where the cursor is; `None` after the last.
    row: Option<Row>,
    recording: Option<Recording>,
}

impl ShardCursor {
    pub(super) fn new(table: Table, session: Arc<QuerySession>) -> Self {
        Self { table, session, rows: Rows::Counted(0), row: None, recording: None }
    }

    /// Moves to the first row of a new search.
    pub(super) fn start(&mut self, number: c_int, wanted: Wanted) -> rusqlite::Result<()> {
        let recording = Recording::new(self.table, number, wanted.clone());
        let cached = self.session.cache.lock().get(&recording);
        if let Some(rows) = cached {
            (self.rows, self.recording) = (Rows::Listed(rows, 0), None);
            return self.next();
        }
        // What an earlier search has not read is not needed any more.
        (self.rows, self.recording) = (Rows::Counted(0), Some(recording));
        let rows = Rows::read(&self.session, self.table, TablePlan::of_number(number), wanted);
        self.rows = rows.map_err(|failure| self.session.fail(failure))?;
        self.next()
    }

    /// Returns the entry of the current row.
    pub(super) fn entry(&self) -> Option<&KeyValue> {
        match &self.row {
            Some(Row::Version { version, .. }) => Some(&version.entry),
            _ => None,
        }
    }

    fn key_type(&self) -> KeyType {
        match self.table {
            Table::KvRaw => KeyType::Blob,
            Table::Kv | Table::KvHistory | Table::KvState => KeyType::Text,
        }
    }

    fn value(&self, column: c_int) -> Option<ValueRef<'_>> {
        match (self.table, self.row.as_ref()?) {
            (Table::KvHistory, Row::Version { version, shard }) => match column {
                7 => Some(ValueRef::Integer(shard.get().into())),
                _ => history_value(version, column),
            },
            (_, Row::Version { version, shard }) => match column {
                6 => Some(ValueRef::Integer(shard.get().into())),
                _ => live_value(version, column, self.key_type()),
            },
            (_, Row::State { revision, horizon, shard }) => match column {
                0 => Some(number(revision.get())),
                1 => Some(number(horizon.get())),
                _ => Some(ValueRef::Integer(shard.get().into())),
            },
            (_, Row::Counted) => None,
        }
    }
}

fn live_value(version: &KeyVersion, column: c_int, keys: KeyType) -> Option<ValueRef<'_>> {
    let bytes = match keys {
        KeyType::Text => ValueRef::Text,
        KeyType::Blob => ValueRef::Blob,
    };
    let entry = &version.entry;
    match column {
        0 => Some(bytes(entry.key.as_bytes())),
        1 => Some(bytes(entry.value.as_bytes())),
        2 => Some(number(entry.version)),
        3 => Some(number(entry.create_revision.get())),
        4 => Some(number(entry.mod_revision.get())),
        5 => Some(entry.lease.map_or(ValueRef::Null, |lease| number(lease.get()))),
        _ => None,
    }
}

fn history_value(version: &KeyVersion, column: c_int) -> Option<ValueRef<'_>> {
    let entry = &version.entry;
    let or_null = |revision: Option<Revision>| match revision {
        Some(revision) if revision > Revision::ZERO => number(revision.get()),
        _ => ValueRef::Null,
    };
    match column {
        0 => Some(ValueRef::Text(entry.key.as_bytes())),
        1 => Some(number(entry.mod_revision.get())),
        2 if entry.version == 0 => Some(ValueRef::Null),
        2 => Some(ValueRef::Text(entry.value.as_bytes())),
        3 => Some(number(entry.version)),
        4 => Some(or_null(Some(entry.create_revision))),
        5 => Some(entry.lease.map_or(ValueRef::Null, |lease| number(lease.get()))),
        6 => Some(or_null(version.superseded_at)),
        _ => None,
    }
}

/// A number as SQLite keeps it, signed.
fn number(number: u64) -> ValueRef<'static> {
    ValueRef::Integer(number.cast_signed())
}

impl TableCursor for ShardCursor {
    fn search(
        &mut self,
        number: c_int,
        names: &str,
        values: &SearchArguments<'_>,
    ) -> rusqlite::Result<()> {
        let conditions = || Condition::named(names).zip(values.iter());
        let pushdown = self.session.pushdown;
        let mut lookups = conditions().filter(|(condition, _)| *condition == Condition::Lookup);
        if !lookups.all(|(_, value)| pushdown.is_exact_lookup(value)) {
            return Err(self
                .session
                .fail(Failure::Replan(Pushdown { lookups: false, ..pushdown })));
        }
        let wanted = Wanted::by(conditions(), self.key_type());
        self.start(number, wanted)
    }

    fn next(&mut self) -> rusqlite::Result<()> {
        let row = self.rows.next(&self.session);
        self.row = row.map_err(|failure| self.session.fail(failure))?;
        if let Some(recording) = self.recording.take() {
            self.recording = self.session.cache.lock().record(recording, self.row.as_ref());
        }
        Ok(())
    }

    fn eof(&self) -> bool {
        self.row.is_none()
    }

    fn column(&mut self, column: c_int) -> rusqlite::Result<ValueRef<'_>> {
        match self.value(column) {
            Some(value) => Ok(value),
            None if matches!(self.row, Some(Row::Counted)) => {
                let pushdown = Pushdown { counts: false, ..self.session.pushdown };
                Err(self.session.fail(Failure::Replan(pushdown)))
            }
            None => {
                let error = ReadError::Bug(format!("column {column} was not read"));
                Err(self.session.fail(SqlError::from(error).into()))
            }
        }
    }
}
