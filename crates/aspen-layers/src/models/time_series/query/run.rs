//! The execution of queries.

use std::collections::BTreeMap;

use aspen_core::InvalidRequest;
use aspen_core::runtime::boxed;
use aspen_txn::Snapshot;
use futures_util::stream::{self, StreamExt, TryStreamExt};

use super::plan::UsableRollup;
use super::series::{SeriesReader, cut_before};
use super::{Group, Grouping, Query, Window, fill, too_many_windows};
use crate::time_series::aggregate::{GroupWindow, SeriesWindow};
use crate::time_series::blocks::overlap;
use crate::time_series::head::{Floors, NO_FLOOR};
use crate::time_series::header::GRACE_NS;
use crate::time_series::point::ceiling;
use crate::time_series::selection::{JournalRead, SelectedSeries, SelectionScope};
use crate::time_series::{Point, Series, TimeSeries, TimeSeriesError};

/// How many series are read at once.
const SERIES_IN_FLIGHT: usize = 32;

type GroupWindows = BTreeMap<i64, GroupWindow>;

type Tags = Vec<(String, String)>;

impl TimeSeries {
    /// Runs a query. Returns one group per combination of values of the grouping tags, in sorted
    /// order. Only series that have points in the time range count.
    ///
    /// A range that starts at minus [`crate::time_series::TIMESTAMP_NS_MAX`] covers all that the
    /// retention has left, so its first window can start late.
    ///
    /// All series are read from one snapshot, which includes all earlier batches. The query must
    /// finish while that history is retained.
    ///
    /// # Errors
    /// If the retention has removed points that the answer depends on, or the result exceeds
    /// [`super::QUERY_WINDOWS_MAX`] or [`crate::time_series::SELECTED_SERIES_MAX`]; otherwise
    /// transaction errors.
    #[boxed]
    pub async fn query(&self, query: &Query) -> Result<Vec<Group>, TimeSeriesError> {
        query.validate()?;
        let (selector, since_ns) = (&query.selector, query.from_ns);
        let journal = JournalRead::From(if query.needs_counter() { NO_FLOOR } else { since_ns });
        let mut selection =
            self.select_to_read(&SelectionScope::new(selector, since_ns, journal)).await?;
        let floors = selection.header.floors(self.layer.now_ns() - GRACE_NS, 1);
        let (rollups, series) =
            (self.usable_rollups(query, &selection.series), &mut selection.series);
        let (snapshot, vanished_ns) = (&selection.snapshot, selection.header.vanished_ns);
        let replays: Vec<_> = series.iter().map(|it| self.pending_of(snapshot, it)).collect();
        let pending: Vec<_> =
            stream::iter(replays).buffered(SERIES_IN_FLIGHT).try_collect().await?;
        let mut query = query.clone();
        loop {
            let cuts = series.iter().zip(&pending);
            let cuts = cuts.filter_map(|(it, pending)| {
                let cut_ns = cut_before(&query, &it.head, pending, &rollups, &floors)?;
                Some((cut_ns, self.retains_before(cut_ns, &floors.highest_of(&it.head.floors))))
            });
            let vanished = vanished_ns.filter(|last| *last >= query.from_ns);
            let cuts = cuts.chain(vanished.map(|last| (last + 1, false)));
            let merge =
                |one: (i64, bool), other: (i64, bool)| (one.0.max(other.0), one.1 | other.1);
            let Some((cut_ns, omits_retained)) = cuts.reduce(merge) else { break };
            if since_ns != NO_FLOOR || omits_retained || cut_ns >= query.to_ns {
                return Err(cut_off(cut_ns, &floors).into());
            }
            query.from_ns = cut_ns;
        }
        let (query, rollups) = (&query, &rollups);
        let reads = std::mem::take(series).into_iter().zip(pending);
        let read = stream::iter(reads).map(async |(selected, pending)| {
            let keys = self.registry.keys.series(selected.id);
            let stored = self.stored(snapshot, &keys, &selected.head);
            let has_open_start = since_ns == NO_FLOOR;
            let reader = SeriesReader { query, stored, pending, rollups, has_open_start };
            let windows = Box::pin(reader.read()).await?;
            Ok::<_, TimeSeriesError>((selected.series, windows))
        });
        let (mut read, mut groups) = (read.buffered(SERIES_IN_FLIGHT), GroupBuilder::default());
        while let Some((series, windows)) = read.try_next().await? {
            groups.add(query, &series, windows)?;
        }
        Ok(groups.finish(query)?)
    }

    /// Returns whether a roll-up has whole windows before a time.
    fn retains_before(&self, at_ns: i64, floors: &Floors) -> bool {
        let mut levels = (1..).zip(&self.options.rollups);
        levels.any(|(level, it)| ceiling(floors.at(level), it.width_ns) + it.width_ns <= at_ns)
    }

    fn usable_rollups(&self, query: &Query, series: &[SelectedSeries]) -> Vec<UsableRollup> {
        let spans = series.iter().map(|it| it.head.span()).filter(|span| !span.is_empty());
        let pending = series.iter().flat_map(|it| &it.pending).map(|it| it.point.at_ns);
        let spans = spans.chain(pending.map(|at_ns| at_ns..at_ns + 1));
        let span = spans.reduce(|a, b| a.start.min(b.start)..a.end.max(b.end)).unwrap_or(0..0);
        let times = overlap(&span, &query.times());
        let is_usable = |rollup: &UsableRollup| {
            query.rollups
                && (self.options.percentiles || !query.needs_sketch())
                && query.windows.fit(rollup.width, &times)
        };
        let levels = (1..).zip(&self.options.rollups);
        levels
            .map(|(level, it)| UsableRollup { level, width: it.width_ns })
            .filter(is_usable)
            .collect()
    }

    #[boxed]
    async fn pending_of(
        &self,
        snapshot: &Snapshot,
        selected: &SelectedSeries,
    ) -> Result<Vec<Point>, TimeSeriesError> {
        let keys = self.registry.keys.series(selected.id);
        self.stored(snapshot, &keys, &selected.head).replay(&selected.pending).await
    }
}

pub(super) fn cut_off(cut_ns: i64, floors: &Floors) -> InvalidRequest {
    let before_ns = cut_ns.max(floors.points());
    let time = jiff::Timestamp::from_nanosecond(before_ns.into()).unwrap_or_default();
    let otherwise = match floors.lowest() < floors.points() {
        true => ", or ask for whole windows of a roll-up that is kept longer, such as hours in UTC",
        false => "",
    };
    InvalidRequest::new(format!(
        "the result would be incomplete, because the retention has removed points before \
         {time:.0}; start the query after that{otherwise}"
    ))
}

/// The groups of a query while its series are added, by the values of their tags.
#[derive(Default)]
struct GroupBuilder {
    groups: BTreeMap<Tags, (usize, GroupWindows)>,
    windows: usize,
}

impl GroupBuilder {
    fn add(
        &mut self,
        query: &Query,
        series: &Series,
        windows: BTreeMap<i64, SeriesWindow>,
    ) -> Result<(), InvalidRequest> {
        if windows.is_empty() {
            return Ok(());
        }
        let (count, group) = self.groups.entry(tags_of(&query.grouping, series)).or_default();
        *count += 1;
        let before = group.len();
        windows.into_iter().for_each(|(start, window)| group.entry(start).or_default().add(window));
        self.windows += group.len() - before;
        too_many_windows(self.windows)
    }

    fn finish(mut self, query: &Query) -> Result<Vec<Group>, InvalidRequest> {
        if query.grouping == Grouping::All {
            self.groups.entry(Vec::new()).or_default();
        }
        let window = |(start_ns, window): (i64, GroupWindow)| Window {
            // A query of all time has no start worth showing.
            start_ns: window.first_ns().filter(|_| start_ns == NO_FLOOR).unwrap_or(start_ns),
            values: query.aggregates.iter().map(|aggregate| window.value(*aggregate)).collect(),
        };
        let (mut groups, mut count) = (Vec::new(), 0);
        for (tags, (series, windows)) in self.groups {
            let windows = fill::filled(query, windows.into_iter().map(window).collect())?;
            count += windows.len();
            too_many_windows(count)?;
            groups.push(Group { tags, series, windows });
        }
        Ok(groups)
    }
}

/// The tags by which a series belongs to its group.
fn tags_of(grouping: &Grouping, series: &Series) -> Tags {
    let value = |tag: &String| (tag.clone(), series.tag(tag).unwrap_or_default().to_owned());
    match grouping {
        Grouping::All => Vec::new(),
        Grouping::Tags(tags) => tags.iter().map(value).collect(),
        Grouping::Series => series.tags().keys().map(value).collect(),
    }
}
