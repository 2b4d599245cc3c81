//! The execution of queries.

use std::collections::BTreeMap;

use aspen_core::runtime::boxed;
use aspen_core::{InvalidRequest, KeyValue};
use aspen_txn::{RangeQuery, Snapshot};
use futures_util::stream::{self, StreamExt, TryStreamExt};

use super::calendar::window_start;
use super::plan::{TimeSegment, plan};
use super::{Group, Grouping, QUERY_WINDOWS_MAX, Query, Window};
use crate::time_series::aggregate::{GroupWindow, SeriesWindow};
use crate::time_series::blocks::for_each_block;
use crate::time_series::keys::{ChunkKind, SeriesKeys, time_in};
use crate::time_series::point::floor;
use crate::time_series::rollup::{RollupValue, chunk_of, corrupt, decode_chunk};
use crate::time_series::selection::Selection;
use crate::time_series::series::SeriesId;
use crate::time_series::sketch::Sketch;
use crate::time_series::summary::{self, Summary};
use crate::time_series::{Series, TimeSeries, TimeSeriesError};

/// How many series are read at once.
const SERIES_IN_FLIGHT: usize = 16;

type SeriesWindows = BTreeMap<i64, SeriesWindow>;

type GroupWindows = BTreeMap<i64, GroupWindow>;

type Tags = Vec<(String, String)>;

impl TimeSeries {
    /// Runs a query. Returns one group per combination of values of the grouping tags, in sorted
    /// order, or no groups if no series match.
    ///
    /// All series are read from one snapshot, which includes all earlier batches. The query must
    /// finish while that history is retained. A plain `ShardedStore` has no cross-shard snapshots,
    /// so there each series is read at its own revision.
    ///
    /// # Errors
    /// If the result exceeds [`QUERY_WINDOWS_MAX`] or [`crate::time_series::SELECTED_SERIES_MAX`];
    /// otherwise transaction errors.
    pub async fn query(&self, query: &Query) -> Result<Vec<Group>, TimeSeriesError> {
        query.validate()?;
        let Selection { series, snapshot } = self.registry.select_to_read(&query.selector).await?;
        let snapshot = snapshot.as_ref();
        let read = stream::iter(series)
            .map(async |(series, id)| Ok((series, self.windows_of(snapshot, id, query).await?)))
            .buffered(SERIES_IN_FLIGHT);
        let groups = read
            .try_fold(GroupBuilder::default(), async |mut groups, (series, windows)| {
                groups.add(query, &series, windows)?;
                Ok::<_, TimeSeriesError>(groups)
            })
            .await?;
        Ok(groups.finish(query))
    }

    #[boxed]
    async fn windows_of(
        &self,
        snapshot: Option<&Snapshot>,
        id: SeriesId,
        query: &Query,
    ) -> Result<SeriesWindows, TimeSeriesError> {
        let keys = self.registry.series_keys(id);
        let (snapshot, state) = self.registry.begin_read(snapshot, &keys).await?;
        let mut reader = SeriesReader { snapshot, keys: &keys, query, windows: BTreeMap::new() };
        let segments = plan(query, &self.options, &state).into_iter();
        // The points of a dropped series that are not deleted yet do not count.
        for segment in segments.filter(|_| !state.dropped) {
            reader.read(segment, self.options.bucket_ns).await?;
        }
        Ok(reader.windows)
    }
}

/// Reads one series into the windows of a query.
struct SeriesReader<'a> {
    snapshot: Snapshot,
    keys: &'a SeriesKeys,
    query: &'a Query,
    windows: SeriesWindows,
}

impl SeriesReader<'_> {
    async fn read(&mut self, segment: TimeSegment, bucket: i64) -> Result<(), TimeSeriesError> {
        let TimeSegment { from, to, rollup } = segment;
        let Some(width) = rollup else { return self.read_points(from, to, bucket).await };
        let (snapshot, keys) = (self.snapshot.clone(), self.keys);
        for_each_window(
            &snapshot,
            keys,
            ChunkKind::Summaries,
            width,
            from..to,
            |at, part: Summary| {
                summary::append(&mut self.window(at)?.summary, &part);
                Ok(())
            },
        )
        .await?;
        if !self.query.needs_sketch() {
            return Ok(());
        }
        for_each_window(
            &snapshot,
            keys,
            ChunkKind::Sketches,
            width,
            from..to,
            |at, part: Sketch| {
                self.window(at)?.sketch.get_or_insert_default().merge(&part);
                Ok(())
            },
        )
        .await
    }

    async fn read_points(
        &mut self,
        from: i64,
        to: i64,
        bucket: i64,
    ) -> Result<(), TimeSeriesError> {
        let (snapshot, keys, sketches) =
            (self.snapshot.clone(), self.keys, self.query.needs_sketch());
        for_each_block(&snapshot, keys, bucket, from..to, |points| {
            for point in points {
                let window = self.window(point.at_ns)?;
                summary::push(&mut window.summary, point);
                if sketches {
                    window.sketch.get_or_insert_default().push(point.value);
                }
            }
            Ok(true)
        })
        .await
    }

    /// The window that a time lies in.
    fn window(&mut self, at_ns: i64) -> Result<&mut SeriesWindow, TimeSeriesError> {
        let start = self.query.window_ns.map_or(self.query.from_ns, |width| floor(at_ns, width));
        let start = self
            .query
            .window_months
            .map_or(start, |months| window_start(start, months).unwrap_or(i64::MIN));
        let len = self.windows.len() + 1;
        match self.windows.entry(start.max(self.query.from_ns)) {
            std::collections::btree_map::Entry::Vacant(_) if len > QUERY_WINDOWS_MAX => {
                Err(too_many_windows(len).into())
            }
            entry => Ok(entry.or_default()),
        }
    }
}

fn too_many_windows(len: usize) -> InvalidRequest {
    InvalidRequest::limit("QUERY_WINDOWS_MAX", QUERY_WINDOWS_MAX, len)
}

/// Calls `take` for the windows of a roll-up in order.
async fn for_each_window<T: RollupValue>(
    snapshot: &Snapshot,
    keys: &SeriesKeys,
    kind: ChunkKind,
    width: i64,
    times: std::ops::Range<i64>,
    mut take: impl FnMut(i64, T) -> Result<(), TimeSeriesError>,
) -> Result<(), TimeSeriesError> {
    let range = keys.chunks(kind, width, chunk_of::<T>(times.start, width), times.end)?;
    let mut next = Some(RangeQuery::new(range));
    while let Some(query) = next {
        let page = snapshot.get_range(query).await?;
        for KeyValue { key, value, .. } in &page.entries {
            let chunk = time_in(key).ok_or_else(|| corrupt("a roll-up", "truncated key"))?;
            let mut windows = BTreeMap::new();
            decode_chunk(value.as_bytes(), chunk, width, &mut windows)?;
            let wanted = windows.into_iter().filter(|(at, _)| times.contains(at));
            wanted.into_iter().try_for_each(|(at, window)| take(at, window))?;
        }
        next = page.next;
    }
    Ok(())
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
        windows: SeriesWindows,
    ) -> Result<(), InvalidRequest> {
        let (count, group) = self.groups.entry(tags_of(&query.grouping, series)).or_default();
        *count += 1;
        let before = group.len();
        for (start, window) in windows {
            let Some(window) = GroupWindow::of(window) else { continue };
            match group.get_mut(&start) {
                Some(held) => held.merge(window),
                None => drop(group.insert(start, window)),
            }
        }
        self.windows += group.len() - before;
        match self.windows > QUERY_WINDOWS_MAX {
            true => Err(too_many_windows(self.windows)),
            false => Ok(()),
        }
    }

    fn finish(self, query: &Query) -> Vec<Group> {
        let values = |window: &GroupWindow| {
            query.aggregates.iter().map(|aggregate| window.value(*aggregate)).collect()
        };
        let groups = self.groups.into_iter().map(|(tags, (series, windows))| {
            let windows = windows.into_iter();
            let windows = windows
                .map(|(start_ns, window)| Window { start_ns, values: values(&window) })
                .collect();
            Group { tags, series, windows }
        });
        groups.collect()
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
