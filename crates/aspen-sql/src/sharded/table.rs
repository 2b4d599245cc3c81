//! The virtual tables as SQLite sees them.

use std::ffi::CString;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rusqlite::Connection;

use super::cursor::ShardCursor;
use super::plan::{self, Table};
use super::session::QuerySession;
use super::slot::Slot;
use crate::vtab::{self, IndexInfo, TableCursor, VirtualTable};

/// Adds the tables to a connection. They are told whether the query uses columns.
pub(super) fn register(
    connection: &Connection,
    session: &Slot<QuerySession>,
    uses_columns: &Arc<AtomicBool>,
    has_shard_column: bool,
) -> rusqlite::Result<()> {
    for table in Table::ALL {
        let (session, uses_columns) = (session.clone(), uses_columns.clone());
        let added = ShardTable { table, session, uses_columns, has_shard_column };
        vtab::register(connection, table.name(), Arc::new(added))?;
    }
    Ok(())
}

/// A table over all shards.
struct ShardTable {
    table: Table,
    session: Slot<QuerySession>,
    uses_columns: Arc<AtomicBool>,
    has_shard_column: bool,
}

impl VirtualTable for ShardTable {
    fn definition(&self) -> rusqlite::Result<CString> {
        Ok(self.table.definition(self.has_shard_column))
    }

    fn plan(&self, info: &mut IndexInfo<'_>) -> rusqlite::Result<()> {
        let uses_columns = self.uses_columns.load(Ordering::Relaxed);
        plan::choose(self.table, info, &*self.session.get()?, uses_columns)
    }

    fn open(&self) -> rusqlite::Result<Box<dyn TableCursor>> {
        Ok(Box::new(ShardCursor::new(self.table, self.session.get()?)))
    }
}
