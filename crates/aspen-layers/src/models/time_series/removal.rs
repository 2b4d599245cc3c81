//! Retention of points and roll-ups, and the removal of series.

use aspen_core::runtime::boxed;
use aspen_core::{Key, KeyRange, runtime};
use aspen_txn::{RangeQuery, Transaction};
use futures_util::stream::{self, StreamExt, TryStreamExt};

use super::keys::{ChunkKind, SeriesKeys};
use super::point::floor;
use super::registry::SeriesRegistry;
use super::rollup::RollupValue;
use super::series::SeriesId;
use super::sketch::Sketch;
use super::state::SeriesState;
use super::summary::Summary;
use super::{Selector, TIMESTAMP_NS_MAX, TimeSeries, TimeSeriesError, TimeSeriesOptions};
use crate::models::removal_mark::set_removal_mark;

/// How many keys one transaction deletes.
const DELETED_AT_ONCE: u64 = 256;

/// How many series are processed at once.
const SERIES_IN_FLIGHT: usize = 8;

/// How much [`TimeSeries::expire`] has deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Expired {
    /// The number of series from which data was deleted.
    pub series: u64,
    /// The number of point blocks and roll-up chunks deleted.
    pub keys: u64,
}

impl TimeSeries {
    /// Deletes points and roll-ups past their retention, in bounded batches; `now_ns` is the
    /// current time. It uses the collection's current retention, even if that changed after this
    /// handle was opened. Points are deleted a whole bucket at a time. New points for a deleted
    /// bucket are then rejected ([`super::Ingested::too_old`]), because the remaining roll-ups
    /// could not be updated. It is safe to run at any time, even concurrently, and the next run
    /// finishes an interrupted one.
    ///
    /// # Errors
    /// [`TimeSeriesError::Missing`] if the collection was removed; otherwise transaction errors.
    /// Deletions made before the error are not rolled back.
    pub async fn expire(&self, now_ns: i64) -> Result<Expired, TimeSeriesError> {
        self.registry.purge_dropped().await?;
        let floors = RetentionFloors::of(&self.current_options().await?, now_ns);
        self.registry.set_expiring(true).await?;
        let (mut expired, mut after) = (Expired::default(), None);
        loop {
            let page = self.registry.page_after(after).await?;
            let Some((last, _)) = page.last() else {
                self.registry.set_expiring(false).await?;
                return Ok(expired);
            };
            after = Some(*last);
            let deleted: Vec<u64> = stream::iter(page)
                .map(|(id, _)| self.expire_series(id, &floors))
                .buffer_unordered(SERIES_IN_FLIGHT)
                .try_collect()
                .await?;
            expired.series += deleted.iter().filter(|keys| **keys > 0).count() as u64;
            expired.keys += deleted.iter().sum::<u64>();
        }
    }

    /// Calls [`TimeSeries::expire`] with the present time. If this machine's clock and the nodes'
    /// differ, it takes the earlier one, so that a wrong clock deletes nothing too soon.
    ///
    /// # Errors
    /// As [`TimeSeries::expire`].
    #[doc(hidden)]
    pub async fn expire_now(&self) -> Result<Expired, TimeSeriesError> {
        let now_ms = self.registry.database.store().cluster_time_ms().min(runtime::unix_time_ms());
        self.expire(i64::try_from(now_ms).unwrap_or(i64::MAX).saturating_mul(1_000_000)).await
    }

    #[boxed]
    async fn expire_series(
        &self,
        id: SeriesId,
        floors: &RetentionFloors,
    ) -> Result<u64, TimeSeriesError> {
        let keys = self.registry.series_keys(id);
        let body = async |tx: Transaction| {
            let key = keys.state()?;
            let mut state = SeriesState::of(tx.get(&key).await?.as_ref())?;
            if state.raise(floors.points, &floors.rollups) {
                set_removal_mark(&tx, key, state.to_value()?)?;
            }
            Ok::<_, TimeSeriesError>(state)
        };
        let state = self.registry.database.run(body).await?;
        let mut deleted = 0;
        for range in self.below_floors(&keys, &state)? {
            deleted += self.registry.delete(range).await?;
        }
        Ok(deleted)
    }

    /// The keys below the retention floors of a series.
    fn below_floors(
        &self,
        keys: &SeriesKeys,
        state: &SeriesState,
    ) -> Result<Vec<KeyRange>, TimeSeriesError> {
        let mut ranges = Vec::new();
        if state.floor() > -TIMESTAMP_NS_MAX {
            ranges.push(keys.blocks(i64::MIN, state.floor())?);
        }
        for (place, rollup) in self.options.rollups.iter().enumerate() {
            let (width, floor) = (rollup.width_ns, state.rollup_floor(place));
            if floor <= -TIMESTAMP_NS_MAX {
                continue;
            }
            for (kind, windows) in
                [(ChunkKind::Summaries, Summary::WINDOWS), (ChunkKind::Sketches, Sketch::WINDOWS)]
            {
                // A chunk is deleted once all of its windows may be.
                ranges.push(keys.chunks(kind, width, i64::MIN, floor - width * windows + 1)?);
            }
        }
        Ok(ranges)
    }

    /// Drops the matching series and all their points, in bounded batches, and returns the number
    /// of series. Queries stop finding them as soon as the drop starts. Points ingested into one of
    /// them in the meantime start a new series. [`TimeSeries::expire`] or the next drop finishes an
    /// interrupted run.
    ///
    /// # Errors
    /// If more than [`super::SELECTED_SERIES_MAX`] series match, or if a negated matcher excludes
    /// no series of the metric, because it is probably misspelt; otherwise transaction errors.
    pub async fn drop_series(&self, selector: &Selector) -> Result<u64, TimeSeriesError> {
        let series = self.registry.select(selector).await?;
        if !series.is_empty() {
            self.registry.check_negations(selector).await?;
        }
        let series: Vec<_> = series.into_iter().map(|(series, id)| (id, series)).collect();
        self.registry.drop_series(&series).await?;
        self.registry.purge_dropped().await?;
        Ok(series.len() as u64)
    }
}

/// The earliest times that are kept, of points and of each roll-up.
struct RetentionFloors {
    points: Option<i64>,
    rollups: Vec<Option<i64>>,
}

impl RetentionFloors {
    fn of(options: &TimeSeriesOptions, now_ns: i64) -> Self {
        let before = |kept: Option<i64>| {
            let oldest = now_ns.saturating_sub(kept?);
            Some(floor(oldest.clamp(-TIMESTAMP_NS_MAX, TIMESTAMP_NS_MAX), options.bucket_ns))
        };
        let rollups = options.rollups.iter().map(|rollup| before(rollup.retention_ns));
        Self { points: before(options.retention_ns), rollups: rollups.collect() }
    }
}

impl SeriesRegistry {
    /// Drops every series, and refuses new ones from then on.
    #[boxed]
    pub(crate) async fn clear(&self) -> Result<(), TimeSeriesError> {
        self.close().await?;
        self.set_expiring(false).await?;
        let mut after = None;
        loop {
            let page = self.page_after(after).await?;
            let Some((last, _)) = page.last() else { return self.purge_dropped().await };
            after = Some(*last);
            self.drop_series(&page).await?;
        }
    }

    /// Deletes the points and roll-ups of dropped series.
    #[boxed]
    pub(crate) async fn purge_dropped(&self) -> Result<(), TimeSeriesError> {
        let mut after = None;
        loop {
            let dropped = self.dropped(after).await?;
            let Some(last) = dropped.last() else { return Ok(()) };
            after = Some(*last);
            stream::iter(dropped)
                .map(Ok)
                .try_for_each_concurrent(SERIES_IN_FLIGHT, |id| self.purge(id))
                .await?;
        }
    }

    async fn purge(&self, id: SeriesId) -> Result<(), TimeSeriesError> {
        let keys = self.series_keys(id);
        let state = SeriesState::dropped().to_value()?;
        let key = keys.state()?;
        let body = async |tx: Transaction| {
            Ok::<_, TimeSeriesError>(set_removal_mark(&tx, key.clone(), state.clone())?)
        };
        self.database.run(body).await?;
        for range in keys.contents() {
            self.delete(range).await?;
        }
        self.finish_drop(id).await
    }

    /// Deletes the keys of a range, in bounded batches; returns how many there were.
    #[boxed]
    async fn delete(&self, mut range: KeyRange) -> Result<u64, TimeSeriesError> {
        let mut deleted = 0;
        loop {
            let batch = RangeQuery::new(range.clone()).limit(DELETED_AT_ONCE);
            let body = async |tx: Transaction| {
                // No keys are added here any more, so the read needs no conflict check.
                let entries = tx.snapshot().get_range(batch.clone()).await?.entries;
                if let Some(first_and_last) = ends(&entries) {
                    tx.delete_range(first_and_last)?;
                }
                Ok::<_, TimeSeriesError>(entries)
            };
            let entries = self.database.run(body).await?;
            let Some((last, _)) = entries.last() else { return Ok(deleted) };
            range.start = last.successor();
            deleted += entries.len() as u64;
            self.progress.add(entries.len());
        }
    }
}

/// The range from the first key to the last.
fn ends<T>(entries: &[(Key, T)]) -> Option<KeyRange> {
    let ((first, _), (last, _)) = (entries.first()?, entries.last()?);
    Some(KeyRange { start: first.clone().into_bytes(), end: Some(last.successor()) })
}
