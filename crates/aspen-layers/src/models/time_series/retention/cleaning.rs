//! Deletes the blocks and chunks of a series that lie below its floors.
//!
//! Expired points stay in their blocks, unreadable, while they stand in for a chunk that a roll-up
//! never stored because it would be larger.

use std::collections::BTreeSet;
use std::ops::Range;

use aspen_core::runtime::boxed;
use aspen_txn::Transaction;

use crate::models::removal_mark::set_removal_mark;
use crate::time_series::blocks::{StoredSeries, decoded};
use crate::time_series::fold::write_blocks;
use crate::time_series::head::{Floors, NO_FLOOR};
use crate::time_series::keys::{ChunkKind, time_in};
use crate::time_series::rollup::{RollupValue, chunk_of};
use crate::time_series::series::SeriesId;
use crate::time_series::sketch::Sketch;
use crate::time_series::summary::Summary;
use crate::time_series::{Point, TimeSeries, TimeSeriesError};

/// How many blocks one transaction looks at.
const CLEANED_BLOCKS_MAX: u64 = 256;

/// How many chunks one request looks for.
const PROBED_CHUNKS_MAX: usize = 512;

impl TimeSeries {
    /// Returns the number of keys that were deleted or shortened.
    #[boxed]
    pub(super) async fn clean(&self, id: SeriesId) -> Result<u64, TimeSeriesError> {
        let (database, keys) = (&self.registry.database, self.registry.keys.series(id));
        let heads = database.run(async |tx| self.registry.heads_in(&tx, [id].into()).await).await?;
        let Some((_, head)) = heads.get(&id) else { return Ok(0) };
        let mut deleted = 0;
        for (level, rollup) in (1..).zip(&self.options.rollups) {
            let (width, floor) = (rollup.width_ns, head.floors.at(level));
            for (kind, windows) in
                [(Summary::KIND, Summary::WINDOWS), (Sketch::KIND, Sketch::WINDOWS)]
            {
                if floor > head.cleaned.at(level) {
                    // A chunk is deleted once all of its windows may be.
                    let chunks = keys.chunks(kind, width, i64::MIN, floor - width * windows + 1)?;
                    deleted += self.registry.delete(chunks).await?;
                }
            }
        }
        let target = &head.floors;
        while let Some(more) =
            database.run(async |tx| self.clean_step(&tx, id, target).await).await?
        {
            self.registry.progress.add(more as usize);
            deleted += more;
        }
        Ok(deleted)
    }

    /// Moves one of the cleaned floors towards its target. Returns `None` if all have reached it.
    #[boxed]
    async fn clean_step(
        &self,
        tx: &Transaction,
        id: SeriesId,
        target: &Floors,
    ) -> Result<Option<u64>, TimeSeriesError> {
        let mut heads = self.registry.heads_in(tx, [id].into()).await?;
        let Some((series, head)) = heads.get_mut(&id) else { return Ok(None) };
        let is_behind = |level: &usize| head.cleaned.at(*level) < target.at(*level);
        let Some(level) = (0..target.0.len()).find(is_behind) else { return Ok(None) };
        let keys = &self.registry.keys.series(id);
        let stored = StoredSeries { source: tx, keys, options: &self.options, head };
        let times = head.cleaned.at(level)..target.at(level);
        let mut found = stored.first_blocks(&times, CLEANED_BLOCKS_MAX + 1).await?;
        let next = found.blocks.pop_if(|_| found.has_more).and_then(|(key, _)| time_in(&key));
        let blocks = found.blocks.iter().map(|(_, value)| decoded(value));
        let blocks = blocks.collect::<Result<Vec<_>, _>>()?;
        let needed = needed_times(&stored, &blocks.concat()).await?;
        let is_kept = |point: &&Point| needed.iter().any(|times| times.contains(point.at_ns));
        let mut changed = 0;
        for block in blocks {
            let kept: Vec<Point> = block.iter().filter(is_kept).copied().collect();
            changed += u64::from(kept.len() < block.len());
            write_blocks(tx, keys, &block, &kept)?;
        }
        head.cleaned.0.resize(target.0.len().max(head.cleaned.0.len()), NO_FLOOR);
        head.cleaned.0[level] = next.unwrap_or(times.end);
        set_removal_mark(tx, self.registry.keys.by_id(id)?, head.to_value(series)?)?;
        Ok(Some(changed))
    }
}

/// The times at which one level needs the points.
struct NeededTimes {
    times: Range<i64>,
    /// A roll-up's width, and its stored chunks, which need no points.
    chunks: Option<(i64, BTreeSet<i64>)>,
}

impl NeededTimes {
    fn contains(&self, at_ns: i64) -> bool {
        let is_rolled = |(width, stored): &(i64, BTreeSet<i64>)| {
            stored.contains(&chunk_of::<Summary>(at_ns, *width))
        };
        self.times.contains(&at_ns) && !self.chunks.as_ref().is_some_and(is_rolled)
    }
}

async fn needed_times(
    stored: &StoredSeries<'_, Transaction>,
    points: &[Point],
) -> Result<Vec<NeededTimes>, TimeSeriesError> {
    let floors = &stored.head.floors;
    let mut needed = vec![NeededTimes { times: floors.points()..i64::MAX, chunks: None }];
    for (level, rollup) in (1..).zip(&stored.options.rollups) {
        let (times, width) = (floors.at(level)..floors.points(), rollup.width_ns);
        let own = points.iter().filter(|point| times.contains(&point.at_ns));
        let mut starts: Vec<i64> = own.map(|it| chunk_of::<Summary>(it.at_ns, width)).collect();
        starts.dedup();
        let mut found = BTreeSet::new();
        for starts in starts.chunks(PROBED_CHUNKS_MAX) {
            let keys = starts.iter().map(|at| stored.keys.chunk(ChunkKind::Summaries, width, *at));
            let keys = keys.collect::<Result<Vec<_>, _>>()?;
            // Overlooking a new chunk only keeps its points for longer.
            let values = stored.source.snapshot().get_many(&keys).await?;
            found.extend(starts.iter().zip(values).filter_map(|(at, value)| value.and(Some(*at))));
        }
        needed.push(NeededTimes { times, chunks: Some((width, found)) });
    }
    Ok(needed)
}
