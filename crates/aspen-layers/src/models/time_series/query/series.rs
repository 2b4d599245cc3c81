//! Reads one series into the windows of a query.

use std::collections::BTreeMap;
use std::ops::Range;

use aspen_core::InvalidRequest;
use aspen_txn::Snapshot;

use super::plan::{TimeSegment, UsableRollup, plan};
use super::run::cut_off;
use super::{Query, too_many_windows};
use crate::time_series::aggregate::SeriesWindow;
use crate::time_series::blocks::{StoredSeries, overlap, points_within};
use crate::time_series::head::{Floors, SeriesHead};
use crate::time_series::parts::{PartSink, SeriesPart, neighbours};
use crate::time_series::point::{ceiling, floor};
use crate::time_series::summary::{self, Summary, increase};
use crate::time_series::{Point, TimeSeriesError};

/// The windows of a series, by their starts.
struct SeriesWindows<'a> {
    query: &'a Query,
    /// The window that was used last.
    current: Range<i64>,
    windows: BTreeMap<i64, SeriesWindow>,
}

pub(super) struct SeriesReader<'a> {
    pub(super) query: &'a Query,
    pub(super) stored: StoredSeries<'a, Snapshot>,
    pub(super) pending: Vec<Point>,
    pub(super) rollups: &'a [UsableRollup],
    /// Whether the query asks only for what the retention has left.
    pub(super) has_open_start: bool,
}

/// Returns the end of the last part of a query's range that the floors have cut off, if a series
/// had points there.
pub(super) fn cut_before(
    query: &Query,
    head: &SeriesHead,
    pending: &[Point],
    rollups: &[UsableRollup],
    floors: &Floors,
) -> Option<i64> {
    let (floors, mut head) = (floors.highest_of(&head.floors), head.clone());
    head.add(pending);
    let segments = plan(widened(query.times(), &head.span(), rollups), rollups, &floors);
    let of_points = segments.into_iter().filter(|segment| segment.rollup.is_none());
    let lost = of_points.map(|it| it.times.start..it.times.end.min(floors.points()));
    lost.filter(|lost| !overlap(lost, &head.span()).is_empty()).map(|lost| lost.end).max()
}

/// Rounds the ends of a range that lie outside a series' points, to need fewer segments.
fn widened(times: Range<i64>, span: &Range<i64>, rollups: &[UsableRollup]) -> Range<i64> {
    let width = rollups.last().map_or(1, |widest| widest.width);
    if overlap(&times, span).is_empty() {
        return 0..0;
    }
    let start = if times.start <= span.start { floor(span.start, width) } else { times.start };
    start..if times.end >= span.end { ceiling(span.end, width) } else { times.end }
}

impl SeriesReader<'_> {
    pub(super) async fn read(self) -> Result<BTreeMap<i64, SeriesWindow>, TimeSeriesError> {
        let (times, span) = (self.query.times(), self.stored.head.span());
        let mut windows =
            SeriesWindows { query: self.query, current: 0..0, windows: BTreeMap::new() };
        let mut take = |part: SeriesPart<'_>| Ok(windows.add(part)?);
        let pending = points_within(&self.pending, &times);
        let folded_end = if span.is_empty() { i64::MIN } else { span.end };
        let (late, later) = pending.split_at(pending.partition_point(|it| it.at_ns < folded_end));
        // The roll-ups do not know of late points yet, so their windows are read from the blocks.
        let (width, mut done) = (self.rollups.last().map_or(1, |it| it.width), times.start);
        for point in late.iter().take(if self.rollups.is_empty() { 0 } else { usize::MAX }) {
            if point.at_ns >= done {
                let start = floor(point.at_ns, width);
                let window = overlap(&(start..start + width), &times);
                self.read_folded(done..window.start, &mut take).await?;
                done = window.end;
                self.stored.read_points(window, late, &mut take).await?;
            }
        }
        match self.rollups {
            [] => self.stored.read_points(times.clone(), late, &mut take).await?,
            _ => self.read_folded(done..times.end, &mut take).await?,
        }
        take(SeriesPart::Points(later))?;
        if self.query.needs_counter() {
            let (before, after) =
                futures_util::try_join!(self.around(times.start), self.around(times.end))?;
            let has_lost_start =
                before[0].is_none() && !span.is_empty() && span.start < times.start;
            if let Some(first) = before[1].filter(|it| has_lost_start && it.at_ns > times.start)
                && !self.has_open_start
            {
                return Err(cut_off(first.at_ns, &Floors::default()).into());
            }
            windows.add_counter(before[0], after[1])?;
        }
        Ok(windows.windows)
    }

    async fn read_folded(
        &self,
        times: Range<i64>,
        take: PartSink<'_>,
    ) -> Result<(), TimeSeriesError> {
        let (stored, with_sketches) = (&self.stored, self.query.needs_sketch());
        let times = widened(times, &stored.head.span(), self.rollups);
        for TimeSegment { times, rollup } in plan(times, self.rollups, &stored.head.floors) {
            match rollup {
                Some(width) => stored.read_rollup(width, times, with_sketches, take).await?,
                None => stored.read_points(times, &[], take).await?,
            }
        }
        Ok(())
    }

    /// Returns the last point before a time, and the first that is not.
    async fn around(&self, at_ns: i64) -> Result<[Option<Point>; 2], TimeSeriesError> {
        let mut near = match self.stored.head.last() {
            Some(last) if last.at_ns >= at_ns => self.stored.around(at_ns).await?.to_vec(),
            last => vec![last],
        };
        near.extend(neighbours(&self.pending, at_ns));
        Ok(neighbours(&near.into_iter().flatten().collect::<Vec<_>>(), at_ns))
    }
}

impl SeriesWindows<'_> {
    fn add(&mut self, part: SeriesPart<'_>) -> Result<(), InvalidRequest> {
        match part {
            SeriesPart::Summary(part) => summary::append(&mut self.at(part.first.0)?.summary, part),
            SeriesPart::Sketch(at_ns, sketch) => self.at(at_ns)?.sketch.merge(sketch),
            SeriesPart::Points(mut points) => {
                let needs_sketch = self.query.needs_sketch();
                while let Some(first) = points.first() {
                    let (end, window) = (self.bounds(first.at_ns).end, self.at(first.at_ns)?);
                    let own;
                    (own, points) = points.split_at(points.partition_point(|it| it.at_ns < end));
                    Summary::of_all(own)
                        .iter()
                        .for_each(|it| summary::append(&mut window.summary, it));
                    own.iter().filter(|_| needs_sketch).for_each(|it| window.sketch.push(it.value));
                }
            }
        }
        Ok(())
    }

    fn bounds(&mut self, at_ns: i64) -> Range<i64> {
        let at_ns = at_ns.max(self.query.from_ns);
        if !self.current.contains(&at_ns) {
            self.current = self.query.window_at(at_ns);
        }
        self.current.clone()
    }

    fn at(&mut self, at_ns: i64) -> Result<&mut SeriesWindow, InvalidRequest> {
        let start = self.bounds(at_ns).start;
        too_many_windows(self.windows.len())?;
        Ok(self.windows.entry(start).or_default())
    }

    /// Computes the counter's increase in each window. Between two points, it rises evenly.
    fn add_counter(
        &mut self,
        before: Option<Point>,
        after: Option<Point>,
    ) -> Result<(), InvalidRequest> {
        let (mut gaps, mut last) = (Vec::new(), before.map(|point| (point.at_ns, point.value)));
        for window in self.windows.values_mut() {
            let Some(summary) = window.summary else { continue };
            (window.increase, window.counted_ns) =
                (summary.increase, summary.last.0.abs_diff(summary.first.0));
            gaps.extend(last.replace(summary.last).map(|last| (last, summary.first)));
        }
        gaps.extend(last.zip(after.map(|point| (point.at_ns, point.value))));
        for (from, to) in gaps {
            let per_ns = increase(from.1, to.1) / to.0.abs_diff(from.0) as f64;
            let mut rest = overlap(&(from.0..to.0), &self.query.times());
            while !rest.is_empty() {
                let end = self.bounds(rest.start).end.min(rest.end);
                let (window, length) = (self.at(rest.start)?, end.abs_diff(rest.start));
                window.increase += match (rest.start, end) == (from.0, to.0) {
                    true => increase(from.1, to.1),
                    false => per_ns * length as f64,
                };
                window.counted_ns += length;
                rest.start = end;
            }
        }
        Ok(())
    }
}
