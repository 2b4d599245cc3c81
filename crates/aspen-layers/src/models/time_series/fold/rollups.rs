//! The update of roll-ups when points are folded.
//!
//! A chunk is created once it has enough points to pay for it. From then on, points after all
//! others of their window are added to it, and any other point makes its window be recomputed.

use std::ops::Range;

use aspen_core::runtime;
use aspen_txn::Transaction;

use super::windows::RollupWindows;
use crate::time_series::blocks::{StoredSeries, overlap, points_within};
use crate::time_series::parts::SeriesPart;
use crate::time_series::point::{ceiling, floor};
use crate::time_series::rollup::SUMMARY_WINDOWS;
use crate::time_series::sketch::Sketch;
use crate::time_series::summary::{self, Summary};
use crate::time_series::{Point, TimeSeriesError};

/// The fewest points in a new chunk, and in its average window. A window takes the room of ten.
const CHUNK_POINTS_MIN: usize = 128;
const WINDOW_POINTS_MIN: usize = 10;

/// The most points in a chunk that is not stored.
const UNROLLED_POINTS_MAX: usize = WINDOW_POINTS_MIN * SUMMARY_WINDOWS as usize;

/// How many keys one request reads.
const CHUNKS_AT_ONCE: usize = 128;

type Stored<'a> = StoredSeries<'a, Transaction>;

/// The windows of all roll-ups that some points change.
pub(super) struct RollupUpdate {
    levels: Vec<RollupLevel>,
    times: Range<i64>,
}

struct RollupLevel {
    width: i64,
    has_sketches: bool,
    summaries: RollupWindows<Summary>,
    sketches: RollupWindows<Sketch>,
}

impl RollupUpdate {
    /// Reads the chunks of points in order, which are not stored yet.
    pub(super) async fn load(
        stored: &Stored<'_>,
        points: &[Point],
    ) -> Result<Self, TimeSeriesError> {
        let (mut levels, mut keys) = (Vec::new(), Vec::new());
        for rollup in &stored.options.rollups {
            let mut level = RollupLevel::new(rollup.width_ns, stored.options.percentiles);
            for (window, _) in by_window(points, level.width) {
                level.summaries.request(window, &stored.head.span());
                if level.has_sketches {
                    level.sketches.request(window, &stored.head.span());
                }
            }
            keys.extend(level.summaries.keys(stored.keys)?);
            keys.extend(level.sketches.keys(stored.keys)?);
            levels.push(level);
        }
        let mut found = Vec::with_capacity(keys.len());
        for keys in keys.chunks(CHUNKS_AT_ONCE) {
            found.extend(stored.source.get_many(keys).await?);
        }
        let (mut found, ends) = (found.into_iter(), [points[0], points[points.len() - 1]]);
        let mut times = ends[0].at_ns..ends[1].at_ns + 1;
        for level in &mut levels {
            level.summaries.load(&mut found)?;
            level.sketches.load(&mut found)?;
            for chunk in ends.map(|end| level.chunk_at(end.at_ns)) {
                if !level.is_stored(&chunk) {
                    times = times.start.min(chunk.start)..times.end.max(chunk.end);
                }
            }
        }
        Ok(Self { levels, times })
    }

    /// Returns the times of the points that [`RollupUpdate::update`] needs.
    pub(super) fn times(&self) -> Range<i64> {
        self.times.clone()
    }

    /// Writes the chunks for new `points`, which are already in their blocks and in `all`.
    pub(super) async fn update(
        self,
        tx: &Transaction,
        stored: &Stored<'_>,
        all: &[Point],
        points: &[Point],
    ) -> Result<(), TimeSeriesError> {
        let mut narrower = None;
        for mut level in self.levels {
            for (_, points) in by_window(points, level.width * SUMMARY_WINDOWS) {
                let chunk = level.chunk_at(points[0].at_ns);
                if !level.is_stored(&chunk) {
                    level.create_if_worthwhile(points_within(all, &chunk));
                    continue;
                }
                for (window, points) in by_window(points, level.width) {
                    if level.is_later(window, points[0].at_ns) {
                        level.add(window, points);
                        continue;
                    }
                    level.summaries.remove(window);
                    level.sketches.remove(window);
                    let times = window..window + level.width;
                    match overlap(&times, &self.times) == times {
                        true => level.add(window, points_within(all, &times)),
                        false => level.recompute(stored, narrower, window).await?,
                    }
                }
            }
            level.summaries.write(tx, stored.keys)?;
            level.sketches.write(tx, stored.keys)?;
            narrower = Some(level.width);
        }
        Ok(())
    }
}

/// Points in order, by their windows.
fn by_window(mut points: &[Point], width: i64) -> impl Iterator<Item = (i64, &[Point])> {
    std::iter::from_fn(move || {
        let start = floor(points.first()?.at_ns, width);
        let end = ceiling(start + 1, width);
        let own;
        (own, points) = points.split_at(points.partition_point(|point| point.at_ns < end));
        Some((start, own))
    })
}

impl RollupLevel {
    fn new(width: i64, has_sketches: bool) -> Self {
        let (summaries, sketches) = (RollupWindows::new(width), RollupWindows::new(width));
        Self { width, has_sketches, summaries, sketches }
    }

    fn chunk_at(&self, at_ns: i64) -> Range<i64> {
        let start = floor(at_ns, self.width * SUMMARY_WINDOWS);
        start..start + self.width * SUMMARY_WINDOWS
    }

    fn is_stored(&self, chunk: &Range<i64>) -> bool {
        self.summaries.has_any(chunk.clone())
    }

    fn create_if_worthwhile(&mut self, points: &[Point]) {
        let windows = || by_window(points, self.width).count();
        if points.len() >= UNROLLED_POINTS_MAX
            || points.len() >= CHUNK_POINTS_MIN && points.len() >= WINDOW_POINTS_MIN * windows()
        {
            by_window(points, self.width).for_each(|(window, points)| self.add(window, points));
        }
    }

    /// Whether a time comes after every point of a window.
    fn is_later(&self, window: i64, at_ns: i64) -> bool {
        let known = self.summaries.at(window);
        known.is_none_or(|known| known.last.0 < at_ns) || runtime::planted("rollup-trusts-order")
    }

    fn add(&mut self, window: i64, points: &[Point]) {
        self.add_summary(window, Summary::of_all(points));
        if self.has_sketches {
            let mut sketch = self.sketches.remove(window).unwrap_or_default();
            points.iter().for_each(|point| sketch.push(point.value));
            self.sketches.set(window, sketch);
        }
    }

    fn add_summary(&mut self, window: i64, later: Option<Summary>) {
        let mut rolled = self.summaries.at(window).copied();
        later.iter().for_each(|later| summary::append(&mut rolled, later));
        rolled.into_iter().for_each(|rolled| self.summaries.set(window, rolled));
    }

    /// Fills an empty window from the next narrower roll-up, or from the points.
    async fn recompute(
        &mut self,
        stored: &Stored<'_>,
        narrower: Option<i64>,
        window: i64,
    ) -> Result<(), TimeSeriesError> {
        let (times, has_sketches) = (window..window + self.width, self.has_sketches);
        let mut take = |part: SeriesPart<'_>| {
            match part {
                SeriesPart::Points(points) => self.add(window, points),
                SeriesPart::Summary(summary) => self.add_summary(window, Some(*summary)),
                SeriesPart::Sketch(_, more) => {
                    let mut sketch = self.sketches.remove(window).unwrap_or_default();
                    sketch.merge(more);
                    self.sketches.set(window, sketch);
                }
            }
            Ok(())
        };
        match narrower {
            Some(width) => stored.read_rollup(width, times, has_sketches, &mut take).await,
            None => stored.read_points(times, &[], &mut take).await,
        }
    }
}
