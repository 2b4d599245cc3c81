//! Reads of single points.

use std::ops::Range;

use aspen_core::InvalidRequest;
use aspen_core::runtime::boxed;
use aspen_txn::Snapshot;

use super::blocks::for_each_block;
use super::point::validate_time;
use super::selection::Selection;
use super::series::SeriesId;
use super::{Point, Selector, Series, TimeSeries, TimeSeriesError};

/// The maximum number of points that one call returns. Use several calls to read more.
pub const READ_POINTS_MAX: usize = 1_000_000;

impl TimeSeries {
    /// Returns the first `limit` points of each matching series, in order, from the start time
    /// (inclusive) to the end time (exclusive). Series with no points in that range are omitted.
    /// All series are read from one snapshot, as in [`TimeSeries::query`].
    ///
    /// # Errors
    /// If the total number of points exceeds [`READ_POINTS_MAX`].
    pub async fn points(
        &self,
        selector: &Selector,
        times: Range<i64>,
        limit: usize,
    ) -> Result<Vec<(Series, Vec<Point>)>, TimeSeriesError> {
        validate_time(times.start)?;
        validate_time(times.end)?;
        let (mut all, mut count) = (Vec::new(), 0);
        let Selection { series, snapshot } = self.registry.select_to_read(selector).await?;
        for (series, id) in series {
            let points = self.points_of(snapshot.as_ref(), id, times.clone(), limit).await?;
            count += points.len();
            within_limit(count)?;
            if !points.is_empty() {
                all.push((series, points));
            }
        }
        Ok(all)
    }

    #[boxed]
    async fn points_of(
        &self,
        snapshot: Option<&Snapshot>,
        id: SeriesId,
        times: Range<i64>,
        limit: usize,
    ) -> Result<Vec<Point>, TimeSeriesError> {
        let keys = self.registry.series_keys(id);
        let (snapshot, state) = self.registry.begin_read(snapshot, &keys).await?;
        let mut found = Vec::new();
        if state.dropped {
            return Ok(found);
        }
        let times = times.start.max(state.floor())..times.end;
        for_each_block(&snapshot, &keys, self.options.bucket_ns, times, |points| {
            found.extend(points);
            found.truncate(limit);
            within_limit(found.len())?;
            Ok(found.len() < limit)
        })
        .await?;
        Ok(found)
    }
}

pub(super) fn within_limit(count: usize) -> Result<(), InvalidRequest> {
    InvalidRequest::check_limit("READ_POINTS_MAX", READ_POINTS_MAX, count)
}
