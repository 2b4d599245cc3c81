//! The transaction that writes points of one series.

use std::borrow::Cow;
use std::collections::BTreeSet;

use aspen_txn::Transaction;

use super::rollups::{KEYS_MAX, RollupUpdate};
use super::{IngestFailure, Ingested, merge};
use crate::time_series::batch::{SeriesPoints, in_order, move_to_free_times};
use crate::time_series::blocks::for_each_block;
use crate::time_series::keys::SeriesKeys;
use crate::time_series::state::SeriesState;
use crate::time_series::{Point, TimeSeriesOptions};

/// How far apart the appended points of one write may be. It reads all points between them.
const APPEND_SPAN_NS_MAX: u64 = 60 * 1_000_000_000;

/// How far beyond an appended point a write looks for a free timestamp.
const APPEND_SEARCH_NS: i64 = 1_000_000_000;

/// The time before which a write has refused points.
#[derive(Clone, Copy)]
pub(crate) struct WriteFloor(i64);

impl WriteFloor {
    /// Returns the outcome of some of the write's points.
    pub(crate) fn outcome_of(self, points: &SeriesPoints) -> Ingested {
        let all = points.exact.iter().chain(&points.appended);
        let too_old = all.filter(|point| point.at_ns < self.0).count() as u64;
        Ingested { points: points.len() as u64 - too_old, too_old, transactions: 1 }
    }
}

/// Stores sorted points, and updates the roll-ups.
pub(crate) async fn write(
    tx: &Transaction,
    keys: &SeriesKeys,
    options: &TimeSeriesOptions,
    points: &SeriesPoints,
) -> Result<WriteFloor, IngestFailure> {
    let points = &*with_final_times(tx, keys, options.bucket_ns, points).await?;
    let mut rollups = RollupUpdate::of(options, points);
    let mut wanted = vec![keys.state()?];
    wanted.extend(rollups.keys(keys)?);
    if wanted.len() > KEYS_MAX && points.len() > 1 {
        return Err(IngestFailure::TooMany);
    }
    let found = tx.get_many(&wanted).await?;
    let state = SeriesState::of(found.first().and_then(Option::as_ref))?;
    if state.dropped {
        return Err(IngestFailure::Dropped);
    }
    let kept = &points[points.partition_point(|point| point.at_ns < state.floor())..];
    let written = WriteFloor(state.floor());
    if kept.is_empty() {
        return Ok(written);
    }
    rollups.load(&found[1..], state.floor())?;
    merge::merge(tx, keys, options.bucket_ns, kept).await?;
    rollups.update(tx, keys, kept).await?;
    for (key, value) in rollups.changed(keys)? {
        tx.set(key, value)?;
    }
    Ok(written)
}

/// Returns all points in order, with the appended ones at free timestamps.
async fn with_final_times<'a>(
    tx: &Transaction,
    keys: &SeriesKeys,
    bucket: i64,
    points: &'a SeriesPoints,
) -> Result<Cow<'a, [Point]>, IngestFailure> {
    let (Some(first), Some(last)) = (points.appended.first(), points.appended.last()) else {
        return Ok(Cow::Borrowed(&points.exact));
    };
    if last.at_ns.abs_diff(first.at_ns) > APPEND_SPAN_NS_MAX {
        return Err(IngestFailure::TooMany);
    }
    let mut taken: BTreeSet<i64> = points.exact.iter().map(|point| point.at_ns).collect();
    for_each_block(tx, keys, bucket, first.at_ns..last.at_ns + APPEND_SEARCH_NS, |block| {
        taken.extend(block.iter().map(|point| point.at_ns));
        Ok(true)
    })
    .await?;
    let mut all = points.appended.clone();
    move_to_free_times(&mut all, &taken);
    all.iter().try_for_each(Point::validate)?;
    all.extend(&points.exact);
    Ok(Cow::Owned(in_order(all)))
}
