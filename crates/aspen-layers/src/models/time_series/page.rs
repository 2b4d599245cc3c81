//! Pages of points, which all show the same state.

use std::ops::Range;

use aspen_core::runtime::boxed;
use aspen_core::{InvalidRequest, KeyValue, Position};
use aspen_txn::{RangeQuery, Snapshot};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt};
use serde::{Deserialize, Serialize};

use super::blocks::{block_queries, decoded};
use super::point::validate_time;
use super::read::within_limit;
use super::registry::{LOOKED_UP_AT_ONCE, id_of, series_of};
use super::rollup::corrupt;
use super::series::SeriesId;
use super::state::SeriesState;
use super::{Point, Selector, Series, TimeSeries, TimeSeriesError};

/// Few, because a page usually ends within its first blocks.
const BLOCKS_READ_AHEAD: u32 = 16;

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
        let (snapshot, names) = self.start_page(selector, cursor).await?;
        let (mut page, mut room, mut next) = (PointPage::default(), limit, Some(names));
        while let Some(names) = next {
            let names = snapshot.get_range(names).await?;
            for (id, series) in self.matching(&snapshot, &names.entries, selector).await? {
                let resumed = cursor.filter(|cursor| cursor.series == series);
                let times = resumed.map_or(times.start, |cursor| cursor.at_ns)..times.end;
                let mut points = self.points_at(&snapshot, id, times, room + 1).await?;
                if let Some(&Point { at_ns, .. }) = points.get(room) {
                    let position = snapshot.position().encode()?;
                    let (series, collection) =
                        (series.clone(), self.registry.keys.whole_collection().start);
                    page.cursor = Some(PointCursor { position, series, collection, at_ns });
                }
                points.truncate(room);
                room -= points.len();
                if !points.is_empty() {
                    page.series.push((series, points));
                }
                if page.cursor.is_some() {
                    return Ok(page);
                }
            }
            next = names.next;
        }
        if page.series.is_empty() && cursor.is_none() {
            // The collection may be gone.
            self.registry.entry().await?;
        }
        Ok(page)
    }

    /// Returns a page's snapshot, and the query for the names of the remaining series.
    #[boxed]
    async fn start_page(
        &self,
        selector: &Selector,
        cursor: Option<&PointCursor>,
    ) -> Result<(Snapshot, RangeQuery), TimeSeriesError> {
        let (database, keys) = (&self.registry.database, &self.registry.keys);
        let mut names = keys.of_metric(&selector.metric)?;
        let snapshot = match cursor {
            None => database.snapshot_of(&keys.whole_collection()).await?,
            Some(cursor) if cursor.collection != keys.whole_collection().start => {
                return Err(InvalidRequest::new("the cursor belongs to another collection").into());
            }
            Some(PointCursor { position, series, at_ns, .. }) => {
                validate_time(*at_ns)?;
                names.start = self.registry.name_key(series)?.into_bytes();
                database.resume_snapshot(Position::decode(position)?, keys.whole_collection())
            }
        };
        Ok((snapshot, RangeQuery::new(names).page(LOOKED_UP_AT_ONCE as u32)))
    }

    #[boxed]
    async fn matching(
        &self,
        snapshot: &Snapshot,
        names: &[KeyValue],
        selector: &Selector,
    ) -> Result<Vec<(SeriesId, Series)>, TimeSeriesError> {
        let ids = names.iter().map(|name| id_of(&name.value)).collect::<Result<Vec<_>, _>>()?;
        let keys: Result<Vec<_>, _> = ids.iter().map(|id| self.registry.keys.by_id(*id)).collect();
        let mut matching = Vec::new();
        for (id, entry) in ids.into_iter().zip(snapshot.get_many(&keys?).await?) {
            let entry = entry.ok_or_else(|| corrupt("the registry", "unknown series id"))?;
            matching.push((id, series_of(&entry.value)?));
        }
        matching.retain(|(_, series)| selector.matches(series));
        Ok(matching)
    }

    /// Reads whole blocks until there are `wanted` points.
    #[boxed]
    async fn points_at(
        &self,
        snapshot: &Snapshot,
        id: SeriesId,
        times: Range<i64>,
        wanted: usize,
    ) -> Result<Vec<Point>, TimeSeriesError> {
        let (keys, mut found) = (self.registry.series_keys(id), Vec::new());
        let state = snapshot.get(&keys.state()?).await?.map(|entry| entry.value);
        let state = SeriesState::of(state.as_ref())?;
        let times = times.start.max(state.floor())..times.end;
        if state.dropped || times.is_empty() {
            return Ok(found);
        }
        let [first, rest] = block_queries(&keys, self.options.bucket_ns, &times)?;
        let mut blocks =
            snapshot.stream(first).chain(snapshot.stream(rest.page(BLOCKS_READ_AHEAD)));
        while found.len() < wanted
            && let Some(block) = blocks.try_next().await?
        {
            let points = decoded(&block.value)?.into_iter();
            found.extend(points.filter(|point| times.contains(&point.at_ns)));
        }
        Ok(found)
    }
}
