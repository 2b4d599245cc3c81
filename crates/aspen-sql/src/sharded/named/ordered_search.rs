//! Reads a named table's rows in the order of an index, a batch at a time.
//!
//! The index orders by the first column. A few rows that are equal in it are sorted, and many are
//! read by the index's next column. Meanwhile the indexes on other conditions are read too: if one
//! of them ends first, sorting its rows is cheaper than searching on.

use std::collections::BTreeSet;
use std::ops::Bound::Unbounded;

use aspen_core::{Key, KeyValue, SqlValue};

use super::super::session::Failure;
use super::ValueRange;
use super::conditions::{Conditions, only};
use super::cursor::{NamedSearch, RowsNeeded};
use super::index_search::{
    ENTRIES_PER_ROW, FIRST_BATCH_ROWS, IndexRace, SQL_INDEX_ENTRIES_MAX, sample_other_types,
};
use super::merged_entries::{MergedEntries, OrderedEntry};
use super::open_table::OpenTable;
use super::order::{OrderPlan, OrderTerm};
use super::sorted_rows::SortedRows;

/// Each batch has twice the rows of the one before, up to this many.
const BATCH_ROWS_MAX: usize = 512;

pub(super) struct OrderedSearch {
    plan: OrderPlan,
    conditions: Conditions,
    /// A merge by each term so far. Each covers one value of the merge before it.
    merges: Vec<MergedEntries>,
    rivals: IndexRace,
    batch: NamedSearch,
    /// Whether `batch` has all remaining rows.
    is_last_batch: bool,
    batch_rows: usize,
    delivered: Delivered,
}

/// The rows in the batches so far: all before a value of the first term, and some that have it.
#[derive(Default)]
struct Delivered {
    count: usize,
    value: Option<SqlValue>,
    keys: BTreeSet<Key>,
}

enum NextBatch {
    Keys {
        keys: Vec<Key>,
        has_ties: bool,
    },
    /// The index is not followed any further. The keys of all matches may be known.
    Rest(Option<Vec<Key>>),
    End,
}

impl OrderedSearch {
    pub(super) fn new(
        table: &OpenTable,
        plan: OrderPlan,
        conditions: Conditions,
    ) -> Result<Self, Failure> {
        let (columns, first) = (&table.indexes[plan.index].1, plan.terms[0]);
        let earlier = columns.iter().take_while(|column| **column != first.column);
        let earlier: Option<Vec<_>> = earlier.map(|column| conditions.ranges(*column)).collect();
        let used = &columns[..earlier.as_ref().map_or(0, |earlier| earlier.len() + 1)];
        let rivals = IndexRace::new(table, &conditions, |it| !used.contains(it))?;
        let (batch, delivered) = (NamedSearch::keys(table, Vec::new()), Delivered::default());
        let (merges, is_last_batch, batch_rows) = (Vec::new(), false, FIRST_BATCH_ROWS);
        let mut search =
            Self { plan, conditions, merges, rivals, batch, is_last_batch, batch_rows, delivered };
        if let Some(earlier) = earlier {
            search.add_merge(table, earlier)?;
        }
        table.work.lock().index = Some(search.plan.index);
        sample_other_types(table, search.plan.index, &search.conditions)?;
        Ok(search)
    }

    /// Starts to merge by the next term. Returns whether the index can.
    fn add_merge(
        &mut self,
        table: &OpenTable,
        mut wanted: Vec<Vec<ValueRange>>,
    ) -> Result<bool, Failure> {
        let term = self.plan.terms[self.merges.len()];
        if table.indexes[self.plan.index].1.get(wanted.len()) != Some(&term.column) {
            return Ok(false);
        }
        let null =
            (!self.plan.is_not_null || !self.merges.is_empty()).then(|| only(&SqlValue::Null));
        let any = || null.into_iter().chain([(Unbounded, Unbounded)]).collect();
        wanted.push(self.conditions.ranges(term.column).unwrap_or_else(any));
        let merge = MergedEntries::new(table, self.plan.index, wanted, term)?;
        Ok(merge.map(|merge| self.merges.push(merge)).is_some())
    }

    pub(super) fn next(&mut self, table: &OpenTable) -> rusqlite::Result<Option<KeyValue>> {
        loop {
            match self.batch.next(table)? {
                None if !self.is_last_batch => self.start_batch(table)?,
                entry => return Ok(entry),
            }
        }
    }

    fn start_batch(&mut self, table: &OpenTable) -> rusqlite::Result<()> {
        let next = self.next_batch(table).map_err(|failure| table.session.fail(failure))?;
        self.is_last_batch = !matches!(next, NextBatch::Keys { .. });
        let order = &self.plan.terms;
        self.batch = match next {
            NextBatch::Keys { keys, has_ties: false } => NamedSearch::keys(table, keys),
            NextBatch::Keys { keys, has_ties: true } => {
                let rows = NamedSearch::keys(table, keys);
                NamedSearch::Sorted(Box::new(SortedRows::build(table, order, rows, |_, _| true)?))
            }
            NextBatch::End => NamedSearch::keys(table, Vec::new()),
            NextBatch::Rest(keys) => {
                let rows = match keys {
                    Some(keys) => Some(NamedSearch::keys(table, keys)),
                    None => NamedSearch::indexed(table, &self.conditions, &[], RowsNeeded::All)?,
                };
                let rows = rows.unwrap_or_else(|| NamedSearch::all(table));
                let is_new = |entry: &_, row: &_| self.delivered.lacks(order[0], entry, row);
                NamedSearch::Sorted(Box::new(SortedRows::build(table, order, rows, is_new)?))
            }
        };
        Ok(())
    }

    fn next_batch(&mut self, table: &OpenTable) -> Result<NextBatch, Failure> {
        let entries = (self.delivered.count + self.batch_rows) * ENTRIES_PER_ROW;
        if let Some(keys) = self.rivals.run(table, &self.conditions, entries)? {
            return Ok(NextBatch::Rest(Some(keys)));
        }
        let mut count = self.batch_rows;
        self.batch_rows = (count * 2).min(BATCH_ROWS_MAX);
        while count.max(self.delivered.keys.len()) < SQL_INDEX_ENTRIES_MAX {
            let depth = self.merges.len();
            let Some(merge) = self.merges.last_mut() else { break };
            if !merge.read_ahead(table, count + 1)? {
                break;
            }
            let Some((_, last)) = merge.ahead.back().cloned() else {
                self.merges.pop();
                if self.merges.is_empty() {
                    return Ok(NextBatch::End);
                }
                continue;
            };
            // If a later term decides among equal rows, they must be in one batch.
            let (term, is_last_term) = (merge.term, depth == self.plan.terms.len());
            let end = match is_last_term || merge.ahead.len() <= count {
                true => merge.ahead.len().min(count),
                false => {
                    merge.ahead.partition_point(|(_, value)| term.compare(value, &last).is_lt())
                }
            };
            if end > 0 {
                let entries = Vec::from_iter(merge.ahead.drain(..end));
                let is_tie = |pair: &[OrderedEntry]| term.compare(&pair[0].1, &pair[1].1).is_eq();
                let has_ties = !is_last_term && entries.windows(2).any(is_tie);
                return Ok(NextBatch::Keys { keys: self.deliver(entries), has_ties });
            }
            let wanted = [&merge.wanted[..merge.wanted.len() - 1], &[vec![only(&last)]]].concat();
            if self.add_merge(table, wanted)? {
                self.merges[depth - 1].ahead.clear();
                self.merges[depth - 1].skipped = Some(last);
            } else {
                count *= 2;
            }
        }
        Ok(NextBatch::Rest(None))
    }

    /// Records a batch, and returns its keys. Ranges may overlap, so a key may come twice.
    fn deliver(&mut self, entries: Vec<OrderedEntry>) -> Vec<Key> {
        let (first, delivered) = (&self.merges[0], &mut self.delivered);
        let outer = first.skipped.as_ref().filter(|_| self.merges.len() > 1);
        let mut keys = Vec::new();
        for (key, value) in entries {
            let value = outer.unwrap_or(&value);
            if delivered.value.as_ref().is_none_or(|last| first.term.compare(last, value).is_ne()) {
                (delivered.value, delivered.keys) = (Some(value.clone()), BTreeSet::new());
            }
            keys.extend(delivered.keys.insert(key.clone()).then_some(key));
        }
        delivered.count += keys.len();
        keys
    }
}

impl Delivered {
    fn lacks(&self, first: OrderTerm, entry: &KeyValue, row: &[SqlValue]) -> bool {
        let value = row.get(first.column).unwrap_or(&SqlValue::Null);
        self.value.as_ref().is_none_or(|last| first.compare(last, value).is_le())
            && !self.keys.contains(&entry.key)
    }
}
