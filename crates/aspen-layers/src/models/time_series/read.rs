//! Reads of single points.

use std::ops::Range;

use aspen_core::InvalidRequest;
use aspen_txn::Transaction;

use super::blocks::for_each_block;
use super::point::validate_time;
use super::series::SeriesId;
use super::state::SeriesState;
use super::{Point, Selector, Series, TimeSeries, TimeSeriesError};
use crate::boxed::boxed;

/// The maximum number of points that one call returns. Use several calls to read more.
pub const READ_POINTS_MAX: usize = 1_000_000;

impl TimeSeries {
    /// Returns the first `limit` points of each matching series, in order, from the start time
    /// (inclusive) to the end time (exclusive). Series with no points in that range are omitted.
    /// Each series is read at a single revision.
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
        for (series, id) in self.registry.select(selector).await? {
            let points = self.points_of(id, times.clone(), limit).await?;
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
        id: SeriesId,
        times: Range<i64>,
        limit: usize,
    ) -> Result<Vec<Point>, TimeSeriesError> {
        let keys = self.registry.series_keys(id);
        let body = async |tx: Transaction| {
            let state = SeriesState::of(tx.get(&keys.state()?).await?.as_ref())?;
            let mut found = Vec::new();
            if state.dropped {
                return Ok(found);
            }
            let times = times.start.max(state.floor())..times.end;
            for_each_block(&tx, &keys, self.options.bucket_ns, times, |points| {
                found.extend(points);
                found.truncate(limit);
                within_limit(found.len())?;
                Ok(found.len() < limit)
            })
            .await?;
            Ok::<_, TimeSeriesError>(found)
        };
        self.registry.database.run(body).await
    }
}

pub(super) fn within_limit(count: usize) -> Result<(), InvalidRequest> {
    InvalidRequest::check_limit("READ_POINTS_MAX", READ_POINTS_MAX, count)
}
