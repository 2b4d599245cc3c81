//! Finds the series that match a selector, with their heads and pending points, in one snapshot.

mod candidates;
mod pending;

use std::collections::BTreeMap;

use aspen_core::runtime::boxed;
use aspen_core::{GATHER_SCANS_MAX, GatherRequest, GatherScan, Key, Position, Value};
use aspen_txn::{RangeQuery, Snapshot};
use futures_util::stream::{self, StreamExt, TryStreamExt};

use self::candidates::SeriesCandidates;
use super::blocks::{SeriesSource, StoredSeries};
use super::head::{NO_FLOOR, SeriesHead};
use super::header::{CollectionHeader, decode_record};
use super::journal::PendingPoint;
use super::keys::{SeriesKeys, id_in};
use super::registry::within_selection;
use super::series::{GROUP_SERIES, SeriesGroupId, SeriesId};
use super::{Selector, Series, TimeSeries, TimeSeriesError};

pub(crate) use pending::JournalRead;

/// A snapshot for up to this many series covers only them, so it does not delay writes to others.
const NARROW_SNAPSHOT_SERIES_MAX: usize = 16;

/// The groups in one request, which has two scans for each.
const GROUPS_AT_ONCE: usize = GATHER_SCANS_MAX / 2;

const REQUESTS_IN_FLIGHT: usize = 4;

/// What a selection is for.
pub(crate) struct SelectionScope {
    pub(crate) selector: Selector,
    /// Series that have no point from this time on are left out, as far as the journal is read.
    pub(crate) since_ns: i64,
    pub(crate) journal: JournalRead,
}

impl SelectionScope {
    pub(crate) fn new(selector: &Selector, since_ns: i64, journal: JournalRead) -> Self {
        Self { selector: selector.clone(), since_ns, journal }
    }
}

pub(crate) struct SelectedSeries {
    pub(crate) series: Series,
    pub(crate) id: SeriesId,
    pub(crate) head: SeriesHead,
    pub(crate) pending: Vec<PendingPoint>,
}

/// The series that match a selector in one state of the collection, in their order.
pub(crate) struct Selection {
    pub(crate) snapshot: Snapshot,
    pub(crate) header: CollectionHeader,
    pub(crate) series: Vec<SelectedSeries>,
}

impl TimeSeries {
    /// Selects series without their pending points.
    pub(crate) async fn select_names(
        &self,
        selector: &Selector,
    ) -> Result<Selection, TimeSeriesError> {
        self.select(&SelectionScope::new(selector, NO_FLOOR, JournalRead::None)).await
    }

    /// Selects series in a snapshot that may cover only the registry.
    #[boxed]
    pub(crate) async fn select(
        &self,
        scope: &SelectionScope,
    ) -> Result<Selection, TimeSeriesError> {
        let (database, keys) = (&self.registry.database, &self.registry.keys);
        let mut snapshot =
            database.snapshot_gathering(self.first_request(&scope.selector)?).await?;
        if snapshot.get(&keys.header()?).await?.is_none() {
            // Heads are computed from the points.
            snapshot = database.snapshot_of(&keys.whole_collection()).await?;
        }
        self.select_in(snapshot, scope).await
    }

    /// Selects series in a snapshot that also covers their points.
    #[boxed]
    pub(crate) async fn select_to_read(
        &self,
        scope: &SelectionScope,
    ) -> Result<Selection, TimeSeriesError> {
        let (database, keys) = (&self.registry.database, &self.registry.keys);
        let first = self.select(scope).await?;
        let is_folded = |selected: &&SelectedSeries| selected.head.last().is_some();
        let folded = |selection: &Selection| -> Vec<SeriesId> {
            selection.series.iter().filter(is_folded).map(|selected| selected.id).collect()
        };
        let ids = folded(&first);
        if ids.is_empty() || matches!(first.snapshot.position(), Position::Sole(_)) {
            return Ok(first);
        }
        let is_migrated = first.snapshot.get(&keys.header()?).await?.is_some();
        if is_migrated && ids.len() <= NARROW_SNAPSHOT_SERIES_MAX {
            let ranges = ids.iter().map(|id| keys.series(*id).all()).chain([keys.all()]).collect();
            let narrow = self.select_in(database.snapshot_of_ranges(ranges).await?, scope).await?;
            if folded(&narrow) == ids {
                return Ok(narrow);
            }
        }
        self.select_in(database.snapshot_of(&keys.whole_collection()).await?, scope).await
    }

    #[boxed]
    pub(crate) async fn select_in(
        &self,
        snapshot: Snapshot,
        scope: &SelectionScope,
    ) -> Result<Selection, TimeSeriesError> {
        let header = snapshot.get(&self.registry.keys.header()?).await?;
        let header: Option<CollectionHeader> = decode_record(header.as_ref().map(|it| &it.value))?;
        if header.is_none() {
            // The collection may be gone.
            self.registry.entry().await?;
        }
        let groups = self.candidates(&snapshot, scope, header.is_some()).await?;
        let groups: Vec<_> = groups.into_iter().collect();
        let mut series = Vec::new();
        {
            let reads =
                groups.chunks(GROUPS_AT_ONCE).map(|it| self.read_groups_of(&snapshot, scope, it));
            let mut reads = stream::iter(reads.collect::<Vec<_>>()).buffered(REQUESTS_IN_FLIGHT);
            while let Some(more) = reads.try_next().await? {
                series.extend(more);
                within_selection(series.len())?;
            }
        }
        series.sort_by(|one, other| one.series.cmp(&other.series));
        Ok(Selection { snapshot, header: header.unwrap_or_default(), series })
    }

    #[boxed]
    async fn read_groups_of(
        &self,
        snapshot: &Snapshot,
        scope: &SelectionScope,
        groups: &[(SeriesGroupId, SeriesCandidates)],
    ) -> Result<Vec<SelectedSeries>, TimeSeriesError> {
        let keys = &self.registry.keys;
        let mut request = GatherRequest { within: keys.all(), keys: Vec::new(), scans: Vec::new() };
        for (group, candidates) in groups {
            match candidates {
                SeriesCandidates::All => {
                    request.scans.push(GatherScan::new(keys.members(*group)?, GROUP_SERIES as u32));
                }
                SeriesCandidates::Some(ids) => request.keys.extend(keys.by_ids(ids)?),
            }
            request.scans.extend(scope.journal.first_scan(keys, *group)?);
        }
        snapshot.gather(request).await?;
        let reads = groups.iter().map(|(group, it)| self.read_group(snapshot, scope, *group, it));
        let found = futures_util::future::try_join_all(reads.collect::<Vec<_>>()).await?;
        Ok(found.into_iter().flatten().collect())
    }

    #[boxed]
    async fn read_group(
        &self,
        snapshot: &Snapshot,
        scope: &SelectionScope,
        group: SeriesGroupId,
        candidates: &SeriesCandidates,
    ) -> Result<Vec<SelectedSeries>, TimeSeriesError> {
        let keys = &self.registry.keys;
        let entries: Vec<(Key, Value)> = match candidates {
            SeriesCandidates::All => {
                snapshot.entries(RangeQuery::new(keys.members(group)?)).try_collect().await?
            }
            SeriesCandidates::Some(ids) => {
                let found = snapshot.get_many(&keys.by_ids(ids)?).await?.into_iter().flatten();
                found.map(|entry| (entry.key, entry.value)).collect()
            }
        };
        let mut members = BTreeMap::new();
        for (key, value) in entries {
            let ((series, head), id) = (SeriesHead::decode(&value)?, SeriesId(id_in(&key)?));
            if scope.selector.matches(&series) {
                let head = match head {
                    Some(head) => head,
                    None => self.computed_head(snapshot, id).await?,
                };
                members.insert(id, SelectedSeries { series, id, head, pending: Vec::new() });
            }
        }
        scope.journal.read(snapshot, keys, group, &mut members).await?;
        let is_alive = |selected: &SelectedSeries| {
            matches!(scope.journal, JournalRead::None)
                || !selected.pending.is_empty()
                || selected.head.last().is_some_and(|last| last.at_ns >= scope.since_ns)
        };
        Ok(members.into_values().filter(is_alive).collect())
    }

    pub(crate) fn stored<'a>(
        &'a self,
        source: &'a Snapshot,
        keys: &'a SeriesKeys,
        head: &'a SeriesHead,
    ) -> StoredSeries<'a, Snapshot> {
        StoredSeries { source, keys, options: &self.options, head }
    }
}
