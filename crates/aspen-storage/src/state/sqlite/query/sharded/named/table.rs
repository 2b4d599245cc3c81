//! Declares named tables to SQLite, and plans their reads.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ffi::{CStr, CString};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use aspen_core::{KeyValue, SqlValue};
use parking_lot::Mutex;
use rusqlite::config::DbConfig;
use rusqlite::limits::Limit;
use rusqlite::vtab::{IndexConstraintOp, IndexInfo, Module, VTab, VTabConnection, sqlite3_vtab};
use rusqlite::{Connection, Error};

use super::super::session::QuerySession;
use super::cursor::{ID_LIST, NamedCursor};
use super::join_index::JoinIndex;
use super::{NamedTable, read};
use crate::state::sqlite::query::views::Views;

/// The state that all cursors of a table share.
pub(super) struct OpenTable {
    pub(super) name: String,
    pub(super) rows: Box<dyn NamedTable>,
    pub(super) session: Arc<QuerySession>,
    /// The columns that were searched. A column gets its index at the second search.
    pub(super) searched: Mutex<BTreeMap<usize, Option<Arc<JoinIndex>>>>,
}

impl OpenTable {
    pub(super) fn new(
        name: String,
        rows: Box<dyn NamedTable>,
        session: Arc<QuerySession>,
    ) -> Arc<Self> {
        Arc::new(Self { name, rows, session, searched: Mutex::default() })
    }

    pub(super) fn decode(&self, entry: &KeyValue) -> rusqlite::Result<Vec<SqlValue>> {
        let row = self.rows.row(entry, &|range, limit| read(&self.session, range, limit));
        row.map_err(|error| self.session.fail(error.into()))
    }
}

/// Adds the tables to a connection, and allows the query to read them.
pub(super) fn register(
    connection: &Connection,
    views: &mut Views,
    tables: &[Arc<OpenTable>],
) -> rusqlite::Result<()> {
    const MODULE: Module<NamedVTab> = Module::eponymous_only_module().without_rowid();
    // A table may be wider than a result.
    let columns_max = connection.set_limit(Limit::SQLITE_LIMIT_COLUMN, i32::MAX)?;
    let length_max = connection.set_limit(Limit::SQLITE_LIMIT_SQL_LENGTH, i32::MAX)?;
    for table in tables {
        connection.create_module(
            table.name.as_str(),
            &MODULE,
            Some(AssertUnwindSafe(table.clone())),
        )?;
        connection.prepare(&format!("SELECT 1 FROM {}", quote(&table.name)))?;
        views.named.push(table.name.clone());
    }
    connection.set_limit(Limit::SQLITE_LIMIT_COLUMN, columns_max)?;
    connection.set_limit(Limit::SQLITE_LIMIT_SQL_LENGTH, length_max)?;
    // Otherwise a quoted name that is not a column would silently become a string.
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, false).map(drop)
}

fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// The virtual table. Its column 0 is the stored key, by which SQLite tells rows apart.
#[repr(C)]
struct NamedVTab {
    base: sqlite3_vtab,
    table: Arc<OpenTable>,
}

// SAFETY: only `base` is not `Send`. SQLite alone uses it, on the thread that has the connection.
#[allow(unsafe_code, reason = "SQLite's part of the table has raw pointers")]
unsafe impl Send for NamedVTab {}

// SAFETY: the struct is `repr(C)` and begins with `sqlite3_vtab`.
#[allow(unsafe_code, reason = "the trait demands a layout that the compiler cannot check")]
unsafe impl VTab for NamedVTab {
    // A panic ends the query, which alone uses this state.
    type Aux = AssertUnwindSafe<Arc<OpenTable>>;
    type Cursor<'a> = NamedCursor;

    fn connect(
        _: &mut VTabConnection,
        aux: Option<&Self::Aux>,
        _module: &str,
        _database: &str,
        _table: &str,
        _arguments: &[&str],
    ) -> rusqlite::Result<(Cow<'static, CStr>, Self)> {
        let table = aux
            .map(|aux| aux.0.clone())
            .ok_or_else(|| Error::ModuleError("a table has no rows".to_owned()))?;
        let columns = table.rows.columns().into_iter();
        let columns: String =
            columns.map(|(name, declared)| format!(", {} {declared}", quote(&name))).collect();
        let definition =
            format!("CREATE TABLE x (\"\" BLOB HIDDEN PRIMARY KEY{columns}) WITHOUT ROWID");
        Ok((CString::new(definition)?.into(), Self { base: sqlite3_vtab::default(), table }))
    }

    /// Uses at most one equality, and passes its column as the plan's number.
    fn best_index(&self, info: &mut IndexInfo) -> rusqlite::Result<bool> {
        // SQLite reports `IN` only for the first 32 constraints.
        let searches = info.constraints().take(32).enumerate().filter_map(|(place, constraint)| {
            let column = usize::try_from(constraint.column() - 1).ok()?;
            let is_usable = self.table.session.pushdown.lookups
                && !self.table.session.pushdown.has_row_in
                && constraint.is_usable()
                && constraint.operator() == IndexConstraintOp::SQLITE_INDEX_CONSTRAINT_EQ
                && info.collation(place).ok()?.eq_ignore_ascii_case("BINARY");
            let is_join =
                info.rhs_value(place).ok()?.is_none() && !info.is_in_constraint(place).ok()?;
            let rows: u32 =
                if self.table.rows.is_id(column) { 1 } else { is_join.then_some(10)? };
            is_usable.then_some((rows, place, constraint.column()))
        });
        let best = searches.min();
        if let Some((_, place, column)) = best {
            info.constraint_usage(place).set_argv_index(1);
            // Given the values of an `IN` one by one, SQLite would compare with another affinity.
            let is_list = info.is_in_constraint(place)?;
            info.set_in_constraint(place, is_list)?;
            info.set_idx_num(if is_list { ID_LIST } else { column - 1 });
        }
        let rows = best.map_or(1_000_000, |(rows, ..)| rows);
        info.set_estimated_rows(rows.into());
        info.set_estimated_cost(f64::from(rows) * 100.0);
        Ok(true)
    }

    fn open(&self) -> rusqlite::Result<NamedCursor> {
        Ok(NamedCursor::new(self.table.clone()))
    }
}
