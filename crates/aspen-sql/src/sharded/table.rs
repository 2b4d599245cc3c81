//! The virtual tables as SQLite sees them.

use std::borrow::Cow;
use std::ffi::CStr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rusqlite::vtab::{IndexInfo, Module, VTab, VTabConnection, sqlite3_vtab};
use rusqlite::{Connection, Error};

use super::cursor::ShardCursor;
use super::plan::{self, Table};
use super::session::QuerySession;

/// Adds the tables to a connection. They are told whether the query uses columns.
pub(super) fn register(
    connection: &Connection,
    session: &Arc<QuerySession>,
    uses_columns: &Arc<AtomicBool>,
    has_shard_column: bool,
) -> rusqlite::Result<()> {
    const MODULE: Module<ShardTable> = Module::eponymous_only_module().without_rowid();
    for table in Table::ALL {
        let aux = (table, session.clone(), uses_columns.clone(), has_shard_column);
        connection.create_module(table.name(), &MODULE, Some(AssertUnwindSafe(aux)))?;
        // The first use reports the columns of the definition as read: not those of the query.
        connection.prepare(&format!("SELECT 1 FROM {}", table.name().to_string_lossy()))?;
    }
    Ok(())
}

/// A table over all shards. SQLite keeps its own part of it first.
#[repr(C)]
pub(super) struct ShardTable {
    base: sqlite3_vtab,
    table: Table,
    session: Arc<QuerySession>,
    uses_columns: Arc<AtomicBool>,
}

// SAFETY: only `base` is not `Send`. SQLite alone uses it, on the thread that has the connection.
#[allow(unsafe_code, reason = "SQLite's part of the table has raw pointers")]
unsafe impl Send for ShardTable {}

// SAFETY: the struct is `repr(C)` and begins with `sqlite3_vtab`.
#[allow(unsafe_code, reason = "the trait demands a layout that the compiler cannot check")]
unsafe impl VTab for ShardTable {
    // A panic ends the query, which alone uses this state.
    type Aux = AssertUnwindSafe<(Table, Arc<QuerySession>, Arc<AtomicBool>, bool)>;
    type Cursor<'a> = ShardCursor;

    fn connect(
        _: &mut VTabConnection,
        aux: Option<&Self::Aux>,
        _module: &str,
        _database: &str,
        _table: &str,
        _arguments: &[&str],
    ) -> rusqlite::Result<(Cow<'static, CStr>, Self)> {
        let (table, session, uses_columns, has_shard_column) = aux
            .map(|aux| aux.0.clone())
            .ok_or_else(|| Error::ModuleError("a table has no shards".to_owned()))?;
        let created = Self { base: sqlite3_vtab::default(), table, session, uses_columns };
        Ok((Cow::Owned(table.definition(has_shard_column)), created))
    }

    fn best_index(&self, info: &mut IndexInfo) -> rusqlite::Result<bool> {
        let uses_columns = self.uses_columns.load(Ordering::Relaxed);
        plan::choose(self.table, info, self.session.pushdown, uses_columns)?;
        Ok(true)
    }

    fn open(&self) -> rusqlite::Result<ShardCursor> {
        Ok(ShardCursor::new(self.table, self.session.clone()))
    }
}
