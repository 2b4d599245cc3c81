//! Finds the series that match a selector, and a snapshot to read them from.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::runtime::boxed;
use aspen_core::{InvalidRequest, KeyRange, KeyValue, Position};
use aspen_txn::{RangeQuery, Snapshot};
use futures_util::TryStreamExt;

use super::keys::{SeriesKeys, id_in};
use super::registry::{LOOKED_UP_AT_ONCE, SeriesRegistry, id_of, series_of, within_selection};
use super::rollup::corrupt;
use super::series::SeriesId;
use super::state::SeriesState;
use super::{Matcher, Selector, Series, TimeSeriesError};

/// A snapshot for up to this many series covers only them, so it does not delay writes to others.
const NARROW_SNAPSHOT_SERIES_MAX: usize = 16;

/// The series that match a selector in one state of the collection.
pub(crate) struct Selection {
    pub(crate) series: BTreeMap<Series, SeriesId>,
    /// That state. `None` if the store has several shards but no cross-shard snapshots.
    pub(crate) snapshot: Option<Snapshot>,
}

impl SeriesRegistry {
    /// The series that a selector matches, in their order.
    #[boxed]
    pub(crate) async fn select(
        &self,
        selector: &Selector,
    ) -> Result<BTreeMap<Series, SeriesId>, TimeSeriesError> {
        self.select_in(&self.database.snapshot_of(&self.keys.all()).await?, selector).await
    }

    /// Selects series in a snapshot that also covers their points.
    #[boxed]
    pub(crate) async fn select_to_read(
        &self,
        selector: &Selector,
    ) -> Result<Selection, TimeSeriesError> {
        let (store, collection) = (self.database.store(), self.keys.whole_collection());
        let snapshot = self.database.snapshot_of(&self.keys.all()).await?;
        let series = self.select_in(&snapshot, selector).await?;
        if series.is_empty() || matches!(snapshot.position(), Position::Sole(_)) {
            let covers_all = store.sole_shard(&collection).is_some() || store.shards().is_some();
            return Ok(Selection { series, snapshot: covers_all.then_some(snapshot) });
        }
        if series.len() <= NARROW_SNAPSHOT_SERIES_MAX {
            let ranges = series.values().map(|id| self.series_keys(*id).all());
            let ranges = ranges.chain([self.keys.all()]).collect();
            let snapshot = self.database.snapshot_of_ranges(ranges).await?;
            if self.select_in(&snapshot, selector).await? == series {
                return Ok(Selection { series, snapshot: Some(snapshot) });
            }
        }
        let snapshot = self.database.snapshot_of(&collection).await?;
        let series = self.select_in(&snapshot, selector).await?;
        Ok(Selection { series, snapshot: Some(snapshot) })
    }

    /// Returns the snapshot to read a series from, given its selection's, and the series' state.
    pub(crate) async fn begin_read(
        &self,
        selected: Option<&Snapshot>,
        keys: &SeriesKeys,
    ) -> Result<(Snapshot, SeriesState), TimeSeriesError> {
        let snapshot = match selected {
            Some(snapshot) => snapshot.clone(),
            None => self.database.snapshot_of(&keys.all()).await?,
        };
        let state = snapshot.get(&keys.state()?).await?.map(|entry| entry.value);
        Ok((snapshot, SeriesState::of(state.as_ref())?))
    }

    #[boxed]
    async fn select_in(
        &self,
        snapshot: &Snapshot,
        selector: &Selector,
    ) -> Result<BTreeMap<Series, SeriesId>, TimeSeriesError> {
        let mut candidates: Option<BTreeSet<SeriesId>> = None;
        for matcher in &selector.matchers {
            let Some(ids) = self.indexed(snapshot, &selector.metric, matcher).await? else {
                continue;
            };
            candidates = Some(match candidates {
                Some(candidates) => candidates.intersection(&ids).copied().collect(),
                None => ids,
            });
        }
        let mut series = match candidates {
            Some(ids) => self.named(snapshot, ids.into_iter().collect()).await?,
            None => self.all_of_metric(snapshot, &selector.metric).await?,
        };
        series.retain(|series, _| selector.matches(series));
        if series.is_empty() {
            // The collection may be gone.
            self.entry().await?;
        }
        Ok(series)
    }

    /// The ids of the series for which a matcher holds, from the tag index; `None` for a matcher
    /// that the index cannot answer.
    async fn indexed(
        &self,
        snapshot: &Snapshot,
        metric: &str,
        matcher: &Matcher,
    ) -> Result<Option<BTreeSet<SeriesId>>, TimeSeriesError> {
        let Some(ranges) = self.index_ranges(metric, matcher)? else { return Ok(None) };
        let mut ids = BTreeSet::new();
        for range in ranges {
            let mut entries = snapshot.stream(RangeQuery::new(range).page(10_000));
            while let Some(KeyValue { key, .. }) = entries.try_next().await? {
                let id = id_in(&key).ok_or_else(|| corrupt("the tag index", "truncated key"))?;
                ids.insert(SeriesId(id));
                within_selection(ids.len())?;
            }
        }
        Ok(Some(ids))
    }

    /// The ranges of the tag index that list a matcher's series; `None` for a negation.
    fn index_ranges(
        &self,
        metric: &str,
        matcher: &Matcher,
    ) -> Result<Option<Vec<KeyRange>>, TimeSeriesError> {
        let tagged = |tag, value| self.keys.all_tagged(metric, tag, value);
        Ok(match matcher {
            Matcher::In { tag, values } => Some(
                values.iter().map(|value| tagged(tag, Some(value))).collect::<Result<_, _>>()?,
            ),
            Matcher::Exists { tag } => Some(vec![tagged(tag, None)?]),
            Matcher::Not(_) => None,
        })
    }

    /// Refuses a negated tag or value that excludes no series, as a misspelt one does.
    #[boxed]
    pub(crate) async fn check_negations(&self, selector: &Selector) -> Result<(), TimeSeriesError> {
        let metric = &selector.metric;
        for matcher in &selector.matchers {
            let Matcher::Not(excluded) = matcher else { continue };
            let (Matcher::In { tag, .. } | Matcher::Exists { tag }) = &**excluded else { continue };
            let snapshot = self.database.snapshot_of(&self.keys.all()).await?;
            for range in self.index_ranges(metric, excluded)?.into_iter().flatten() {
                if snapshot.stream(RangeQuery::new(range).limit(1)).try_next().await?.is_none() {
                    let problem = format!(
                        "the negated condition on tag {tag:?}, or one of its values, excludes no \
                         series of metric {metric:?}, so nothing was dropped; check its spelling, \
                         or leave it out"
                    );
                    return Err(InvalidRequest::new(problem).into());
                }
            }
        }
        Ok(())
    }

    async fn named(
        &self,
        snapshot: &Snapshot,
        ids: Vec<SeriesId>,
    ) -> Result<BTreeMap<Series, SeriesId>, TimeSeriesError> {
        let mut named = BTreeMap::new();
        for ids in ids.chunks(LOOKED_UP_AT_ONCE) {
            let keys = ids.iter().map(|id| self.keys.by_id(*id)).collect::<Result<Vec<_>, _>>()?;
            let found = snapshot.get_many(&keys).await?;
            for (id, entry) in ids.iter().zip(found) {
                let entry = entry.ok_or_else(|| corrupt("the tag index", "unknown series id"))?;
                named.insert(series_of(&entry.value)?, *id);
            }
        }
        Ok(named)
    }

    async fn all_of_metric(
        &self,
        snapshot: &Snapshot,
        metric: &str,
    ) -> Result<BTreeMap<Series, SeriesId>, TimeSeriesError> {
        let range = RangeQuery::new(self.keys.of_metric(metric)?).page(10_000);
        let mut entries = snapshot.stream(range);
        let mut ids = Vec::new();
        while let Some(KeyValue { value, .. }) = entries.try_next().await? {
            ids.push(id_of(&value)?);
            within_selection(ids.len())?;
        }
        self.named(snapshot, ids).await
    }
}
