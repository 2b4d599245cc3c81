//! The names that a query may select from.
//!
//! A shard's views read its tables, which queries must not read. SQLite tells the authorizer which
//! view reads a table, but reports a common table expression in the same way: with `WITH kv AS
//! (SELECT * FROM session)`, `session` is read "by `kv`". So the tables are read by inner views
//! with random names for each connection, which no query can know, and only these may read tables.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aspen_core::runtime;
use rusqlite::Connection;

/// The views that queries name.
pub(super) const VIEWS: [&str; 4] = ["kv", "kv_raw", "kv_history", "kv_state"];

/// The name in a virtual table's definition. SQLite declares a table at its first use, and reports
/// the columns of its primary key as read under this name.
pub(super) const DEFINED_TABLE: &str = "aspen definition";

/// The names that a connection may select from, and those that it must not.
#[derive(Clone)]
pub struct Views {
    /// The random end of the inner views' names, after the name of the public view.
    suffix: String,
    /// All other names that SQLite would resolve, in lower case.
    tables: BTreeSet<String>,
    /// The named tables that the query may read.
    pub(super) named: Vec<String>,
    /// Whether the query uses any column of any table.
    uses_columns: Arc<AtomicBool>,
}

impl Views {
    /// Creates the views. In `definitions`, the inner ones end in `{suffix}`.
    pub fn create(connection: &Connection, definitions: &str) -> rusqlite::Result<Self> {
        let mut views = none(connection)?;
        views.tables.extend(names(connection, "SELECT name FROM main.sqlite_schema")?);
        connection.execute_batch(&definitions.replace("{suffix}", &views.suffix))?;
        Ok(views)
    }

    /// Notes that the query uses a column.
    pub(super) fn note_column(&self) {
        self.uses_columns.store(true, Ordering::Relaxed);
    }

    pub(super) fn forget_columns(&self) {
        self.uses_columns.store(false, Ordering::Relaxed);
    }

    /// Whether the query uses columns. That is known once its names are resolved.
    pub(super) fn column_use(&self) -> Arc<AtomicBool> {
        self.uses_columns.clone()
    }

    /// Whether a name is that of an inner view.
    pub(super) fn is_inner(&self, name: &str) -> bool {
        name.strip_suffix(&self.suffix).is_some_and(|view| VIEWS.contains(&view))
    }

    /// Whether a name is that of a table, or of a virtual table that SQLite creates on demand.
    pub(super) fn is_table(&self, name: &str) -> bool {
        let name = name.to_ascii_lowercase();
        let made_up = name.starts_with("sqlite_") || name.starts_with("pragma_");
        made_up || self.tables.contains(&name)
    }
}

/// The names of a connection without tables and views.
pub(super) fn none(connection: &Connection) -> rusqlite::Result<Views> {
    let tables = names(connection, "PRAGMA module_list")?;
    let drawn = runtime::random_bytes::<16>().map(|byte| format!("{byte:02x}")).concat();
    Ok(Views {
        suffix: format!("_{drawn}"),
        tables,
        named: Vec::new(),
        uses_columns: Arc::default(),
    })
}

fn names(connection: &Connection, query: &str) -> rusqlite::Result<BTreeSet<String>> {
    let lowercase = |row: &rusqlite::Row<'_>| Ok(row.get::<_, String>(0)?.to_ascii_lowercase());
    connection.prepare(query)?.query_map([], lowercase)?.collect()
}
