//! The series of a collection: their ids by name and tags, and their names by id.

use aspen_core::runtime::boxed;
use aspen_core::{InvalidRequest, Key, KeyRange, Value, codec, runtime};
use aspen_txn::{Database, RangeQuery, Transaction};

use super::keys::{CatalogKeys, RegistryKeys, SeriesKeys, id_in};
use super::layer::{CatalogEntry, encoded, missing};
use super::rollup::corrupt;
use super::series::SeriesId;
use super::{Series, TimeSeriesError};
use crate::RemovalProgress;
use crate::models::removal_mark::set_removal_mark;
use crate::tuple::{Element, Tuple};

/// The maximum number of series that one selector may match. Use several selectors for more.
pub const SELECTED_SERIES_MAX: usize = 100_000;

/// How many series one transaction registers or drops, so that with all their tags they stay
/// within what a transaction may hold.
const REGISTERED_AT_ONCE: usize = 64;

const _: () = assert!(
    REGISTERED_AT_ONCE * (super::TAGS_MAX + 3) < aspen_core::TRANSACTION_OPERATIONS_MAX
        && REGISTERED_AT_ONCE * (super::TAGS_MAX + 3) * 1_024 < aspen_core::TRANSACTION_BYTES_MAX
);

/// How many names one request looks up.
pub(crate) const LOOKED_UP_AT_ONCE: usize = 1_000;

/// The registry of one collection, in one partition.
#[derive(Clone)]
pub(crate) struct SeriesRegistry {
    pub(crate) database: Database,
    pub(crate) keys: RegistryKeys,
    catalog: CatalogKeys,
    name: String,
    id: u64,
    pub(crate) progress: RemovalProgress,
}

impl SeriesRegistry {
    pub(crate) fn new(
        database: Database,
        prefix: &[u8],
        name: &str,
        id: u64,
        progress: RemovalProgress,
    ) -> Self {
        let (keys, catalog) = (RegistryKeys::new(prefix, id), CatalogKeys::new(prefix));
        Self { database, keys, catalog, name: name.to_owned(), id, progress }
    }

    /// Returns the collection's entry in the catalog. Fails if it is gone, or names a later one.
    #[boxed]
    pub(crate) async fn entry(&self) -> Result<CatalogEntry, TimeSeriesError> {
        self.database.run(async |tx| self.entry_in(&tx).await).await
    }

    async fn entry_in(&self, tx: &Transaction) -> Result<CatalogEntry, TimeSeriesError> {
        let key = self.catalog.collection(&self.name)?;
        let entry = tx.get(&key).await?.as_ref().map(CatalogEntry::decode).transpose()?;
        if let Some(entry) = entry.filter(|entry| entry.id == self.id) {
            return Ok(entry);
        }
        // The transaction may be older than the collection.
        tx.require_latest(&key).await?;
        Err(missing(&self.name))
    }

    /// The collection's name.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// The keys of one series.
    pub(crate) fn series_keys(&self, id: SeriesId) -> SeriesKeys {
        self.keys.series(id)
    }

    /// The ids of the series that are registered, read outside any transaction.
    #[boxed]
    pub(crate) async fn look_up(
        &self,
        series: &[Series],
    ) -> Result<Vec<Option<SeriesId>>, TimeSeriesError> {
        let mut ids = Vec::with_capacity(series.len());
        for batch in series.chunks(LOOKED_UP_AT_ONCE) {
            let names = batch.iter().map(|series| self.name_key(series));
            let names = names.collect::<Result<Vec<Key>, _>>()?;
            let body = async |tx: Transaction| tx.get_many(&names).await;
            for found in self.database.run(body).await? {
                ids.push(found.as_ref().map(id_of).transpose()?);
            }
        }
        Ok(ids)
    }

    /// The ids of series, in the same order; new ones are registered.
    #[boxed]
    pub(crate) async fn ids_of(&self, series: &[Series]) -> Result<Vec<SeriesId>, TimeSeriesError> {
        let known = self.look_up(series).await?;
        let unknown = series.iter().zip(&known).filter(|(_, id)| id.is_none());
        let unknown: Vec<Series> = unknown.map(|(series, _)| series.clone()).collect();
        let mut registered = Vec::with_capacity(unknown.len());
        for batch in unknown.chunks(REGISTERED_AT_ONCE) {
            let body = async |tx: Transaction| self.register_batch(&tx, batch).await;
            registered.extend(self.database.run(body).await?);
        }
        let mut registered = registered.into_iter();
        Ok(known.into_iter().filter_map(|id| id.or_else(|| registered.next())).collect())
    }

    async fn register_batch(
        &self,
        tx: &Transaction,
        series: &[Series],
    ) -> Result<Vec<SeriesId>, TimeSeriesError> {
        self.check_open(tx).await?;
        let names = series.iter().map(|series| self.name_key(series));
        let names = names.collect::<Result<Vec<Key>, _>>()?;
        let found = tx.get_many(&names).await?;
        let mut ids = Vec::with_capacity(series.len());
        for ((series, name), found) in series.iter().zip(names).zip(found) {
            let id = match found {
                Some(value) => id_of(&value)?,
                None => self.add(tx, series, name).await?,
            };
            ids.push(id);
        }
        Ok(ids)
    }

    /// Fails if the collection was removed, or its namespace was cleared.
    pub(crate) async fn check_open(&self, tx: &Transaction) -> Result<(), TimeSeriesError> {
        let store = self.database.store();
        if store.shards().is_some() || store.sole_shard(&KeyRange::all()).is_some() {
            return self.entry_in(tx).await.map(drop);
        }
        // A plain `ShardedStore` cannot read the catalog's partition in this transaction.
        self.entry().await?;
        tx.get(&self.keys.removed()?).await?.is_none().ok_or_else(|| missing(&self.name))
    }

    /// Registers a series under a new id.
    pub(crate) async fn add(
        &self,
        tx: &Transaction,
        series: &Series,
        name: Key,
    ) -> Result<SeriesId, TimeSeriesError> {
        let id = loop {
            let id = SeriesId(runtime::random_u64());
            if tx.get(&self.keys.by_id(id)?).await?.is_none() {
                break id;
            }
        };
        tx.set(name, Value::new(id.0.to_be_bytes().to_vec())?)?;
        tx.set(self.keys.by_id(id)?, encoded(series)?)?;
        for (tag, value) in series.tags() {
            let key = self.keys.tagged(series.metric(), tag, value, id)?;
            tx.set(key, Value::default())?;
        }
        Ok(id)
    }

    /// A page of all series in the order of their ids, after one of them.
    #[boxed]
    pub(crate) async fn page_after(
        &self,
        after: Option<SeriesId>,
    ) -> Result<Vec<(SeriesId, Series)>, TimeSeriesError> {
        let mut range = self.keys.all_ids();
        if let Some(after) = after {
            range.start = self.keys.by_id(after)?.successor();
        }
        let query = RangeQuery::new(range).limit(LOOKED_UP_AT_ONCE as u64);
        let body = async |tx: Transaction| {
            Ok::<_, TimeSeriesError>(tx.get_range(query.clone()).await?.entries)
        };
        let entries = self.database.run(body).await?;
        let series = entries.iter().map(|(key, value)| {
            let id = id_in(key).ok_or_else(|| corrupt("the registry", "truncated key"))?;
            Ok((SeriesId(id), series_of(value)?))
        });
        series.collect()
    }

    /// All series, in the order of their ids.
    #[boxed]
    pub(crate) async fn all(&self) -> Result<Vec<(SeriesId, Series)>, TimeSeriesError> {
        let mut all: Vec<(SeriesId, Series)> = Vec::new();
        loop {
            let page = self.page_after(all.last().map(|(id, _)| *id)).await?;
            if page.is_empty() {
                return Ok(all);
            }
            all.extend(page);
            within_selection(all.len())?;
        }
    }

    /// Removes series from the registry, so that queries do not find them. Their ids stay in
    /// [`SeriesRegistry::dropped`] until their points are deleted.
    #[boxed]
    pub(crate) async fn drop_series(
        &self,
        series: &[(SeriesId, Series)],
    ) -> Result<(), TimeSeriesError> {
        for batch in series.chunks(REGISTERED_AT_ONCE) {
            let body = async |tx: Transaction| self.drop_batch(&tx, batch).await;
            self.database.run(body).await?;
        }
        Ok(())
    }

    async fn drop_batch(
        &self,
        tx: &Transaction,
        series: &[(SeriesId, Series)],
    ) -> Result<(), TimeSeriesError> {
        let keys = series.iter().map(|(id, _)| self.keys.by_id(*id));
        let found = tx.get_many(&keys.collect::<Result<Vec<_>, _>>()?).await?;
        for ((id, series), _) in series.iter().zip(found).filter(|(_, found)| found.is_some()) {
            tx.delete(self.name_key(series)?)?;
            tx.delete(self.keys.by_id(*id)?)?;
            for (tag, value) in series.tags() {
                tx.delete(self.keys.tagged(series.metric(), tag, value, *id)?)?;
            }
            tx.set(self.keys.dropping(*id)?, Value::default())?;
        }
        Ok(())
    }

    /// Ids of dropped series whose points may still be there.
    #[boxed]
    pub(crate) async fn dropped(
        &self,
        after: Option<SeriesId>,
    ) -> Result<Vec<SeriesId>, TimeSeriesError> {
        let mut range = self.keys.all_dropping();
        if let Some(after) = after {
            range.start = self.keys.dropping(after)?.successor();
        }
        let query = RangeQuery::new(range);
        let body = async |tx: Transaction| {
            Ok::<_, TimeSeriesError>(tx.get_range(query.clone()).await?.entries)
        };
        let entries = self.database.run(body).await?;
        let ids = entries.iter().map(|(key, _)| id_in(key).map(SeriesId));
        ids.collect::<Option<_>>().ok_or_else(|| corrupt("the registry", "truncated key"))
    }

    /// Records that the points of a dropped series are deleted.
    #[boxed]
    pub(crate) async fn finish_drop(&self, id: SeriesId) -> Result<(), TimeSeriesError> {
        let key = self.keys.dropping(id)?;
        let body = async |tx: Transaction| Ok::<_, TimeSeriesError>(tx.delete(key.clone())?);
        self.database.run(body).await
    }

    /// Records whether expired points are being deleted.
    #[boxed]
    pub(crate) async fn set_expiring(&self, is_expiring: bool) -> Result<(), TimeSeriesError> {
        let key = self.keys.expiring()?;
        let body = async |tx: Transaction| {
            if is_expiring {
                set_removal_mark(&tx, key.clone(), Value::default())
            } else {
                tx.delete(key.clone())
            }
        };
        Ok(self.database.run(body).await?)
    }

    #[cfg(feature = "documents")]
    pub(crate) async fn is_expiring(&self) -> Result<bool, TimeSeriesError> {
        Ok(self.database.begin().get(&self.keys.expiring()?).await?.is_some())
    }

    /// Marks the collection as removed, so that no series is registered any more.
    pub(crate) async fn close(&self) -> Result<(), TimeSeriesError> {
        let key = self.keys.removed()?;
        let body = async |tx: Transaction| {
            Ok::<_, TimeSeriesError>(set_removal_mark(&tx, key.clone(), Value::default())?)
        };
        self.database.run(body).await
    }

    /// The key under which a series has its id: metric, then tags and values in order.
    pub(crate) fn name_key(&self, series: &Series) -> Result<Key, TimeSeriesError> {
        let tags = series.tags().iter().flat_map(|(tag, value)| [tag, value]);
        let texts = std::iter::once(series.metric()).chain(tags.map(String::as_str));
        self.keys.by_name(&texts.map(Element::from).collect::<Tuple>())
    }
}

pub(crate) fn id_of(value: &Value) -> Result<SeriesId, TimeSeriesError> {
    let bytes = value.as_bytes().try_into().map(u64::from_be_bytes);
    bytes.map(SeriesId).map_err(|_| corrupt("the registry", "an id that is not 8 bytes"))
}

pub(crate) fn series_of(value: &Value) -> Result<Series, TimeSeriesError> {
    codec::decode(value.as_bytes()).map_err(|error| corrupt("the registry", error))
}

pub(crate) fn within_selection(count: usize) -> Result<(), InvalidRequest> {
    InvalidRequest::check_limit("SELECTED_SERIES_MAX", SELECTED_SERIES_MAX, count)
}
