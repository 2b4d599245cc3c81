//! Declares named tables to SQLite.

use std::collections::BTreeMap;
use std::ffi::CString;
use std::sync::Arc;

use rusqlite::Connection;
use rusqlite::limits::Limit;

use super::super::slot::Slot;
use super::cursor::NamedCursor;
use super::open_table::OpenTable;
use super::plan;
use crate::views::Views;
use crate::vtab::{self, IndexInfo, TableCursor, VirtualTable};

/// Adds a table to a connection, and allows the query to read it.
pub(super) fn register(
    connection: &Connection,
    views: &mut Views,
    slot: &Slot<OpenTable>,
) -> rusqlite::Result<()> {
    let table = slot.get()?;
    // A table may be wider than a result.
    let columns_max = connection.set_limit(Limit::SQLITE_LIMIT_COLUMN, i32::MAX)?;
    let length_max = connection.set_limit(Limit::SQLITE_LIMIT_SQL_LENGTH, i32::MAX)?;
    let collations = (0..table.columns().len()).filter_map(|column| table.rows.collation(column));
    for (name, key) in BTreeMap::from_iter(collations) {
        let key = move |text: &str| key(text).unwrap_or_else(|| text.to_owned());
        connection.create_collation(name, move |one, other| key(one).cmp(&key(other)))?;
    }
    let name = CString::new(table.name.as_str())?;
    vtab::register(connection, &name, Arc::new(NamedVTab(slot.clone())))?;
    connection.prepare(&format!("SELECT 1 FROM {}", quote(&table.name)))?;
    views.named.push(table.name.clone());
    connection.set_limit(Limit::SQLITE_LIMIT_COLUMN, columns_max)?;
    connection.set_limit(Limit::SQLITE_LIMIT_SQL_LENGTH, length_max)?;
    Ok(())
}

fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// The virtual table. Its column 0 is the stored key, by which SQLite tells rows apart.
struct NamedVTab(Slot<OpenTable>);

impl VirtualTable for NamedVTab {
    fn definition(&self) -> rusqlite::Result<CString> {
        let table = self.0.get()?;
        let column = |(at, (name, declared)): (usize, (String, &str))| {
            let collation = table.rows.collation(at).map_or("BINARY", |(name, _)| name);
            format!(", {} {declared} COLLATE {collation}", quote(&name))
        };
        let columns: String = table.columns().into_iter().enumerate().map(column).collect();
        let definition =
            format!("CREATE TABLE x (\"\" BLOB HIDDEN PRIMARY KEY{columns}) WITHOUT ROWID");
        Ok(CString::new(definition)?)
    }

    fn plan(&self, info: &mut IndexInfo<'_>) -> rusqlite::Result<()> {
        plan::choose(&*self.0.get()?, info)
    }

    fn open(&self) -> rusqlite::Result<Box<dyn TableCursor>> {
        Ok(Box::new(NamedCursor::new(self.0.get()?)))
    }
}
