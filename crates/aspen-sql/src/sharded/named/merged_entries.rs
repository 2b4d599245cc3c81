//! Merges ranges of an index in SQL's order of one column.
//!
//! An index has a region for each type, and so for each value of the earlier columns and each shard
//! there are several ranges.

use std::collections::VecDeque;

use aspen_core::{Key, ScanRequest, ShardId, SqlValue};

use super::super::session::Failure;
use super::ValueRange;
use super::index_search::{read_pages, scans_of};
use super::open_table::OpenTable;
use super::order::OrderTerm;
use crate::run::value_ref;

/// The most ranges that are merged, and the bytes of all their pages.
const MERGED_SCANS_MAX: usize = 2_048;
const MERGED_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The entries in the first page of a range. Each further page has twice as many.
const FIRST_PAGE_ENTRIES: u32 = 40;
const PAGE_ENTRIES_MAX: u32 = 1_000;

/// The key of a row, and its value in the ordered column.
pub(super) type OrderedEntry = (Key, SqlValue);

pub(super) struct MergedEntries {
    index: usize,
    /// The ranges of the earlier columns of the index, and then of the ordered one.
    pub(super) wanted: Vec<Vec<ValueRange>>,
    pub(super) term: OrderTerm,
    runs: Vec<Run>,
    /// The next entries, in order.
    pub(super) ahead: VecDeque<OrderedEntry>,
    /// A value whose entries are left out, because another merge has delivered them.
    pub(super) skipped: Option<SqlValue>,
}

struct Run {
    next_page: Option<(ShardId, ScanRequest)>,
    entries: VecDeque<OrderedEntry>,
}

impl MergedEntries {
    /// Returns `None` if the index cannot deliver these ranges in order.
    pub(super) fn new(
        table: &OpenTable,
        index: usize,
        wanted: Vec<Vec<ValueRange>>,
        term: OrderTerm,
    ) -> Result<Option<Self>, Failure> {
        let mut earlier = wanted.iter().rev().skip(1).flatten();
        let has_points = earlier.all(|(low, high)| low == high);
        let ranges = has_points.then(|| table.rows.index_ranges(index, &wanted)).flatten();
        let Some(ranges) = ranges else { return Ok(None) };
        let Some(scans) = scans_of(table, index, ranges, MERGED_SCANS_MAX)? else {
            return Ok(None);
        };
        let share = MERGED_BYTES_MAX / scans.len().max(1);
        let runs = scans.into_iter().map(|(shard, scan)| {
            let (order, bytes_max) = (term.direction, scan.bytes_max.min(share));
            let scan = ScanRequest { order, limit: FIRST_PAGE_ENTRIES, bytes_max, ..scan };
            Run { next_page: Some((shard, scan)), entries: VecDeque::new() }
        });
        let (runs, ahead) = (runs.collect(), VecDeque::new());
        Ok(Some(Self { index, wanted, term, runs, ahead, skipped: None }))
    }

    /// Merges until `count` entries are ahead, or none is left. Returns `false` if the index does
    /// not tell the value of an entry.
    pub(super) fn read_ahead(&mut self, table: &OpenTable, count: usize) -> Result<bool, Failure> {
        let term = self.term;
        while self.ahead.len() < count {
            while self.runs.iter().any(|run| run.entries.is_empty()) {
                if !self.refill(table)? {
                    return Ok(false);
                }
            }
            let first = (self.runs.iter_mut())
                .min_by(|one, other| term.compare(&one.entries[0].1, &other.entries[0].1));
            let Some(entry) = first.and_then(|run| run.entries.pop_front()) else { break };
            // SQLite may never read a column that only orders the rows.
            table.note_type(term.column, value_ref(&entry.1));
            if self.skipped.as_ref().is_none_or(|value| term.compare(value, &entry.1).is_ne()) {
                self.ahead.push_back(entry);
            }
        }
        Ok(true)
    }

    fn refill(&mut self, table: &OpenTable) -> Result<bool, Failure> {
        self.runs.retain(|run| run.next_page.is_some() || !run.entries.is_empty());
        let empty = Vec::from_iter(self.runs.iter_mut().filter(|run| run.entries.is_empty()));
        if empty.is_empty() {
            return Ok(true);
        }
        let scans = empty.iter().filter_map(|run| run.next_page.clone()).collect();
        for (run, page) in empty.into_iter().zip(read_pages(&table.session, scans)?) {
            for entry in &page.entries {
                match table.rows.indexed_value(self.index, self.wanted.len() - 1, entry) {
                    Some(entry) => run.entries.push_back(entry),
                    None => return Ok(false),
                }
            }
            run.next_page = run.next_page.take().filter(|_| page.cursor.is_some());
            if let Some((_, scan)) = &mut run.next_page {
                (scan.cursor, scan.limit) = (page.cursor, (scan.limit * 2).min(PAGE_ENTRIES_MAX));
            }
        }
        Ok(true)
    }
}
