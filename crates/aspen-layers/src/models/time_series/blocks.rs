//! Reads of a series' blocks in the order of time.

use std::ops::Range;

use aspen_core::Value;
use aspen_txn::{RangeQuery, Snapshot, Transaction, TransactionError};
use futures_util::stream::{BoxStream, StreamExt, TryStreamExt};

use super::keys::SeriesKeys;
use super::point::floor;
use super::rollup::corrupt;
use super::{Point, TimeSeriesError, block};

/// How many blocks one page of a read holds.
const BLOCKS_PER_PAGE: u32 = 500;

/// A transaction or snapshot from which blocks are read.
pub(crate) trait BlockSource: Sync {
    fn values(&self, query: RangeQuery) -> BoxStream<'static, Result<Value, TransactionError>>;
}

impl BlockSource for Transaction {
    fn values(&self, query: RangeQuery) -> BoxStream<'static, Result<Value, TransactionError>> {
        self.stream(query).map_ok(|(_, value)| value).boxed()
    }
}

impl BlockSource for Snapshot {
    fn values(&self, query: RangeQuery) -> BoxStream<'static, Result<Value, TransactionError>> {
        self.stream(query).map_ok(|entry| entry.value).boxed()
    }
}

/// Calls `take` for the points of a time range in order, block by block, until it returns false.
pub(crate) async fn for_each_block(
    source: &impl BlockSource,
    keys: &SeriesKeys,
    bucket: i64,
    times: Range<i64>,
    mut take: impl FnMut(Vec<Point>) -> Result<bool, TimeSeriesError>,
) -> Result<(), TimeSeriesError> {
    if times.is_empty() {
        return Ok(());
    }
    for query in block_queries(keys, bucket, &times)? {
        let mut blocks = source.values(query);
        while let Some(block) = blocks.try_next().await? {
            let mut points = decoded(&block)?;
            points.retain(|point| times.contains(&point.at_ns));
            if !take(points)? {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Returns the queries for the block that a time range starts in, and for the later ones.
pub(crate) fn block_queries(
    keys: &SeriesKeys,
    bucket: i64,
    times: &Range<i64>,
) -> Result<[RangeQuery; 2], TimeSeriesError> {
    Ok([
        RangeQuery::new(keys.blocks(floor(times.start, bucket), times.start + 1)?)
            .reverse()
            .limit(1),
        RangeQuery::new(keys.blocks(times.start + 1, times.end)?).page(BLOCKS_PER_PAGE),
    ])
}

/// The points of a block.
pub(crate) fn decoded(value: &Value) -> Result<Vec<Point>, TimeSeriesError> {
    block::decode(value.as_bytes()).map_err(|why| corrupt("points", why))
}
