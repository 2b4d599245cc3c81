//! Finds the keys of a named table's rows in its stored indexes.
//!
//! All indexes that fit the conditions are read side by side, and the shortest wins, so no
//! statistics are needed. The keys are sorted, which gives the rows in the order of a scan.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::time::Duration;

use aspen_core::{Consistency, Key, KeyRange, KeyValue, ScanRequest, ShardId, SqlValue};
use bytes::Bytes;
use futures_util::future::try_join_all;

use super::super::pushdown::Pushdown;
use super::super::session::{Failure, QuerySession};
use super::super::shard_sql::in_shard;
use super::keyed_rows::KeyedRows;
use super::open_table::OpenTable;
use super::plan::{SearchTerm, TermOperator, narrowed};
use super::{ValueRange, warnings};
use crate::run::value_ref;

/// The limits of one query on one table's indexes. Beyond them a scan or a hash join takes over, so
/// a condition that matches most rows, or a join of many, is not much slower than without an index.
const SQL_INDEX_SEARCHES_MAX: usize = 256;
const SQL_INDEX_SCANS_MAX: usize = 10_000;
const SQL_INDEX_ENTRIES_MAX: usize = 100_000;

/// The number of concurrent scans, and the size of each.
const STEP_SCANS: usize = 32;
const STEP_SCAN_BYTES: usize = 256 * 1024;

/// The most samples of another type's values in one table, and the key ranges and rows of each.
const TYPE_SAMPLES_MAX: usize = 16;
const TYPE_SAMPLE_RANGES: usize = 256;
const TYPE_SAMPLE_ROWS: u32 = 20;

#[derive(Default)]
pub(super) struct IndexUsage {
    searches: usize,
    scans: usize,
    entries: usize,
    /// The time that searches must leave for a scan, since each waits for the network.
    reserve: Option<Duration>,
    /// The first key of each sample of another type's values.
    sampled: BTreeSet<Bytes>,
}

/// An index that is being read.
struct IndexReader {
    index: usize,
    pending: Vec<(ShardId, ScanRequest)>,
    keys: Vec<Key>,
}

/// Returns the sorted keys of all rows that may match the terms, or `None` if no index helps.
/// `values` has the values of each term. An index must narrow a `required` column, if any.
pub(super) fn search(
    table: &OpenTable,
    terms: &[SearchTerm],
    values: &[Vec<SqlValue>],
    required: &[usize],
) -> Result<Option<Vec<Key>>, Failure> {
    let (session, mut usage) = (&table.session, table.index_usage.lock());
    let is_late = |reserve: Duration| session.stop.remaining() < reserve;
    if usage.searches >= SQL_INDEX_SEARCHES_MAX || usage.reserve.is_some_and(is_late) {
        return Ok(None);
    }
    let ranges_of = |column: &usize| value_ranges(*column, terms, values, session.pushdown);
    let wanted_in = |columns| Vec::from_iter(narrowed(columns, terms).iter().map_while(ranges_of));
    let mut readers = Vec::new();
    for (index, (_, columns)) in table.indexes.iter().enumerate() {
        let wanted = wanted_in(columns);
        let is_required = |column: &usize| required.is_empty() || required.contains(column);
        if columns[..wanted.len()].iter().any(is_required)
            && let Some(ranges) = table.rows.index_ranges(index, &wanted)
        {
            let scans_max = SQL_INDEX_SCANS_MAX.saturating_sub(usage.scans);
            readers.extend(IndexReader::new(session, index, ranges, scans_max)?);
        }
    }
    if !readers.is_empty() {
        usage.searches += 1;
        usage.reserve.get_or_insert_with(|| session.stop.remaining() * 3 / 4);
    }
    while usage.entries < SQL_INDEX_ENTRIES_MAX
        && let Some(reader) = readers.iter_mut().min_by_key(|reader| reader.keys.len())
    {
        if reader.pending.is_empty() {
            let wanted = wanted_in(&table.indexes[reader.index].1);
            sample_other_types(table, reader.index, &wanted, &mut usage.sampled)?;
            reader.keys.sort_unstable();
            reader.keys.dedup();
            return Ok(Some(std::mem::take(&mut reader.keys)));
        }
        usage.scans += reader.pending.len().min(STEP_SCANS);
        for entry in reader.step(session)? {
            let Some(key) = table.rows.indexed_key(reader.index, &entry) else { return Ok(None) };
            reader.keys.push(key);
            usage.entries += 1;
        }
    }
    Ok(None)
}

/// Reads some of the rows that a search skips because a value has another type than its operand, so
/// that the query warns about them as it would after a scan.
fn sample_other_types(
    table: &OpenTable,
    index: usize,
    wanted: &[Vec<ValueRange>],
    sampled: &mut BTreeSet<Bytes>,
) -> Result<(), Failure> {
    for (place, (column, ranges)) in table.indexes[index].1.iter().zip(wanted).enumerate() {
        let other = ranges.first().and_then(warnings::mismatched_values);
        let Some(other) = other.filter(|_| sampled.len() < TYPE_SAMPLES_MAX) else { continue };
        let values = [&wanted[..place], &[vec![other]]].concat();
        let mut ranges = table.rows.index_ranges(index, &values).unwrap_or_default();
        if !ranges.first().is_some_and(|range| sampled.insert(range.start.clone())) {
            continue;
        }
        ranges.truncate(TYPE_SAMPLE_RANGES);
        let reader = IndexReader::new(&table.session, index, ranges, SQL_INDEX_SCANS_MAX)?;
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

/// Returns ranges that include every value of a column that may match its terms.
fn value_ranges(
    column: usize,
    terms: &[SearchTerm],
    values: &[Vec<SqlValue>],
    pushdown: Pushdown,
) -> Option<Vec<ValueRange>> {
    let own = || terms.iter().zip(values).filter(|(term, _)| term.column == column);
    let mut ranges: Vec<ValueRange> = match own().find(|(term, _)| term.is_equality()) {
        Some((_, list)) => {
            list.iter().map(|value| (Included(value.clone()), Included(value.clone()))).collect()
        }
        None => {
            let (mut low, mut high) = (Unbounded, Unbounded);
            for (term, list) in own() {
                let value = list.first()?.clone();
                match term.operator {
                    TermOperator::Above => low = Excluded(value),
                    TermOperator::From => low = Included(value),
                    TermOperator::Below => high = Excluded(value),
                    _ => high = Included(value),
                }
            }
            vec![(low, high)]
        }
    };
    // Under numeric affinity, stored text may be compared as a number; see `pushdown`.
    if pushdown.has_numeric_affinity {
        let operands = || own().flat_map(|(_, list)| list);
        let is_text = |value: &SqlValue| matches!(value, SqlValue::Text(_));
        if !pushdown.text_stays_text && operands().any(is_text) {
            return None;
        }
        if !operands().all(is_text) {
            ranges.push((Included("".into()), Unbounded));
        }
    }
    Some(ranges)
}

impl IndexReader {
    fn new(
        session: &QuerySession,
        index: usize,
        ranges: Vec<KeyRange>,
        scans_max: usize,
    ) -> Result<Option<Self>, Failure> {
        let mut pending = Vec::new();
        for range in ranges {
            for (shard, revision) in session.revisions(&range)? {
                let mut scan = ScanRequest::new(range.clone());
                scan.consistency = Consistency::AtRevision(revision);
                scan.bytes_max = STEP_SCAN_BYTES;
                pending.push((shard, scan));
            }
            if pending.len() > scans_max {
                return Ok(None);
            }
        }
        Ok(Some(Self { index, pending, keys: Vec::new() }))
    }

    /// Returns a few entries, and none only if all ranges are empty.
    fn sample(mut self, session: &QuerySession) -> Result<Vec<KeyValue>, Failure> {
        self.pending.iter_mut().for_each(|(_, scan)| scan.limit = TYPE_SAMPLE_ROWS);
        let mut entries = Vec::new();
        while entries.is_empty() && !self.pending.is_empty() {
            entries = self.step(session)?;
        }
        entries.truncate(TYPE_SAMPLE_ROWS as usize);
        Ok(entries)
    }

    /// Reads the next page of some ranges.
    fn step(&mut self, session: &QuerySession) -> Result<Vec<KeyValue>, Failure> {
        let scans = self.pending.split_off(self.pending.len().saturating_sub(STEP_SCANS));
        let (shards, sent) = (session.shards.clone(), scans.clone());
        let pages = session.wait(async move {
            let pages = sent.into_iter().map(async |(shard, scan)| {
                shards.scan(shard, scan).await.map_err(|error| in_shard(shard, error))
            });
            Ok(try_join_all(pages).await?)
        })?;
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
