//! The cursor of a named table. SQLite checks each condition again, so it may return extra rows.

use std::collections::BTreeSet;
use std::ffi::c_int;
use std::sync::Arc;

use aspen_core::{Key, KeyRange, KeyValue, SqlValue};
use rusqlite::types::ValueRef;

use super::super::cursor::ShardCursor;
use super::super::plan::{FORWARD, Table};
use super::super::session::Failure;
use super::super::wanted::Wanted;
use super::conditions::Conditions;
use super::index_search::{self, ENTRIES_PER_ROW, FIRST_BATCH_ROWS, SQL_INDEX_ENTRIES_MAX};
use super::join_index::{JoinHash, JoinIndex};
use super::keyed_rows::KeyedRows;
use super::open_table::OpenTable;
use super::order::OrderPlan;
use super::ordered_search::OrderedSearch;
use super::partial_search::PartialSearch;
use super::plan::{SearchTerm, TermOperator};
use super::sorted_rows::SortedRows;
use crate::run::{self, value_ref};
use crate::vtab::{SearchArguments, TableCursor};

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
    Ordered(Box<OrderedSearch>),
    Partial(Box<PartialSearch>),
    Sorted(Box<SortedRows>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RowsNeeded {
    All,
    /// The query may stop after some rows, in any order.
    Unknown,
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

    pub(super) fn keys(table: &OpenTable, keys: Vec<Key>) -> Self {
        Self::Keys(KeyedRows::new(table.session.clone(), keys))
    }

    /// Finds the rows that may match by their ids or in a stored index, which must narrow a
    /// `required` column, if any.
    pub(super) fn indexed(
        table: &OpenTable,
        conditions: &Conditions,
        required: &[usize],
        needed: RowsNeeded,
    ) -> rusqlite::Result<Option<Self>> {
        if let ([term], [ids]) = (&conditions.terms[..], &conditions.values[..])
            && table.rows.is_id(term.column)
            && term.is_equality()
            && let Some(keys) = exact_keys(table, ids)
        {
            table.work.lock().ids_read += keys.len() as u64;
            return Ok(Some(Self::ranges(table, keys.iter().map(KeyRange::single).collect())));
        }
        table.work.lock().index = None;
        let found = Self::by_index(table, conditions, required, needed);
        let found = found.map_err(|failure| table.session.fail(failure))?;
        Ok(found.or_else(|| required.is_empty().then(|| Self::by_ids(table, conditions))?))
    }

    fn by_index(
        table: &OpenTable,
        conditions: &Conditions,
        required: &[usize],
        needed: RowsNeeded,
    ) -> Result<Option<Self>, Failure> {
        let Some(mut race) = index_search::begin(table, conditions, required)? else {
            return Ok(None);
        };
        let entries = match needed {
            RowsNeeded::All => SQL_INDEX_ENTRIES_MAX,
            RowsNeeded::Unknown => FIRST_BATCH_ROWS * ENTRIES_PER_ROW,
        };
        if let Some(keys) = race.run(table, conditions, entries)? {
            return Ok(Some(Self::keys(table, keys)));
        }
        let index = race.narrowest(table, conditions).filter(|_| needed == RowsNeeded::Unknown);
        let search = index.map(|index| PartialSearch::new(table, conditions.clone(), race, index));
        Ok(search.transpose()?.map(|search| Self::Partial(Box::new(search))))
    }

    /// Reads the ranges of ids that the conditions leave, if they narrow them.
    pub(super) fn by_ids(table: &OpenTable, conditions: &Conditions) -> Option<Self> {
        let primary = table.primary_index()?;
        let wanted = conditions.wanted_in(&table.indexes[primary].1);
        let (is_one, ranges) =
            (wanted.first()?.len() == 1, table.rows.index_ranges(primary, &wanted)?);
        // The keys of several ranges of values may overlap.
        let precedes = |one: &KeyRange, next: &KeyRange| {
            one.end.as_ref().is_some_and(|end| *end <= next.start)
        };
        (is_one || ranges.is_sorted_by(precedes)).then(|| {
            table.work.lock().index = Some(primary);
            Self::ranges(table, ranges)
        })
    }

    /// Finds the rows that may match: in an order, by [`NamedSearch::indexed`], in a hash index, or
    /// by a scan.
    fn matching(
        table: &OpenTable,
        terms: &[SearchTerm],
        order: Option<OrderPlan>,
        arguments: &SearchArguments<'_>,
        is_repeated: bool,
    ) -> rusqlite::Result<Self> {
        let conditions = Conditions::new(table, terms, arguments)?;
        if conditions.match_nothing() {
            return Ok(Self::keys(table, Vec::new()));
        }
        if let Some(order) = order {
            let search = OrderedSearch::new(table, order, conditions);
            return Ok(Self::Ordered(Box::new(search.map_err(|it| table.session.fail(it))?)));
        }
        let is_lookup = |term: &SearchTerm| term.operator == TermOperator::Lookup;
        let lookups = terms.iter().zip(arguments.iter()).filter(|(term, _)| is_lookup(term));
        let (columns, looked_up): (Vec<usize>, Vec<ValueRef<'_>>) =
            lookups.map(|(term, value)| (term.column, value)).unzip();
        // In a join, an index on other columns would find the same rows every time.
        let required = if is_repeated { &columns[..] } else { &[] };
        let needed =
            if table.text.may_need_any_row() { RowsNeeded::Unknown } else { RowsNeeded::All };
        if let Some(found) = Self::indexed(table, &conditions, required, needed)? {
            return Ok(found);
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
        let key = |(column, value): (&usize, _)| table.sort_key(*column, run::value(value));
        let keys = Vec::from_iter(columns.iter().zip(looked_up).map(key));
        Ok(Self::Indexed(index.clone(), JoinHash::of(keys.iter().map(value_ref)), 0))
    }

    pub(super) fn next(&mut self, table: &OpenTable) -> rusqlite::Result<Option<KeyValue>> {
        let entry = match self {
            Self::Ordered(search) => return search.next(table),
            Self::Partial(search) => return search.next(table),
            Self::Sorted(rows) => return rows.next(),
            Self::Indexed(index, hash, position) => return index.next(*hash, position),
            Self::Keys(rows) => rows.next().map_err(|failure| rows.session.fail(failure))?,
            Self::Ranges(cursor, ranges) => {
                while cursor.eof()
                    && let Some(range) = ranges.next()
                {
                    cursor.start(FORWARD, Wanted { range, shard: None })?;
                }
                let entry = cursor.entry().cloned();
                // Reading ahead completes a lookup, so that the query caches it.
                cursor.next()?;
                entry
            }
        };
        table.work.lock().rows_read += u64::from(entry.is_some());
        Ok(entry)
    }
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
        let Some(entry) = all.next(table)? else { return Ok(None) };
        let row = table.decode_keys(&entry)?;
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
        number: c_int,
        plan: &str,
        arguments: &SearchArguments<'_>,
    ) -> rusqlite::Result<()> {
        let terms = SearchTerm::parse(plan);
        let order = OrderPlan::parse(number, plan, terms.len());
        self.search =
            NamedSearch::matching(&self.table, &terms, order, arguments, self.has_searched)?;
        self.has_searched = true;
        self.next()
    }

    fn next(&mut self) -> rusqlite::Result<()> {
        self.row.clear();
        self.entry = self.search.next(&self.table)?;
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
