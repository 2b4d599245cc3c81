//! Reads of a series from its roll-ups, and from its points where they have no chunk.
//!
//! Invariant: above a roll-up's floor, each of its chunks is either stored and complete, or missing
//! with all of its few points still in the blocks.

use std::collections::BTreeMap;
use std::ops::Range;

use aspen_core::{Key, Value};
use aspen_txn::RangeQuery;
use futures_util::TryStreamExt;

use super::blocks::{SeriesSource, StoredSeries, decoded, overlaid, points_within};
use super::keys::{ChunkKind, time_in};
use super::rollup::{RollupValue, chunk_of, corrupt, decode_chunk};
use super::sketch::Sketch;
use super::summary::Summary;
use super::{Point, TimeSeriesError};

/// A part of a series. Points and summaries come in the order of time.
pub(crate) enum SeriesPart<'a> {
    Points(&'a [Point]),
    Summary(&'a Summary),
    /// The values of the summary whose window starts at this time.
    Sketch(i64, &'a Sketch),
}

pub(crate) type PartSink<'a> =
    &'a mut (dyn FnMut(SeriesPart<'_>) -> Result<(), TimeSeriesError> + Send);

impl<S: SeriesSource> StoredSeries<'_, S> {
    /// Reads the points of a time range, with pending ones on top.
    pub(crate) async fn read_points(
        &self,
        times: Range<i64>,
        pending: &[Point],
        take: PartSink<'_>,
    ) -> Result<(), TimeSeriesError> {
        let mut pending = points_within(pending, &times);
        self.for_each_block(times, |points| {
            let end = points.last().map_or(i64::MIN, |last| last.at_ns + 1);
            let own;
            (own, pending) = pending.split_at(pending.partition_point(|it| it.at_ns < end));
            let points = if own.is_empty() { points } else { overlaid(&points, own) };
            take(SeriesPart::Points(&points)).map(|()| true)
        })
        .await?;
        take(SeriesPart::Points(pending))
    }

    /// Reads whole windows of a roll-up.
    pub(crate) async fn read_rollup(
        &self,
        width: i64,
        times: Range<i64>,
        with_sketches: bool,
        take: PartSink<'_>,
    ) -> Result<(), TimeSeriesError> {
        let mut chunks = self.source.entries(self.chunks_in::<Summary>(width, &times)?);
        let (mut done, mut has_chunks) = (times.start, false);
        while let Some(entry) = chunks.try_next().await? {
            let (chunk, windows) = windows_of::<Summary>(&entry, width)?;
            self.read_points(done..chunk, &[], take).await?;
            windows.range(times.clone()).try_for_each(|(_, it)| take(SeriesPart::Summary(it)))?;
            (done, has_chunks) = (chunk + width * Summary::WINDOWS, true);
        }
        self.read_points(done..times.end, &[], take).await?;
        if with_sketches && has_chunks {
            let mut chunks = self.source.entries(self.chunks_in::<Sketch>(width, &times)?);
            while let Some(entry) = chunks.try_next().await? {
                for (at, sketch) in windows_of::<Sketch>(&entry, width)?.1.range(times.clone()) {
                    take(SeriesPart::Sketch(*at, sketch))?;
                }
            }
        }
        Ok(())
    }

    fn chunks_in<T: RollupValue>(
        &self,
        width: i64,
        times: &Range<i64>,
    ) -> Result<RangeQuery, TimeSeriesError> {
        let first = chunk_of::<T>(times.start, width);
        Ok(RangeQuery::new(self.keys.chunks(T::KIND, width, first, times.end)?))
    }

    /// Returns the last point before a time, and the first one that is not. Where points have
    /// expired, the ends of the roll-ups' windows stand in for them.
    pub(crate) async fn around(&self, at_ns: i64) -> Result<[Option<Point>; 2], TimeSeriesError> {
        let found = self.first_blocks(&(at_ns..i64::MAX), 1).await?;
        let mut near = Vec::new();
        for (_, value) in &found.blocks {
            near.extend(decoded(value)?);
        }
        let floor = self.head.floors.points();
        let is_certain = near.iter().any(|point| (floor..at_ns).contains(&point.at_ns));
        if !is_certain && self.head.span().start < floor {
            near.extend(self.window_ends_near(at_ns).await?);
        }
        Ok(neighbours(&near, at_ns))
    }

    /// Returns the first and last points of the windows in the chunks next to a time.
    pub(crate) async fn window_ends_near(&self, at_ns: i64) -> Result<Vec<Point>, TimeSeriesError> {
        let mut ends = Vec::new();
        for width in self.options.rollups.iter().map(|rollup| rollup.width_ns) {
            let range = |from, to| self.keys.chunks(ChunkKind::Summaries, width, from, to);
            let before = RangeQuery::new(range(i64::MIN, at_ns)?).reverse().limit(2);
            for query in [before, RangeQuery::new(range(at_ns, i64::MAX)?).limit(1)] {
                for entry in self.source.entries(query).try_collect::<Vec<_>>().await? {
                    let windows = windows_of::<Summary>(&entry, width)?.1.into_values();
                    let points = windows.flat_map(|window| [window.first, window.last]);
                    ends.extend(points.map(|(at_ns, value)| Point::new(at_ns, value)));
                }
            }
        }
        Ok(ends)
    }
}

/// Returns the last point before a time and the first that is not. Of equal times, the later one in
/// the list counts.
pub(crate) fn neighbours(points: &[Point], at_ns: i64) -> [Option<Point>; 2] {
    let time = |point: &&Point| point.at_ns;
    let before = points.iter().filter(|point| point.at_ns < at_ns).max_by_key(time);
    let after = points.iter().rev().filter(|point| point.at_ns >= at_ns).min_by_key(time);
    [before.copied(), after.copied()]
}

/// Returns the start of a chunk, and its windows.
fn windows_of<T: RollupValue>(
    (key, value): &(Key, Value),
    width: i64,
) -> Result<(i64, BTreeMap<i64, T>), TimeSeriesError> {
    let chunk = time_in(key).ok_or_else(|| corrupt("a roll-up", "truncated key"))?;
    let mut windows = BTreeMap::new();
    decode_chunk(value.as_bytes(), chunk, width, &mut windows)?;
    Ok((chunk, windows))
}
