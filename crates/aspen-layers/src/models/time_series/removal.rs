//! The removal of series and collections.

use std::collections::BTreeMap;

use aspen_core::runtime::{self, boxed};
use aspen_core::{Key, KeyRange, Value};
use aspen_txn::{RangeQuery, Transaction};
use futures_util::stream::{self, StreamExt, TryStreamExt};

use super::header::{SeriesGroup, decode_record};
use super::keys::id_in;
use super::layer::encoded;
use super::registry::SeriesRegistry;
use super::series::SeriesId;
use super::{Selector, Series, TimeSeries, TimeSeriesError};

/// How many keys one transaction deletes.
const DELETED_AT_ONCE: u64 = 256;

/// How many series are processed at once.
const SERIES_IN_FLIGHT: usize = 8;

/// How many series one transaction drops, so that with all their tags they stay within what a
/// transaction may hold.
const DROPPED_AT_ONCE: usize = 64;

const _: () = assert!(
    DROPPED_AT_ONCE * (super::TAGS_MAX + 5) < aspen_core::TRANSACTION_OPERATIONS_MAX
        && DROPPED_AT_ONCE * (super::TAGS_MAX + 5) * 1_024 < aspen_core::TRANSACTION_BYTES_MAX
);

impl TimeSeries {
    /// Drops the matching series and all their points, in bounded batches, and returns the number
    /// of series. Queries stop finding them as soon as the drop starts. Points ingested into one of
    /// them in the meantime start a new series. [`TimeSeries::expire`] or the next drop finishes an
    /// interrupted run.
    ///
    /// # Errors
    /// If more than [`super::SELECTED_SERIES_MAX`] series match, or if a negated matcher excludes
    /// no series of the metric, because it is probably misspelt; otherwise transaction errors.
    #[boxed]
    pub async fn drop_series(&self, selector: &Selector) -> Result<u64, TimeSeriesError> {
        let selected = self.select_names(selector).await?.series.into_iter();
        let series: Vec<_> = selected.map(|it| (it.id, it.series)).collect();
        if !series.is_empty() {
            self.check_negations(selector).await?;
        }
        self.registry.drop_series(&series).await?;
        self.registry.purge_dropped().await?;
        // Folding discards the points that they have left in the journals.
        let groups: std::collections::BTreeSet<_> = series.iter().map(|it| it.0.group()).collect();
        let folds = stream::iter(groups).map(async |group| self.fold(group, &[]).await.map(drop));
        folds.buffer_unordered(SERIES_IN_FLIGHT).try_collect::<()>().await?;
        Ok(series.len() as u64)
    }
}

impl SeriesRegistry {
    /// Deletes a collection that has left the catalog.
    #[boxed]
    pub(crate) async fn clear(&self) -> Result<(), TimeSeriesError> {
        self.delete(self.keys.all()).await?;
        self.delete(self.keys.whole_collection()).await.map(drop)
    }

    #[boxed]
    async fn drop_series(&self, series: &[(SeriesId, Series)]) -> Result<(), TimeSeriesError> {
        for batch in series.chunks(DROPPED_AT_ONCE) {
            let body = async |tx: Transaction| {
                let keys = batch.iter().map(|(id, _)| self.keys.by_id(*id));
                let found = tx.get_many(&keys.collect::<Result<Vec<_>, _>>()?).await?;
                let present = batch.iter().zip(found).filter(|(_, found)| found.is_some());
                let present: Vec<_> = present.map(|((id, series), _)| (*id, series)).collect();
                self.unregister(&tx, present).await
            };
            self.database.run(body).await?;
        }
        Ok(())
    }

    /// Removes series from the registry, so that queries do not find them. Their ids stay in
    /// [`SeriesRegistry::dropped`] until their points are deleted.
    pub(crate) async fn unregister(
        &self,
        tx: &Transaction,
        series: Vec<(SeriesId, &Series)>,
    ) -> Result<(), TimeSeriesError> {
        let mut groups = BTreeMap::new();
        for (id, series) in series {
            self.keys_of(id, series)?.into_iter().try_for_each(|key| tx.delete(key))?;
            tx.set(self.keys.dropping(id)?, Value::default())?;
            groups.insert(id.group(), self.keys.group(series.metric(), id.group())?);
        }
        for (group, key) in groups {
            let members = RangeQuery::new(self.keys.members(group)?).limit(1);
            let (record, rest) = futures_util::try_join!(tx.get(&key), tx.get_range(members))?;
            match decode_record::<SeriesGroup>(record.as_ref())? {
                Some(record) if !rest.entries.is_empty() => {
                    let token = runtime::random_u64() | 1;
                    tx.set(key, encoded(&SeriesGroup { token, ..record })?)?;
                }
                _ => {
                    tx.delete(key)?;
                    tx.delete_range(self.keys.journal(group, i64::MIN)?)?;
                }
            }
        }
        Ok(())
    }

    /// Ids of dropped series whose points may still be there.
    #[boxed]
    pub(crate) async fn dropped(
        &self,
        after: Option<SeriesId>,
    ) -> Result<Vec<SeriesId>, TimeSeriesError> {
        let after = after.map(|id| self.keys.dropping(id)).transpose()?;
        let page = self.page_of(self.keys.all_dropping(), after.as_ref()).await?;
        page.iter().map(|(key, _)| id_in(key).map(SeriesId)).collect()
    }

    /// Deletes the points and roll-ups of dropped series.
    #[boxed]
    pub(crate) async fn purge_dropped(&self) -> Result<(), TimeSeriesError> {
        let mut after = None;
        loop {
            let dropped = self.dropped(after).await?;
            let Some(last) = dropped.last() else { return Ok(()) };
            after = Some(*last);
            let purges = stream::iter(dropped).map(async |id| self.purge(id).await.map(drop));
            purges.buffer_unordered(SERIES_IN_FLIGHT).try_collect::<()>().await?;
        }
    }

    /// Deletes the keys of a dropped series, and returns their number.
    #[boxed]
    pub(crate) async fn purge(&self, id: SeriesId) -> Result<u64, TimeSeriesError> {
        let (deleted, key) =
            (self.delete(self.keys.series(id).all()).await?, self.keys.dropping(id)?);
        self.database.run(async |tx| tx.delete(key.clone())).await?;
        Ok(deleted)
    }

    /// Deletes the keys of a range, in bounded batches; returns how many there were.
    #[boxed]
    pub(crate) async fn delete(&self, mut range: KeyRange) -> Result<u64, TimeSeriesError> {
        let mut deleted = 0;
        loop {
            let batch = RangeQuery::new(range.clone()).limit(DELETED_AT_ONCE);
            let body = async |tx: Transaction| {
                // No keys are added here any more, so the read needs no conflict check.
                let entries = tx.snapshot().get_range(batch.clone()).await?.entries;
                let keys: Vec<Key> = entries.into_iter().map(|(key, _)| key).collect();
                keys.iter().try_for_each(|key| tx.delete(key.clone()))?;
                Ok::<_, TimeSeriesError>(keys)
            };
            let keys = self.database.run(body).await?;
            let Some(last) = keys.last() else { return Ok(deleted) };
            range.start = last.successor();
            deleted += keys.len() as u64;
            self.progress.add(keys.len());
        }
    }
}
