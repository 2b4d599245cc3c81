//! Reads of a series' blocks in the order of time.

use std::ops::Range;

use aspen_core::{Key, Value};
use aspen_txn::{RangeQuery, Snapshot, Transaction, TransactionError};
use futures_util::stream::{BoxStream, StreamExt, TryStreamExt};

use super::head::SeriesHead;
use super::keys::SeriesKeys;
use super::rollup::corrupt;
use super::{Point, TimeSeriesError, TimeSeriesOptions, block};

/// The first page of blocks is short, because a reader with a limit usually stops in it.
const BLOCKS_FIRST_PAGE: u64 = 16;

const BLOCKS_PER_PAGE: u32 = 200;

pub(crate) type EntryStream = BoxStream<'static, Result<(Key, Value), TransactionError>>;

/// A transaction or snapshot from which a series is read. A conflict on its head is not enough:
/// the blocks can be in another shard, where only a validated read is sure to see the last fold.
pub(crate) trait SeriesSource: Sync {
    fn entries(&self, query: RangeQuery) -> EntryStream;
}

impl SeriesSource for Transaction {
    fn entries(&self, query: RangeQuery) -> EntryStream {
        self.stream(query)
    }
}

impl SeriesSource for Snapshot {
    fn entries(&self, query: RangeQuery) -> EntryStream {
        self.stream(query).map_ok(|entry| (entry.key, entry.value)).boxed()
    }
}

/// The blocks and roll-ups of one series.
pub(crate) struct StoredSeries<'a, S> {
    pub(crate) source: &'a S,
    pub(crate) keys: &'a SeriesKeys,
    pub(crate) options: &'a TimeSeriesOptions,
    pub(crate) head: &'a SeriesHead,
}

impl<S: SeriesSource> StoredSeries<'_, S> {
    /// Calls `take` for the points of a time range in order, block by block, until it returns
    /// false. It ignores the floors.
    pub(crate) async fn for_each_block(
        &self,
        times: Range<i64>,
        mut take: impl FnMut(Vec<Point>) -> Result<bool, TimeSeriesError>,
    ) -> Result<(), TimeSeriesError> {
        let mut take = |value: &Value| {
            let mut points = decoded(value)?;
            points.retain(|point| times.contains(&point.at_ns));
            take(points)
        };
        if overlap(&times, &self.head.span()).is_empty() {
            return Ok(());
        }
        let first = self.first_blocks(&times, BLOCKS_FIRST_PAGE).await?;
        for (_, value) in &first.blocks {
            if !take(value)? {
                return Ok(());
            }
        }
        let Some((last, _)) = first.blocks.last().filter(|_| first.has_more) else { return Ok(()) };
        let mut rest = self.keys.blocks(times.start, times.end)?;
        rest.start = last.successor();
        let mut blocks = self.source.entries(RangeQuery::new(rest).page(BLOCKS_PER_PAGE));
        while let Some((_, value)) = blocks.try_next().await?
            && take(&value)?
        {}
        Ok(())
    }

    /// Returns the last block that starts before a time range, and up to `limit` that start in it.
    pub(crate) async fn first_blocks(
        &self,
        times: &Range<i64>,
        limit: u64,
    ) -> Result<FirstBlocks, TimeSeriesError> {
        let span = self.head.span();
        let read = async |is_possible: bool, query: RangeQuery| match is_possible {
            true => self.source.entries(query).try_collect::<Vec<_>>().await,
            false => Ok(Vec::new()),
        };
        let before = RangeQuery::new(self.keys.blocks(i64::MIN, times.start)?).reverse().limit(1);
        let within = RangeQuery::new(self.keys.blocks(times.start, times.end)?).limit(limit);
        let (mut blocks, within) = futures_util::try_join!(
            read(!span.is_empty() && span.start < times.start, before),
            read(!overlap(times, &span).is_empty(), within),
        )?;
        let has_more = within.len() as u64 == limit;
        blocks.extend(within);
        Ok(FirstBlocks { blocks, has_more })
    }
}

pub(crate) struct FirstBlocks {
    pub(crate) blocks: Vec<(Key, Value)>,
    pub(crate) has_more: bool,
}

pub(crate) fn overlap(one: &Range<i64>, other: &Range<i64>) -> Range<i64> {
    one.start.max(other.start)..one.end.min(other.end)
}

/// Returns the points in a time range, of points in order.
pub(crate) fn points_within<'a>(points: &'a [Point], times: &Range<i64>) -> &'a [Point] {
    let later = &points[points.partition_point(|point| point.at_ns < times.start)..];
    &later[..later.partition_point(|point| point.at_ns < times.end)]
}

/// Returns the points of both in order. Of two with the same time, that of `newer` stays.
pub(crate) fn overlaid(older: &[Point], newer: &[Point]) -> Vec<Point> {
    let mut merged = Vec::with_capacity(older.len() + newer.len());
    let mut old = older.iter().peekable();
    for point in newer {
        while let Some(earlier) = old.next_if(|old| old.at_ns < point.at_ns) {
            merged.push(*earlier);
        }
        old.next_if(|old| old.at_ns == point.at_ns);
        merged.push(*point);
    }
    merged.extend(old);
    merged
}

/// The points of a block.
pub(crate) fn decoded(value: &Value) -> Result<Vec<Point>, TimeSeriesError> {
    block::decode(value.as_bytes()).map_err(|why| corrupt("points", why))
}
