//! Sorted runs as the virtual table `current`.

use std::ffi::{CString, c_int};
use std::sync::Arc;

use aspen_core::{KeyRange, ScanOrder};
use aspen_sql::local::glob_range;
use aspen_sql::local::vtab::{
    self, ConstraintOperator, IndexInfo, SearchArguments, TableCursor, VirtualTable,
};
use bytes::Bytes;
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Result, ffi};

use super::in_runs::decode;
use crate::state::sqlite::disk::key_state::{Content, StoredVersion};
use crate::state::sqlite::disk::sql::{lease_in, revision_in};
use crate::state::sqlite::runs::{Cursor, Runs, Snapshot};

const KEY_COLUMN: c_int = 0;

/// The letters by which a plan lists its constraints.
const OPERATORS: [(ConstraintOperator, char); 6] = [
    (ConstraintOperator::Equal, '='),
    (ConstraintOperator::Above, '>'),
    (ConstraintOperator::From, '['),
    (ConstraintOperator::Below, '<'),
    (ConstraintOperator::UpTo, ']'),
    (ConstraintOperator::Glob, '*'),
];

/// The rows that the planner assumes, as SQLite does for a table without statistics.
const ASSUMED_ROWS: i64 = 1 << 20;

/// The table shows the connection's present transaction.
#[allow(unsafe_code, reason = "a cursor reads blocks through the connection that calls it")]
pub(super) fn register(connection: &Connection, runs: &Arc<Runs>) -> Result<()> {
    // SAFETY: see `Current`.
    let database = unsafe { connection.handle() };
    let table = Current { database, snapshot: runs.snapshot(connection)? };
    vtab::register(connection, c"current", Arc::new(table))?;
    // The first use declares the table, which a query's authorizer would take for a read.
    connection.prepare("SELECT 1 FROM current").map(drop)
}

/// Its connection owns it and its cursors, and is open whenever it calls them.
struct Current {
    database: *mut ffi::sqlite3,
    snapshot: Snapshot,
}

// SAFETY: the pointer is used only by the thread that is running a statement of its connection.
#[allow(unsafe_code, reason = "the table holds a pointer")]
unsafe impl Send for Current {}
// SAFETY: as above.
#[allow(unsafe_code, reason = "the table holds a pointer")]
unsafe impl Sync for Current {}

impl VirtualTable for Current {
    fn definition(&self) -> Result<CString> {
        Ok(c"CREATE TABLE x (key BLOB PRIMARY KEY, mod_revision INTEGER, create_revision INTEGER, \
             version INTEGER, lease INTEGER, large INTEGER, value BLOB) WITHOUT ROWID"
            .to_owned())
    }

    fn plan(&self, info: &mut IndexInfo<'_>) -> Result<()> {
        let on_key = info.constraints().filter(|constraint| constraint.column == KEY_COLUMN);
        let letter = |operator| OPERATORS.iter().find(|it| it.0 == operator).map(|it| it.1);
        let (places, letters): (Vec<usize>, String) =
            on_key.filter_map(|it| Some((it.place, letter(it.operator)?))).unzip();
        for (argument, place) in (1..).zip(places) {
            info.pass(place, argument, false);
        }
        let rows =
            if letters.contains('=') { 1 } else { ASSUMED_ROWS >> (2 * letters.len().min(2)) };
        info.set_estimate(rows, 20.0 + rows as f64);
        let order = info.first_order().filter(|(column, _)| *column == KEY_COLUMN);
        if order.is_some() {
            info.set_ordered();
        }
        info.set_plan(order.is_some_and(|(_, order)| order == ScanOrder::Reverse).into(), &letters)
    }

    #[allow(unsafe_code, reason = "a cursor reads blocks through the connection that calls it")]
    fn open(&self) -> Result<Box<dyn TableCursor>> {
        // SAFETY: see `Current`. Dropping this does not close the connection.
        let connection = unsafe { Connection::from_handle(self.database) }?;
        let snapshot = self.snapshot.clone();
        Ok(Box::new(Rows { connection, snapshot, scan: None, key: Bytes::new(), row: None }))
    }
}

struct Rows {
    connection: Connection,
    snapshot: Snapshot,
    /// `None` in the search for a single `key`.
    scan: Option<Cursor>,
    key: Bytes,
    row: Option<StoredVersion>,
}

impl Rows {
    fn decode_row(&mut self) -> Result<()> {
        let at = self.scan.as_ref().and_then(Cursor::current);
        self.row = at.map(|at| decode(at.record(), at.place())).transpose()?;
        Ok(())
    }

    fn value(&mut self) -> Result<ValueRef<'_>> {
        let reader = self.snapshot.borrowed_reader(&self.connection);
        let Some(StoredVersion { content, .. }) = &mut self.row else { return Ok(ValueRef::Null) };
        if let Content::InRun(place) = content {
            if let Some(at) = self.scan.as_ref().and_then(Cursor::current) {
                return at.value(&reader).map(ValueRef::Blob);
            }
            *content = Content::Inline(reader.value(*place)?);
        }
        Ok(if let Content::Inline(value) = content {
            ValueRef::Blob(value)
        } else {
            ValueRef::Null
        })
    }
}

impl TableCursor for Rows {
    fn search(&mut self, number: c_int, text: &str, arguments: &SearchArguments<'_>) -> Result<()> {
        let range = text.chars().zip(arguments.iter()).fold(KeyRange::all(), narrow);
        let reader = self.snapshot.borrowed_reader(&self.connection);
        if text.contains('=') && !range.is_empty() {
            (self.scan, self.key) = (None, range.start);
            self.row = reader.get(&self.key, |found| Ok(decode(found.record, found.value)?))?;
            return Ok(());
        }
        let order = if number == 0 { ScanOrder::Forward } else { ScanOrder::Reverse };
        self.scan = Some(Cursor::open(&reader, range, order)?);
        drop(reader);
        self.decode_row()
    }

    fn next(&mut self) -> Result<()> {
        if let Some(scan) = &mut self.scan {
            scan.advance(&self.snapshot.borrowed_reader(&self.connection))?;
        }
        self.decode_row()
    }

    fn eof(&self) -> bool {
        self.row.is_none()
    }

    fn column(&mut self, column: c_int) -> Result<ValueRef<'_>> {
        let Some(row) = &self.row else { return Ok(ValueRef::Null) };
        let number = match column {
            KEY_COLUMN => {
                let at = self.scan.as_ref().and_then(Cursor::current);
                return Ok(ValueRef::Blob(at.map_or(&self.key, |at| at.record().key)));
            }
            1 => Some(revision_in(row.mod_revision)),
            2 => Some(revision_in(row.create_revision)),
            3 => Some(row.version.cast_signed()),
            4 => lease_in(row.lease),
            5 => row.large(),
            _ => return self.value(),
        };
        Ok(number.map_or(ValueRef::Null, ValueRef::Integer))
    }
}

/// Applies a constraint to a range. Every key is greater than a number or a text.
fn narrow(mut range: KeyRange, (operator, value): (char, ValueRef<'_>)) -> KeyRange {
    let key = match (value, operator) {
        (ValueRef::Text(pattern), '*') => return range.intersection(&glob_range(pattern)),
        // SQLite derives bounds of text from a `GLOB`, although the pattern matches blobs too.
        (_, '*') | (ValueRef::Text(_), '<') => return range,
        (ValueRef::Blob(key), _) => key,
        (ValueRef::Null, _) | (_, '=' | '<' | ']') => return KeyRange::half_open("", ""),
        _ => return range,
    };
    let bound = |is_after: bool| Bytes::from([key, if is_after { &[0] } else { &[] }].concat());
    if matches!(operator, '=' | '>' | '[') {
        range.start = range.start.max(bound(operator == '>'));
    }
    if matches!(operator, '=' | '<' | ']') {
        range.end = range.end.into_iter().chain([bound(operator != '<')]).min();
    }
    range
}
