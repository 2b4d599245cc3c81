//! Chooses the shortest list that has all series of a selector: that of a tag, or the metric's
//! groups that have not ended.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::runtime::boxed;
use aspen_core::{GATHER_SCANS_MAX, GatherRequest, GatherScan, InvalidRequest, KeyRange};
use aspen_txn::{RangeQuery, Snapshot};
use futures_util::TryStreamExt;
use futures_util::future::try_join_all;

use super::SelectionScope;
use crate::time_series::header::{SeriesGroup, decode_record};
use crate::time_series::keys::{group_in, id_in};
use crate::time_series::registry::{SELECTED_SERIES_MAX, id_of};
use crate::time_series::series::{GROUP_SERIES, SeriesGroupId, SeriesId};
use crate::time_series::{Matcher, Selector, TimeSeries, TimeSeriesError};

/// How many entries of each tag are read at first. The number grows until one list ends.
const FIRST_TAGGED: usize = 128;
const TAGGED_GROWTH: usize = 8;

const LIST_PAGE: u32 = 10_000;

/// The members of a group that may match.
pub(super) enum SeriesCandidates {
    All,
    Some(Vec<SeriesId>),
}

type GroupCandidates = BTreeMap<SeriesGroupId, SeriesCandidates>;

impl TimeSeries {
    /// Returns what [`TimeSeries::candidates`] reads first.
    pub(super) fn first_request(
        &self,
        selector: &Selector,
    ) -> Result<GatherRequest, TimeSeriesError> {
        let keys = &self.registry.keys;
        let mut request =
            GatherRequest { within: keys.all(), keys: vec![keys.header()?], scans: Vec::new() };
        let lists = self.tag_lists(selector)?;
        if let Some(series) = &selector.only {
            request.keys.push(self.registry.name_key(series)?);
        } else if lists.is_empty() {
            request.scans.push(GatherScan::new(keys.groups_of(&selector.metric)?, LIST_PAGE));
        } else {
            let ranges = lists.into_iter().flatten().take(GATHER_SCANS_MAX);
            request.scans.extend(ranges.map(|range| GatherScan::new(range, FIRST_TAGGED as u32)));
        }
        Ok(request)
    }

    #[boxed]
    pub(super) async fn candidates(
        &self,
        snapshot: &Snapshot,
        scope: &SelectionScope,
        has_groups: bool,
    ) -> Result<GroupCandidates, TimeSeriesError> {
        let (selector, since_ns) = (&scope.selector, scope.since_ns);
        if let Some(series) = &selector.only {
            let found = snapshot.get(&self.registry.name_key(series)?).await?;
            return Ok(by_group(found.map(|entry| id_of(&entry.value)).transpose()?));
        }
        let (lists, mut limit) = (self.tag_lists(selector)?, FIRST_TAGGED);
        let mut living: Option<GroupCandidates> = None;
        while !lists.is_empty() && limit <= SELECTED_SERIES_MAX * TAGGED_GROWTH {
            let reads: Vec<_> = lists.iter().map(|list| tagged(snapshot, list, limit)).collect();
            let whole = try_join_all(reads).await?.into_iter().flatten();
            if let Some(ids) = whole.reduce(|one, other| &one & &other) {
                return Ok(by_group(ids));
            }
            if has_groups && living.is_none() {
                living = Some(self.living_groups(snapshot, &selector.metric, since_ns).await?);
            }
            limit *= TAGGED_GROWTH;
            if living.as_ref().is_some_and(|all| all.len() * GROUP_SERIES as usize <= limit) {
                break;
            }
        }
        match living {
            Some(groups) => Ok(groups),
            None if has_groups => self.living_groups(snapshot, &selector.metric, since_ns).await,
            None => {
                let names = RangeQuery::new(self.registry.keys.of_metric(&selector.metric)?);
                let names: Vec<_> = snapshot.stream(names.page(LIST_PAGE)).try_collect().await?;
                let ids = names.iter().map(|name| id_of(&name.value));
                Ok(by_group(ids.collect::<Result<Vec<_>, _>>()?))
            }
        }
    }

    async fn living_groups(
        &self,
        snapshot: &Snapshot,
        metric: &str,
        since_ns: i64,
    ) -> Result<GroupCandidates, TimeSeriesError> {
        let all = RangeQuery::new(self.registry.keys.groups_of(metric)?).page(LIST_PAGE);
        let (mut entries, mut living) = (snapshot.stream(all), GroupCandidates::new());
        while let Some(entry) = entries.try_next().await? {
            let group: Option<SeriesGroup> = decode_record(Some(&entry.value))?;
            if group.is_some_and(|group| group.until_ns >= since_ns) {
                living.insert(group_in(&entry.key)?, SeriesCandidates::All);
            }
        }
        Ok(living)
    }

    /// Returns the ranges of the tag index for each matcher that is not a negation.
    fn tag_lists(&self, selector: &Selector) -> Result<Vec<Vec<KeyRange>>, TimeSeriesError> {
        let lists = selector.matchers.iter().map(|it| self.index_ranges(&selector.metric, it));
        lists.filter_map(Result::transpose).collect()
    }

    fn index_ranges(
        &self,
        metric: &str,
        matcher: &Matcher,
    ) -> Result<Option<Vec<KeyRange>>, TimeSeriesError> {
        let tagged = |tag, value| self.registry.keys.all_tagged(metric, tag, value);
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
        let (metric, registry) = (&selector.metric, &self.registry);
        for matcher in &selector.matchers {
            let Matcher::Not(excluded) = matcher else { continue };
            let (Matcher::In { tag, .. } | Matcher::Exists { tag }) = &**excluded else { continue };
            let snapshot = registry.database.snapshot_of(&registry.keys.all()).await?;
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
}

/// Returns the ids in some ranges of the tag index, or `None` if one has `limit` or more.
#[boxed]
async fn tagged(
    snapshot: &Snapshot,
    ranges: &[KeyRange],
    limit: usize,
) -> Result<Option<BTreeSet<SeriesId>>, TimeSeriesError> {
    let mut ids = BTreeSet::new();
    for range in ranges {
        let query = RangeQuery::new(range.clone()).limit(limit as u64).page(LIST_PAGE);
        let entries: Vec<_> = snapshot.stream(query).try_collect().await?;
        if entries.len() == limit {
            return Ok(None);
        }
        for entry in entries {
            ids.insert(SeriesId(id_in(&entry.key)?));
        }
    }
    Ok(Some(ids))
}

fn by_group(ids: impl IntoIterator<Item = SeriesId>) -> GroupCandidates {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    ids.into_iter().for_each(|id| groups.entry(id.group()).or_default().push(id));
    groups.into_iter().map(|(group, ids)| (group, SeriesCandidates::Some(ids))).collect()
}
