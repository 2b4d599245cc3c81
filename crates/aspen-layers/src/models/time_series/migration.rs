//! The migration of a collection of 0.1, which has no header, groups or heads.
//!
//! Its first write migrates it. Blocks and roll-ups stay as they are. Until then, readers compute
//! the heads that they need.

use aspen_core::runtime::{self, boxed};
use aspen_core::{Key, Value};
use aspen_txn::{RangeQuery, Transaction};
use futures_util::TryStreamExt;
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};

use super::blocks::{SeriesSource, StoredSeries, decoded};
use super::head::{Floors, NO_FLOOR, SeriesHead};
use super::header::{CollectionHeader, SeriesGroup, decode_record};
use super::keys::id_in;
use super::layer::encoded;
use super::series::SeriesId;
use super::{Point, TimeSeries, TimeSeriesError};
use crate::models::removal_mark::set_removal_mark;

/// How many series one transaction migrates.
const MIGRATED_AT_ONCE: usize = 32;

/// What 0.1 stores beside a series' points. A series without it is complete.
#[derive(Debug, Default, Serialize, Deserialize)]
struct SeriesState {
    /// Makes a write of 0.1 look the series up again.
    dropped: bool,
    floor_ns: Option<i64>,
    rollup_floors_ns: Vec<Option<i64>>,
}

impl TimeSeries {
    /// Returns the header as it was last seen, after migrating the collection if it has none.
    pub(crate) async fn migrate_once(&self) -> Result<CollectionHeader, TimeSeriesError> {
        let known = decode_record(self.known.lock().header.as_ref())?;
        match known {
            Some(header) => Ok(header),
            None => self.read_header_or_migrate().await,
        }
    }

    #[boxed]
    async fn read_header_or_migrate(&self) -> Result<CollectionHeader, TimeSeriesError> {
        let (database, key) = (&self.registry.database, self.registry.keys.header()?);
        let mut stored = database.run(async |tx| tx.get(&key).await).await?;
        if stored.is_none() {
            self.migrate_series().await?;
            let finish = async |tx: Transaction| {
                self.registry.entry_in(&tx).await?;
                let header = tx.get(&key).await?.unwrap_or(encoded(&CollectionHeader::default())?);
                set_removal_mark(&tx, key.clone(), header.clone())?;
                Ok::<_, TimeSeriesError>(header)
            };
            stored = Some(database.run(finish).await?);
        }
        self.known.lock().header.clone_from(&stored);
        Ok(decode_record(stored.as_ref())?.unwrap_or_default())
    }

    async fn migrate_series(&self) -> Result<(), TimeSeriesError> {
        let (registry, mut after) = (&self.registry, None);
        // From here on, clients of 0.1 can add no series.
        let mark =
            async |tx: Transaction| registry.write_entry(&tx, &registry.entry_in(&tx).await?);
        registry.database.run(mark).await?;
        loop {
            let page = registry.page_of(registry.keys.all_ids(), after.as_ref()).await?;
            let keys: Vec<Key> = page.into_iter().map(|(key, _)| key).collect();
            for keys in keys.chunks(MIGRATED_AT_ONCE) {
                let body = async |tx: Transaction| {
                    let found = tx.get_many(keys).await?;
                    let found = keys.iter().zip(found).filter_map(|(key, it)| Some((key, it?)));
                    let migrations: Vec<_> = found.map(|it| self.migrate_one(&tx, it)).collect();
                    try_join_all(migrations).await
                };
                registry.database.run(body).await?;
            }
            let Some(last) = keys.into_iter().next_back() else { return Ok(()) };
            after = Some(last);
        }
    }

    #[boxed]
    async fn migrate_one(
        &self,
        tx: &Transaction,
        (key, value): (&Key, Value),
    ) -> Result<(), TimeSeriesError> {
        let (series, None) = SeriesHead::decode(&value)? else { return Ok(()) };
        let (id, keys) = (SeriesId(id_in(key)?), &self.registry.keys);
        let head = self.computed_head(tx, id).await?;
        self.registry.add(tx, id, &series, &head)?;
        // Its id is random, so it has a group to itself.
        let (token, floor_ns) = (runtime::random_u64() | 1, head.floors.points());
        let until_ns = head.last().map_or(NO_FLOOR, |last| last.at_ns + 1);
        let group = SeriesGroup { token, until_ns, floor_ns };
        tx.set(keys.group(series.metric(), id.group())?, encoded(&group)?)?;
        let state = SeriesState { dropped: true, ..SeriesState::default() };
        Ok(set_removal_mark(tx, keys.series(id).state()?, encoded(&state)?)?)
    }

    /// Computes the head of a series of 0.1 from its state, blocks and roll-ups.
    #[boxed]
    pub(crate) async fn computed_head(
        &self,
        source: &impl SeriesSource,
        id: SeriesId,
    ) -> Result<SeriesHead, TimeSeriesError> {
        let keys = &self.registry.keys.series(id);
        let first = async |query: RangeQuery| {
            let found = source.entries(query.limit(1)).try_next().await?;
            Ok::<_, TimeSeriesError>(found.map(|(_, value)| value))
        };
        let blocks = RangeQuery::new(keys.blocks(i64::MIN, i64::MAX)?);
        let (state, earliest, latest) = futures_util::try_join!(
            first(RangeQuery::new(aspen_core::KeyRange::single(&keys.state()?))),
            first(blocks.clone()),
            first(blocks.reverse()),
        )?;
        let state: SeriesState = decode_record(state.as_ref())?.unwrap_or_default();
        let mut head = SeriesHead::default();
        for block in earliest.iter().chain(&latest) {
            head.add(&decoded(block)?);
        }
        if state.floor_ns.is_some() {
            let stored = StoredSeries { source, keys, options: &self.options, head: &head };
            let (earliest, latest) = futures_util::try_join!(
                stored.window_ends_near(i64::MIN),
                stored.window_ends_near(i64::MAX)
            )?;
            earliest.into_iter().chain(latest).for_each(|point| head.add(&[point]));
            let floors = std::iter::once(state.floor_ns).chain(state.rollup_floors_ns);
            head.floors = Floors(floors.map(|floor| floor.unwrap_or(NO_FLOOR)).collect());
            head.floors.0.resize(1 + self.options.rollups.len(), NO_FLOOR);
            if head.last().is_some() && head.floors.lowest() > NO_FLOOR {
                // Its first point may be gone without a trace.
                head.add(&[Point::new(NO_FLOOR, 0.0)]);
            }
        }
        Ok(head)
    }
}
