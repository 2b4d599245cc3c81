//! The cursor of a named table. SQLite checks each condition again, so it may return extra rows.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ffi::{CStr, c_int};
use std::sync::Arc;

use aspen_core::{Key, KeyRange, KeyValue, SqlValue};
use rusqlite::Error;
use rusqlite::fallible_streaming_iterator::FallibleStreamingIterator;
use rusqlite::types::ValueRef;
use rusqlite::vtab::{Context, Filters, VTabCursor, sqlite3_vtab_cursor};

use super::super::cursor::ShardCursor;
use super::super::plan::{FORWARD, Table};
use super::super::wanted::Wanted;
use super::join_index::{JoinHash, JoinIndex};
use super::table::OpenTable;
use crate::state::sqlite::query::run;

/// The plan for `IN` on the id. Other plans are the number of a column.
pub(super) const ID_LIST: c_int = -1;

/// The most ids of an `IN` that are looked up. For more, the table is scanned.
const ID_LOOKUPS_MAX: usize = 10_000;

#[repr(C)]
pub(super) struct NamedCursor {
    base: sqlite3_vtab_cursor,
    table: Arc<OpenTable>,
    search: NamedSearch,
    entry: Option<KeyValue>,
    /// Empty until a column of the entry is read.
    row: RefCell<Vec<SqlValue>>,
}

enum NamedSearch {
    /// The current range, and those after it.
    Ranges(Box<ShardCursor>, std::vec::IntoIter<KeyRange>),
    Indexed(Arc<JoinIndex>, JoinHash, i64),
}

impl NamedSearch {
    fn ranges(table: &OpenTable, ranges: Vec<KeyRange>) -> Self {
        Self::Ranges(
            Box::new(ShardCursor::new(Table::KvRaw, table.session.clone())),
            ranges.into_iter(),
        )
    }

    fn all(table: &OpenTable) -> Self {
        Self::ranges(table, table.rows.ranges())
    }

    fn id_list(table: &OpenTable, values: &Filters<'_>) -> rusqlite::Result<Self> {
        let (mut ids, mut keys) = (values.in_values(0)?, BTreeSet::new());
        while let Some(id) = ids.next()?.map(ValueRef::from) {
            match exact_key(table, id) {
                Some(key) if keys.len() < ID_LOOKUPS_MAX => keys.insert(key),
                None if id == ValueRef::Null => continue,
                _ => return Ok(Self::all(table)),
            };
        }
        Ok(Self::ranges(table, keys.iter().map(KeyRange::single).collect()))
    }

    /// Finds the rows whose column may equal a value.
    fn equal(table: &OpenTable, column: usize, value: ValueRef<'_>) -> rusqlite::Result<Self> {
        if value == ValueRef::Null {
            return Ok(Self::ranges(table, Vec::new()));
        }
        if table.rows.is_id(column)
            && let Some(key) = exact_key(table, value)
        {
            return Ok(Self::ranges(table, vec![KeyRange::single(&key)]));
        }
        let mut searched = table.searched.lock();
        let index = match searched.get_mut(&column) {
            Some(Some(index)) => index,
            Some(unindexed) => unindexed.insert(Arc::new(build_index(table, column)?)),
            None => {
                searched.insert(column, None);
                return Ok(Self::all(table));
            }
        };
        Ok(Self::Indexed(index.clone(), JoinHash::of(value), 0))
    }

    fn next(&mut self) -> rusqlite::Result<Option<KeyValue>> {
        match self {
            Self::Indexed(index, hash, position) => index.next(*hash, position),
            Self::Ranges(cursor, ranges) => {
                while cursor.eof()
                    && let Some(range) = ranges.next()
                {
                    cursor.start(FORWARD, Wanted { range, shard: None })?;
                }
                let entry = cursor.entry().cloned();
                // Reading ahead completes a lookup, so that the query caches it.
                cursor.next()?;
                Ok(entry)
            }
        }
    }
}

fn exact_key(table: &OpenTable, id: ValueRef<'_>) -> Option<Key> {
    let pushdown = table.session.pushdown;
    let is_exact = !pushdown.has_numeric_affinity || pushdown.is_exact_lookup(id);
    is_exact.then(|| table.rows.key(&run::value(id)))?
}

fn build_index(table: &OpenTable, column: usize) -> rusqlite::Result<JoinIndex> {
    let mut all = NamedSearch::all(table);
    JoinIndex::build(|| {
        let Some(entry) = all.next()? else { return Ok(None) };
        Ok(Some((JoinHash::of(value_ref(table.decode(&entry)?.get(column))), entry)))
    })
}

fn value_ref(value: Option<&SqlValue>) -> ValueRef<'_> {
    match value {
        None | Some(SqlValue::Null) => ValueRef::Null,
        Some(SqlValue::Integer(integer)) => ValueRef::Integer(*integer),
        Some(SqlValue::Real(real)) => ValueRef::Real(*real),
        Some(SqlValue::Text(text)) => ValueRef::Text(text.as_bytes()),
        Some(SqlValue::Blob(bytes)) => ValueRef::Blob(bytes),
    }
}

impl NamedCursor {
    pub(super) fn new(table: Arc<OpenTable>) -> Self {
        let search = NamedSearch::ranges(&table, Vec::new());
        Self {
            base: sqlite3_vtab_cursor::default(),
            table,
            search,
            entry: None,
            row: RefCell::default(),
        }
    }
}

// SAFETY: the struct is `repr(C)` and begins with `sqlite3_vtab_cursor`.
#[allow(unsafe_code, reason = "the trait demands a layout that the compiler cannot check")]
unsafe impl VTabCursor for NamedCursor {
    fn filter(
        &mut self,
        column: c_int,
        _: Option<&CStr>,
        values: &Filters<'_>,
    ) -> rusqlite::Result<()> {
        self.search = match (usize::try_from(column), values.iter().next()) {
            _ if column == ID_LIST => NamedSearch::id_list(&self.table, values)?,
            (Ok(column), Some(value)) => NamedSearch::equal(&self.table, column, value)?,
            _ => NamedSearch::all(&self.table),
        };
        self.next()
    }

    fn next(&mut self) -> rusqlite::Result<()> {
        self.row.get_mut().clear();
        self.entry = self.search.next()?;
        Ok(())
    }

    fn eof(&self) -> bool {
        self.entry.is_none()
    }

    fn column(&self, context: &mut Context, column: c_int) -> rusqlite::Result<()> {
        let Some(entry) = &self.entry else { return Ok(()) };
        let Ok(column) = usize::try_from(column - 1) else {
            return context.set_result(ValueRef::Blob(entry.key.as_bytes()));
        };
        let mut row = self.row.borrow_mut();
        if row.is_empty() {
            *row = self.table.decode(entry)?;
        }
        context.set_result(value_ref(row.get(column)))
    }

    fn rowid(&self) -> rusqlite::Result<i64> {
        Err(Error::ModuleError("these tables have no row ids".to_owned()))
    }
}
