//! Pages of points, which all show the same state.

use std::collections::BTreeMap;
use std::ops::Range;

use aspen_core::runtime::boxed;
use aspen_core::{InvalidRequest, Position};
use aspen_txn::Snapshot;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::point::validate_time;
use super::read::within_limit;
use super::selection::{JournalRead, SelectedSeries, SelectionScope};
use super::{Point, Selector, Series, TimeSeries, TimeSeriesError};

/// How many series share a read of their journals.
const SERIES_READ_AHEAD: usize = 32;

/// The result of [`TimeSeries::points_page`].
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct PointPage {
    /// The series in order, each with at least one point. The last may continue on the next page.
    pub series: Vec<(Series, Vec<Point>)>,
    /// The start of the next page, if there is one.
    pub cursor: Option<PointCursor>,
}

/// The start of a page. It expires when the history is compacted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PointCursor {
    position: Bytes,
    series: Series,
    /// Tells a collection from a later one with the same name.
    collection: Bytes,
    at_ns: i64,
}

impl TimeSeries {
    /// Returns up to `limit` points of the matching series. For the next page, pass the same
    /// selector and times with the cursor. All pages show one consistent state of all series.
    ///
    /// # Errors
    /// If `limit` is not between 1 and [`READ_POINTS_MAX`](super::READ_POINTS_MAX), or the cursor
    /// has expired.
    #[boxed]
    pub async fn points_page(
        &self,
        selector: &Selector,
        times: Range<i64>,
        limit: usize,
        cursor: Option<&PointCursor>,
    ) -> Result<PointPage, TimeSeriesError> {
        validate_time(times.start)?;
        validate_time(times.end)?;
        within_limit(limit)?;
        if limit == 0 {
            return Err(InvalidRequest::new("the limit must be at least 1").into());
        }
        let scope = &SelectionScope::new(selector, times.start, JournalRead::None);
        let mut selection = self.select_in(self.page_snapshot(cursor).await?, scope).await?;
        let rest = std::mem::take(&mut selection.series).into_iter();
        let mut rest = rest.skip_while(|it| cursor.is_some_and(|cursor| it.series < cursor.series));
        let (mut page, mut room) = (PointPage::default(), limit);
        loop {
            let some = rest.by_ref().take(SERIES_READ_AHEAD).collect();
            let some = self.with_pending(&selection.snapshot, some, times.start).await?;
            if some.is_empty() {
                return Ok(page);
            }
            for selected in some {
                let resumed = cursor.filter(|cursor| cursor.series == selected.series);
                let times = resumed.map_or(times.start, |cursor| cursor.at_ns)..times.end;
                let mut points = self.points_of(&selection, &selected, times, room + 1).await?;
                if let Some(&Point { at_ns, .. }) = points.get(room) {
                    let position = selection.snapshot.position().encode()?;
                    let (series, collection) =
                        (selected.series.clone(), self.registry.keys.whole_collection().start);
                    page.cursor = Some(PointCursor { position, series, collection, at_ns });
                }
                points.truncate(room);
                room -= points.len();
                page.series.extend((!points.is_empty()).then_some((selected.series, points)));
                if page.cursor.is_some() {
                    return Ok(page);
                }
            }
        }
    }

    async fn page_snapshot(
        &self,
        cursor: Option<&PointCursor>,
    ) -> Result<Snapshot, TimeSeriesError> {
        let (database, keys) = (&self.registry.database, self.registry.keys.whole_collection());
        match cursor {
            None => Ok(database.snapshot_of(&keys).await?),
            Some(cursor) if cursor.collection != keys.start => {
                Err(InvalidRequest::new("the cursor belongs to another collection").into())
            }
            Some(PointCursor { position, at_ns, .. }) => {
                validate_time(*at_ns)?;
                Ok(database.resume_snapshot(Position::decode(position)?, keys))
            }
        }
    }

    /// Reads the pending points of series, and returns them in their order.
    async fn with_pending(
        &self,
        snapshot: &Snapshot,
        series: Vec<SelectedSeries>,
        from_ns: i64,
    ) -> Result<Vec<SelectedSeries>, TimeSeriesError> {
        let mut groups = BTreeMap::<_, BTreeMap<_, _>>::new();
        series
            .into_iter()
            .for_each(|it| _ = groups.entry(it.id.group()).or_default().insert(it.id, it));
        let mut all = Vec::new();
        for (group, mut members) in groups {
            JournalRead::From(from_ns)
                .read(snapshot, &self.registry.keys, group, &mut members)
                .await?;
            all.extend(members.into_values());
        }
        all.sort_by(|one, other| one.series.cmp(&other.series));
        Ok(all)
    }
}
