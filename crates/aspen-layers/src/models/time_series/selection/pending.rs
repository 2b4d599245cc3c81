//! Reads the part of a group's journal that a question needs.

use std::collections::BTreeMap;

use aspen_core::{GatherScan, SCAN_RESULTS_DEFAULT, ScanOrder};
use aspen_txn::{RangeQuery, Snapshot};

use super::SelectedSeries;
use crate::time_series::TimeSeriesError;
use crate::time_series::journal::{APPEND_SEARCH_NS, JournalRecord, by_series};
use crate::time_series::keys::RegistryKeys;
use crate::time_series::series::{SeriesGroupId, SeriesId};

/// The records that usually hold the latest point of every member, and show that they do.
const LATEST_RECORDS: u32 = 3;

#[derive(Clone, Copy)]
pub(crate) enum JournalRead {
    None,
    /// Enough for all points from this time on.
    From(i64),
    /// Enough for the latest point of each series.
    Latest,
}

impl JournalRead {
    pub(super) fn first_scan(
        self,
        keys: &RegistryKeys,
        group: SeriesGroupId,
    ) -> Result<Option<GatherScan>, TimeSeriesError> {
        let (from, limit) = match self {
            Self::None => return Ok(None),
            // An earlier point that was appended may have moved here.
            Self::From(at_ns) => (at_ns.saturating_sub(APPEND_SEARCH_NS), SCAN_RESULTS_DEFAULT),
            Self::Latest => (i64::MIN, LATEST_RECORDS),
        };
        let scan = GatherScan::new(keys.journal(group, from)?, limit);
        Ok(Some(GatherScan { order: ScanOrder::Reverse, ..scan }))
    }

    /// Sets the pending points of some members of a group.
    pub(crate) async fn read(
        self,
        snapshot: &Snapshot,
        keys: &RegistryKeys,
        group: SeriesGroupId,
        members: &mut BTreeMap<SeriesId, SelectedSeries>,
    ) -> Result<(), TimeSeriesError> {
        let scan = self.first_scan(keys, group)?.filter(|_| !members.is_empty());
        let mut next = scan.map(|scan| RangeQuery::new(scan.range).reverse().page(scan.limit));
        let mut records = Vec::new();
        while let Some(query) = next {
            let page = snapshot.get_range(query).await?;
            for entry in page.entries {
                records.push(JournalRecord::decode(group, (entry.key, entry.value))?);
            }
            let is_enough = matches!(self, Self::Latest) && has_latest(&records, members);
            next = page.next.filter(|_| !is_enough).map(|rest| rest.page(SCAN_RESULTS_DEFAULT));
        }
        for (id, pending) in by_series(records, |id| members.contains_key(&id)) {
            members.entry(id).and_modify(|member| member.pending = pending);
        }
        Ok(())
    }
}

/// Returns whether every member has a point that is later than any in the unread records.
fn has_latest(records: &[JournalRecord], members: &BTreeMap<SeriesId, SelectedSeries>) -> bool {
    let Some(oldest) = records.last() else { return false };
    let is_later = |at_ns: i64| at_ns > oldest.last_ns + APPEND_SEARCH_NS;
    let points = records.iter().flat_map(|record| &record.points);
    members.values().all(|member| {
        member.head.last().is_some_and(|last| is_later(last.at_ns))
            || points.clone().any(|it| it.series == member.id && is_later(it.point.at_ns))
    })
}
