//! The cursor of a named table. SQLite checks each condition again, so it may return extra rows.

use std::collections::BTreeSet;
use std::ffi::c_int;
use std::sync::Arc;

use aspen_core::{Key, KeyRange, KeyValue, SqlValue};
use rusqlite::types::ValueRef;

use super::super::cursor::ShardCursor;
use super::super::plan::{FORWARD, Table};
use super::super::wanted::Wanted;
use super::index_search;
use super::join_index::{JoinHash, JoinIndex};
use super::keyed_rows::KeyedRows;
use super::open_table::OpenTable;
use super::plan::{SearchTerm, TermOperator};
use crate::run::{self, value_ref};
use crate::vtab::{SearchArguments, TableCursor};

/// The most values of an `IN` that are looked up, and their size. For more, the table is scanned.
const IN_LOOKUPS_MAX: usize = 10_000;
const IN_LOOKUP_BYTES_MAX: usize = 8 * 1024 * 1024;

pub(super) struct NamedCursor {
    table: Arc<OpenTable>,
    search: NamedSearch,
    has_searched: bool,
    entry: Option<KeyValue>,
    /// Empty until a column of the entry is read.
    row: Vec<SqlValue>,
}

pub(super) enum NamedSearch {
    /// The current range, and those after it.
    Ranges(Box<ShardCursor>, std::vec::IntoIter<KeyRange>),
    Indexed(Arc<JoinIndex>, JoinHash, i64),
    Keys(KeyedRows),
}

impl NamedSearch {
    fn ranges(table: &OpenTable, ranges: Vec<KeyRange>) -> Self {
        Self::Ranges(
            Box::new(ShardCursor::new(Table::KvRaw, table.session.clone())),
            ranges.into_iter(),
        )
    }

    pub(super) fn all(table: &OpenTable) -> Self {
        Self::ranges(table, table.rows.ranges())
    }

    /// Finds the rows that may match: by their ids, in a stored index, in a hash index, or by a
    /// scan.
    fn matching(
        table: &OpenTable,
        terms: &[SearchTerm],
        arguments: &SearchArguments<'_>,
        is_repeated: bool,
    ) -> rusqlite::Result<Self> {
        let is_lookup = |term: &SearchTerm| term.operator == TermOperator::Lookup;
        let lookups = terms.iter().zip(arguments.iter()).filter(|(term, _)| is_lookup(term));
        let (columns, looked_up): (Vec<usize>, Vec<ValueRef<'_>>) =
            lookups.map(|(term, value)| (term.column, value)).unzip();
        if let Some(values) = term_values(terms, arguments)? {
            if values.iter().any(Vec::is_empty) {
                return Ok(Self::ranges(table, Vec::new()));
            }
            if let ([term], [ids]) = (terms, &values[..])
                && table.rows.is_id(term.column)
                && let Some(keys) = exact_keys(table, ids)
            {
                return Ok(Self::ranges(table, keys.iter().map(KeyRange::single).collect()));
            }
            // In a join, an index on other columns would find the same rows every time.
            let required = if is_repeated { &columns[..] } else { &[] };
            let found = index_search::search(table, terms, &values, required);
            if let Some(keys) = found.map_err(|failure| table.session.fail(failure))? {
                return Ok(Self::Keys(KeyedRows::new(table.session.clone(), keys)));
            }
        }
        if columns.is_empty() {
            return Ok(Self::all(table));
        }
        let mut searched = table.searched.lock();
        let index = match searched.get_mut(&columns) {
            Some(Some(index)) => index,
            Some(unindexed) => unindexed.insert(Arc::new(build_index(table, &columns)?)),
            None => {
                searched.insert(columns, None);
                return Ok(Self::all(table));
            }
        };
        Ok(Self::Indexed(index.clone(), JoinHash::of(looked_up.into_iter()), 0))
    }

    pub(super) fn next(&mut self) -> rusqlite::Result<Option<KeyValue>> {
        match self {
            Self::Keys(rows) => rows.next().map_err(|failure| rows.session.fail(failure)),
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

/// Returns the values of each term except `NULL`, or `None` if a list is too long.
fn term_values(
    terms: &[SearchTerm],
    arguments: &SearchArguments<'_>,
) -> rusqlite::Result<Option<Vec<Vec<SqlValue>>>> {
    let (mut all, mut bytes) = (Vec::new(), 0);
    for (place, (term, argument)) in terms.iter().zip(arguments.iter()).enumerate() {
        let mut values = Vec::new();
        if term.operator == TermOperator::In {
            for value in arguments.list(place) {
                let value = value?;
                bytes += value.len_bytes();
                if values.len() == IN_LOOKUPS_MAX || bytes > IN_LOOKUP_BYTES_MAX {
                    return Ok(None);
                }
                values.push(value);
            }
        } else {
            values.push(run::value(argument));
        }
        values.retain(|value| *value != SqlValue::Null);
        all.push(values);
    }
    Ok(Some(all))
}

fn exact_keys(table: &OpenTable, ids: &[SqlValue]) -> Option<BTreeSet<Key>> {
    let pushdown = table.session.pushdown;
    let key = |id: &SqlValue| {
        let is_exact = !pushdown.has_numeric_affinity || pushdown.is_exact_lookup(value_ref(id));
        is_exact.then(|| table.rows.key(id))?
    };
    ids.iter().map(key).collect()
}

fn build_index(table: &OpenTable, columns: &[usize]) -> rusqlite::Result<JoinIndex> {
    let mut all = NamedSearch::all(table);
    JoinIndex::build(|| {
        let Some(entry) = all.next()? else { return Ok(None) };
        let row = table.decode(&entry)?;
        Ok(Some((JoinHash::of(columns.iter().map(|column| cell(&row, *column))), entry)))
    })
}

fn cell(row: &[SqlValue], column: usize) -> ValueRef<'_> {
    row.get(column).map_or(ValueRef::Null, value_ref)
}

impl NamedCursor {
    pub(super) fn new(table: Arc<OpenTable>) -> Self {
        let search = NamedSearch::ranges(&table, Vec::new());
        Self { table, search, has_searched: false, entry: None, row: Vec::new() }
    }
}

impl TableCursor for NamedCursor {
    fn search(
        &mut self,
        _: c_int,
        plan: &str,
        arguments: &SearchArguments<'_>,
    ) -> rusqlite::Result<()> {
        let terms = SearchTerm::parse(plan);
        self.search = NamedSearch::matching(&self.table, &terms, arguments, self.has_searched)?;
        self.has_searched = true;
        self.next()
    }

    fn next(&mut self) -> rusqlite::Result<()> {
        self.row.clear();
        self.entry = self.search.next()?;
        // If an unlisted field's name resolved to another table, SQLite may read no column here.
        if self.table.text.shares_names
            && self.table.rows.is_sampled()
            && let Some(entry) = &self.entry
        {
            self.row = self.table.try_decode(entry).unwrap_or_default();
        }
        Ok(())
    }

    fn eof(&self) -> bool {
        self.entry.is_none()
    }

    fn column(&mut self, column: c_int) -> rusqlite::Result<ValueRef<'_>> {
        let Some(entry) = &self.entry else { return Ok(ValueRef::Null) };
        let Ok(column) = usize::try_from(column - 1) else {
            return Ok(ValueRef::Blob(entry.key.as_bytes()));
        };
        if self.row.is_empty() {
            self.row = self.table.decode(entry)?;
        }
        let value = cell(&self.row, column);
        self.table.note_type(column, value);
        Ok(value)
    }
}
