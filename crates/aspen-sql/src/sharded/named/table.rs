//! Declares named tables to SQLite.

use std::borrow::Cow;
use std::ffi::{CStr, CString};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use rusqlite::config::DbConfig;
use rusqlite::limits::Limit;
use rusqlite::vtab::{IndexInfo, Module, VTab, VTabConnection, sqlite3_vtab};
use rusqlite::{Connection, Error};

use super::cursor::NamedCursor;
use super::open_table::OpenTable;
use super::plan;
use crate::views::Views;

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
        let columns = table.columns().into_iter();
        let columns: String =
            columns.map(|(name, declared)| format!(", {} {declared}", quote(&name))).collect();
        let definition =
            format!("CREATE TABLE x (\"\" BLOB HIDDEN PRIMARY KEY{columns}) WITHOUT ROWID");
        Ok((CString::new(definition)?.into(), Self { base: sqlite3_vtab::default(), table }))
    }

    fn best_index(&self, info: &mut IndexInfo) -> rusqlite::Result<bool> {
        plan::choose(&self.table, info)?;
        Ok(true)
    }

    fn open(&self) -> rusqlite::Result<NamedCursor> {
        Ok(NamedCursor::new(self.table.clone()))
    }
}
