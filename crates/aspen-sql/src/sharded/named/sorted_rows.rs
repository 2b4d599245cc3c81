//! Sorts the rows that an index cannot order, in a temporary database that spills to disk.

use aspen_core::{KeyValue, SqlValue, codec};
use rusqlite::{Connection, Error, OptionalExtension};

use super::cursor::NamedSearch;
use super::open_table::OpenTable;
use super::order::OrderTerm;
use crate::run::{bind, value_ref};

pub(super) struct SortedRows {
    connection: Connection,
    /// The number of rows that were returned.
    position: i64,
}

impl SortedRows {
    /// Sorts the rows of a search that `is_wanted` accepts.
    pub(super) fn build(
        table: &OpenTable,
        order: &[OrderTerm],
        mut rows: NamedSearch,
        is_wanted: impl Fn(&KeyValue, &[SqlValue]) -> bool,
    ) -> rusqlite::Result<Self> {
        let connection = crate::temporary_files::connect("")?;
        let columns: String = (0..order.len()).map(|place| format!(", c{place}")).collect();
        connection.execute_batch(&format!(
            "PRAGMA journal_mode = OFF; BEGIN; CREATE TABLE t (entry{columns})"
        ))?;
        let insert = format!("INSERT INTO t VALUES (?{})", ", ?".repeat(order.len()));
        while let Some(entry) = rows.next(table)? {
            let row = table.decode_keys(&entry)?;
            if is_wanted(&entry, &row) {
                let entry = codec::encode(&entry).map_err(module_error)?;
                let mut insert = connection.prepare_cached(&insert)?;
                insert.raw_bind_parameter(1, &entry[..])?;
                for (number, term) in (2..).zip(order) {
                    let value = row.get(term.column).unwrap_or(&SqlValue::Null);
                    table.note_type(term.column, value_ref(value));
                    bind(&mut insert, number, value)?;
                }
                insert.raw_execute()?;
            }
        }
        let terms =
            order.iter().enumerate().map(|(at, term)| format!("c{at} {}, ", term.keyword()));
        connection.execute_batch(&format!(
            "CREATE TABLE sorted AS SELECT rowid AS row FROM t ORDER BY {}rowid",
            String::from_iter(terms)
        ))?;
        Ok(Self { connection, position: 0 })
    }

    pub(super) fn next(&mut self) -> rusqlite::Result<Option<KeyValue>> {
        self.position += 1;
        let select = "SELECT entry FROM sorted, t WHERE sorted.rowid = ? AND t.rowid = sorted.row";
        let found = self.connection.prepare_cached(select)?.query_row([self.position], |row| {
            codec::decode(&row.get::<_, Vec<u8>>(0)?).map_err(module_error)
        });
        found.optional()
    }
}

fn module_error(error: impl ToString) -> Error {
    Error::ModuleError(error.to_string())
}
