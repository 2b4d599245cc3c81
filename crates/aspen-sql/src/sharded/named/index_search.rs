//! Finds the keys of a named table's rows in its stored indexes.
//!
//! All indexes that fit the conditions are read side by side, and the shortest wins, so no
//! statistics are needed. The keys are sorted, which gives the rows in the order of a scan.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use aspen_core::{
    Consistency, Key, KeyRange, KeyValue, Projection, ScanPage, ScanRequest, ShardId,
};
use bytes::Bytes;
use futures_util::future::try_join_all;

use super::super::session::{Failure, QuerySession};
use super::super::shard_sql::in_shard;
use super::conditions::Conditions;
use super::keyed_rows::KeyedRows;
use super::open_table::OpenTable;
use super::plan::narrowed;
use super::{ValueRange, ambiguities, read};
use crate::run::value_ref;

/// The limits of one search. Beyond them a scan takes over, so a condition that matches most rows
/// is not much slower than without an index.
const SQL_INDEX_SCANS_MAX: usize = 10_000;
pub(super) const SQL_INDEX_ENTRIES_MAX: usize = 100_000;

/// The rows in the first batch of a search that may stop early.
pub(super) const FIRST_BATCH_ROWS: usize = 32;

/// How many entries of each index such a search reads for one row, which costs about as much.
pub(super) const ENTRIES_PER_ROW: usize = 8;

/// A join gives way to a hash join once it has done this much work, and as much as a scan.
const JOIN_SEARCHES_MIN: usize = 256;
const JOIN_SCANS_MIN: usize = SQL_INDEX_SCANS_MAX;
const JOIN_ENTRIES_MIN: usize = SQL_INDEX_ENTRIES_MAX;

/// Roughly how many rows a scan reads in the time of one search, and its time for one row.
const ROWS_PER_SEARCH: usize = 16;
const SCANNED_ROW_TIME: Duration = Duration::from_micros(10);

/// The number of concurrent scans, and the size of each.
const STEP_SCANS: usize = 32;
const STEP_SCAN_BYTES: usize = 256 * 1024;

/// The most samples of another type's values in one table, and the key ranges and rows of each.
const TYPE_SAMPLES_MAX: usize = 16;
const TYPE_SAMPLE_RANGES: usize = 256;
const TYPE_SAMPLE_ROWS: usize = 20;

#[derive(Default)]
pub(super) struct IndexUsage {
    searches: usize,
    scans: usize,
    entries: usize,
    /// The time that searches must leave for a scan, since each waits for the network.
    reserve: Option<Duration>,
    table_rows: Option<u64>,
    /// The first key of each sample of another type's values.
    sampled: BTreeSet<Bytes>,
}

impl IndexUsage {
    /// Returns whether scanning the table is now the better choice.
    fn is_spent(&mut self, table: &OpenTable) -> Result<bool, Failure> {
        let remaining = table.session.stop.remaining();
        let is_late = self.reserve.is_some_and(|reserve| remaining < reserve);
        let (searches, scans, entries) = (self.searches, self.scans, self.entries);
        let is_much =
            searches >= JOIN_SEARCHES_MIN || scans >= JOIN_SCANS_MIN || entries >= JOIN_ENTRIES_MIN;
        if !is_late && !is_much {
            return Ok(false);
        }
        let rows = match self.table_rows {
            Some(rows) => rows,
            None => {
                table.rows.estimated_rows(&|range, limit| read(&table.session, range, limit))?
            }
        };
        self.table_rows = Some(rows);
        let work = searches * ROWS_PER_SEARCH + scans + 2 * entries;
        let scan_time = SCANNED_ROW_TIME.saturating_mul(rows.try_into().unwrap_or(u32::MAX));
        Ok(is_much && work as u64 >= rows || is_late && scan_time < remaining)
    }
}

/// An index that is being read.
struct IndexReader {
    index: usize,
    pending: Vec<(ShardId, ScanRequest)>,
    keys: Vec<Key>,
}

/// The indexes that are read side by side.
pub(super) struct IndexRace(Vec<IndexReader>);

/// Starts to read the indexes, unless no stored one helps. An index must narrow a `required`
/// column, if any.
pub(super) fn begin(
    table: &OpenTable,
    conditions: &Conditions,
    required: &[usize],
) -> Result<Option<IndexRace>, Failure> {
    if table.index_usage.lock().is_spent(table)? {
        return Ok(None);
    }
    let is_required = |column: &usize| required.is_empty() || required.contains(column);
    let race = IndexRace::new(table, conditions, is_required)?;
    if race.0.iter().all(|reader| Some(reader.index) == table.primary_index()) {
        return Ok(None);
    }
    let mut usage = table.index_usage.lock();
    usage.searches += 1;
    usage.reserve.get_or_insert_with(|| table.session.stop.remaining() * 3 / 4);
    Ok(Some(race))
}

impl IndexRace {
    /// Enters each index that narrows a column that `counts`.
    pub(super) fn new(
        table: &OpenTable,
        conditions: &Conditions,
        counts: impl Fn(&usize) -> bool,
    ) -> Result<Self, Failure> {
        let mut readers = Vec::new();
        for (index, (_, columns)) in table.indexes.iter().enumerate() {
            let wanted = conditions.wanted_in(columns);
            if columns[..wanted.len()].iter().any(&counts)
                && let Some(ranges) = table.rows.index_ranges(index, &wanted)
            {
                readers.extend(IndexReader::new(table, index, ranges)?);
            }
        }
        Ok(Self(readers))
    }

    /// Returns the index that uses the most conditions.
    pub(super) fn narrowest(&self, table: &OpenTable, conditions: &Conditions) -> Option<usize> {
        let used = |index: &usize| narrowed(&table.indexes[*index].1, &conditions.terms).len();
        self.0.iter().rev().map(|reader| reader.index).max_by_key(used)
    }

    /// Returns the keys that an index has found so far.
    pub(super) fn keys_of(&self, index: usize) -> &[Key] {
        self.0.iter().find(|reader| reader.index == index).map_or(&[], |reader| &reader.keys)
    }

    /// Reads on until an index is complete, and returns its sorted keys. Returns `None` once each
    /// index has `entries`.
    pub(super) fn run(
        &mut self,
        table: &OpenTable,
        conditions: &Conditions,
        entries: usize,
    ) -> Result<Option<Vec<Key>>, Failure> {
        let entries = entries.min(SQL_INDEX_ENTRIES_MAX / self.0.len().max(1));
        let progress = |reader: &&mut IndexReader| (!reader.pending.is_empty(), reader.keys.len());
        while let Some(reader) = self.0.iter_mut().min_by_key(progress) {
            if reader.pending.is_empty() {
                let (index, mut keys) = (reader.index, std::mem::take(&mut reader.keys));
                self.0.clear();
                table.work.lock().index = Some(index);
                sample_other_types(table, index, conditions)?;
                keys.sort_unstable();
                keys.dedup();
                return Ok(Some(keys));
            }
            if reader.keys.len() >= entries {
                break;
            }
            table.index_usage.lock().scans += reader.pending.len().min(STEP_SCANS);
            let found = reader.step(&table.session, entries)?;
            table.index_usage.lock().entries += found.len();
            let keys = found.iter().map(|entry| table.rows.indexed_key(reader.index, entry));
            match keys.collect::<Option<Vec<_>>>() {
                Some(keys) => reader.keys.extend(keys),
                None => self.0.clear(),
            }
        }
        Ok(None)
    }
}

/// Reads some of the rows that a search skips because a value has another type than its operand, so
/// that the query fails as it would after a scan.
pub(super) fn sample_other_types(
    table: &OpenTable,
    index: usize,
    conditions: &Conditions,
) -> Result<(), Failure> {
    let (columns, sampled) = (&table.indexes[index].1, &mut table.index_usage.lock().sampled);
    let wanted: Vec<Vec<ValueRange>> = conditions.wanted_in(columns);
    let others = wanted.iter().enumerate().flat_map(|(place, ranges)| {
        // A list may have operands of several types.
        let mut others = Vec::new();
        for other in ranges.iter().filter_map(ambiguities::mismatched_values) {
            if !others.contains(&other) {
                others.push(other);
            }
        }
        others.into_iter().map(move |other| (place, &columns[place], other))
    });
    // The search for a maximum reads only the last value, and words sort after numbers.
    let maximized = columns.get(wanted.len()).filter(|column| table.is_maximized(**column));
    let numbers = maximized.map(|it| (wanted.len(), it, (Unbounded, Excluded("".into()))));
    for (place, column, other) in others.chain(numbers) {
        if sampled.len() >= TYPE_SAMPLES_MAX {
            break;
        }
        let values = [&wanted[..place], &[vec![other]]].concat();
        let mut ranges = table.rows.index_ranges(index, &values).unwrap_or_default();
        if !ranges.first().is_some_and(|range| sampled.insert(range.start.clone())) {
            continue;
        }
        ranges.truncate(TYPE_SAMPLE_RANGES);
        let reader = IndexReader::new(table, index, ranges)?;
        let Some(entries) = reader.map(|reader| reader.sample(&table.session)) else { continue };
        let keys = entries?.into_iter().filter_map(|entry| table.rows.indexed_key(index, &entry));
        let mut rows = KeyedRows::new(table.session.clone(), keys.collect());
        while let Some(entry) = rows.next()? {
            // A malformed row fails the query only if the query itself reads it.
            if let Some(value) = table.try_decode(&entry).unwrap_or_default().get(*column) {
                table.note_type(*column, value_ref(value));
            }
        }
    }
    Ok(())
}

/// Returns a scan of each range on each of its shards, or `None` if they exceed `scans_max`.
pub(super) fn scans_of(
    table: &OpenTable,
    index: usize,
    ranges: Vec<KeyRange>,
    scans_max: usize,
) -> Result<Option<Vec<(ShardId, ScanRequest)>>, Failure> {
    let mut scans = Vec::new();
    for range in ranges {
        for (shard, revision) in table.session.revisions(&range)? {
            let mut scan = ScanRequest::new(range.clone());
            scan.consistency = Consistency::AtRevision(revision);
            scan.bytes_max = STEP_SCAN_BYTES;
            if Some(index) == table.primary_index() {
                scan.projection = Projection::KeysOnly;
            }
            scans.push((shard, scan));
        }
        if scans.len() > scans_max {
            return Ok(None);
        }
    }
    Ok(Some(scans))
}

/// Reads a page of each scan.
pub(super) fn read_pages(
    session: &QuerySession,
    scans: Vec<(ShardId, ScanRequest)>,
) -> Result<Vec<ScanPage>, Failure> {
    let shards = session.shards.clone();
    session.wait(async move {
        let (mut pages, mut scans) = (Vec::new(), scans.into_iter());
        while scans.len() > 0 {
            let step = Vec::from_iter(scans.by_ref().take(STEP_SCANS));
            let step = step.into_iter().map(async |(shard, scan)| {
                shards.scan(shard, scan).await.map_err(|error| in_shard(shard, error))
            });
            pages.extend(try_join_all(step).await?);
        }
        Ok(pages)
    })
}

impl IndexReader {
    fn new(
        table: &OpenTable,
        index: usize,
        ranges: Vec<KeyRange>,
    ) -> Result<Option<Self>, Failure> {
        let pending = scans_of(table, index, ranges, SQL_INDEX_SCANS_MAX)?;
        Ok(pending.map(|pending| Self { index, pending, keys: Vec::new() }))
    }

    /// Returns a few entries, and none only if all ranges are empty.
    fn sample(mut self, session: &QuerySession) -> Result<Vec<KeyValue>, Failure> {
        let mut entries = Vec::new();
        while entries.is_empty() && !self.pending.is_empty() {
            entries = self.step(session, TYPE_SAMPLE_ROWS)?;
        }
        entries.truncate(TYPE_SAMPLE_ROWS);
        Ok(entries)
    }

    /// Reads the next page of some ranges, of at most `limit` entries each.
    fn step(&mut self, session: &QuerySession, limit: usize) -> Result<Vec<KeyValue>, Failure> {
        let scans = self.pending.split_off(self.pending.len().saturating_sub(STEP_SCANS));
        let (mut limited, limit) = (scans.clone(), limit.try_into().unwrap_or(u32::MAX));
        limited.iter_mut().for_each(|(_, scan)| scan.limit = scan.limit.min(limit));
        let pages = read_pages(session, limited)?;
        let mut entries = Vec::new();
        for ((shard, scan), page) in scans.into_iter().zip(pages) {
            entries.extend(page.entries);
            if page.cursor.is_some() {
                self.pending.push((shard, ScanRequest { cursor: page.cursor, ..scan }));
            }
        }
        Ok(entries)
    }
}
