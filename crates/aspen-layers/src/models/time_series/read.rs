//! Reads of single points.

use std::ops::Range;

use aspen_core::InvalidRequest;
use aspen_core::runtime::boxed;
use futures_util::stream::{self, StreamExt, TryStreamExt};

use super::blocks::{overlaid, points_within};
use super::head::NO_FLOOR;
use super::journal::{APPEND_SEARCH_NS, PendingPoint};
use super::point::validate_time;
use super::selection::{JournalRead, SelectedSeries, Selection, SelectionScope};
use super::{Point, Selector, Series, TimeSeries, TimeSeriesError};

/// The maximum number of points that one call returns. Use several calls to read more.
pub const READ_POINTS_MAX: usize = 1_000_000;

/// How many series are read at once.
const READS_IN_FLIGHT: usize = 8;

impl TimeSeries {
    /// Returns the first `limit` points of each matching series, in order, from the start time
    /// (inclusive) to the end time (exclusive). Series with no points in that range are omitted.
    /// All series are read from one snapshot, as in [`TimeSeries::query`].
    ///
    /// # Errors
    /// If the total number of points exceeds [`READ_POINTS_MAX`].
    #[boxed]
    pub async fn points(
        &self,
        selector: &Selector,
        times: Range<i64>,
        limit: usize,
    ) -> Result<Vec<(Series, Vec<Point>)>, TimeSeriesError> {
        validate_time(times.start)?;
        validate_time(times.end)?;
        let (since_ns, journal) = (times.start, JournalRead::From(times.start));
        let mut selection =
            self.select_to_read(&SelectionScope::new(selector, since_ns, journal)).await?;
        let (mut all, mut count) = (Vec::new(), 0);
        let read = stream::iter(std::mem::take(&mut selection.series)).map(async |selected| {
            let points = self.points_of(&selection, &selected, times.clone(), limit).await?;
            Ok::<_, TimeSeriesError>((selected.series, points))
        });
        let mut read = read.buffered(READS_IN_FLIGHT);
        while let Some((series, points)) = read.try_next().await? {
            count += points.len();
            within_limit(count)?;
            all.extend((!points.is_empty()).then_some((series, points)));
        }
        Ok(all)
    }

    /// Returns the latest point of each matching series, in the order of the series. The work does
    /// not depend on their history. A series whose points have all expired is omitted.
    ///
    /// # Errors
    /// If more than [`super::SELECTED_SERIES_MAX`] series match.
    #[boxed]
    pub async fn latest(
        &self,
        selector: &Selector,
    ) -> Result<Vec<(Series, Point)>, TimeSeriesError> {
        let scope = &SelectionScope::new(selector, NO_FLOOR, JournalRead::Latest);
        let mut selection = self.select(scope).await?;
        let needs_blocks = |it: &SelectedSeries| {
            let end = it.head.span().end;
            let may_move = |it: &PendingPoint| it.is_appended && it.point.at_ns < end;
            it.head.last().is_some() && it.pending.iter().any(may_move)
        };
        selection.series.iter_mut().for_each(forget_superseded);
        if selection.series.iter().any(needs_blocks) {
            selection = self.select_to_read(scope).await?;
            selection.series.iter_mut().for_each(forget_superseded);
        }
        let floor = selection.header.floors(self.layer.now_ns(), 1).points();
        let mut all = Vec::with_capacity(selection.series.len());
        for SelectedSeries { series, id, head, pending } in selection.series {
            let newest = match pending.iter().any(|pending| pending.is_appended) {
                true => {
                    let keys = self.registry.keys.series(id);
                    self.stored(&selection.snapshot, &keys, &head).replay(&pending).await?.pop()
                }
                false => pending.iter().map(|it| it.point).max_by_key(|point| point.at_ns),
            };
            let latest = head.last().into_iter().chain(newest).max_by_key(|point| point.at_ns);
            let is_kept = |point: &Point| point.at_ns >= floor.max(head.floors.points());
            all.extend(latest.filter(is_kept).map(|point| (series, point)));
        }
        Ok(all)
    }

    /// Returns the first `limit` points of a series in a time range that have not expired.
    #[boxed]
    pub(crate) async fn points_of(
        &self,
        selection: &Selection,
        selected: &SelectedSeries,
        times: Range<i64>,
        limit: usize,
    ) -> Result<Vec<Point>, TimeSeriesError> {
        let floors = selection.header.floors(self.layer.now_ns(), 1);
        let times = times.start.max(floors.points()).max(selected.head.floors.points())..times.end;
        let keys = self.registry.keys.series(selected.id);
        let stored = self.stored(&selection.snapshot, &keys, &selected.head);
        let (pending, mut found) = (stored.replay(&selected.pending).await?, Vec::new());
        stored
            .for_each_block(times.clone(), |points| {
                found.extend(points);
                within_limit(found.len().min(limit))?;
                Ok(found.len() < limit)
            })
            .await?;
        let mut found = overlaid(&found, points_within(&pending, &times));
        found.truncate(limit);
        Ok(found)
    }
}

/// Removes the pending points that are too early to become the latest.
fn forget_superseded(selected: &mut SelectedSeries) {
    let pending = selected.pending.iter().map(|pending| pending.point);
    let latest = pending.chain(selected.head.last()).map(|point| point.at_ns).max();
    selected.pending.retain(|it| Some(it.point.at_ns + APPEND_SEARCH_NS) > latest);
}

pub(super) fn within_limit(count: usize) -> Result<(), InvalidRequest> {
    InvalidRequest::check_limit("READ_POINTS_MAX", READ_POINTS_MAX, count)
}
