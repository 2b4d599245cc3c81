//! The series of a collection: their ids by name and tags, and their names and heads by id.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::runtime::boxed;
use aspen_core::{InvalidRequest, Key, KeyRange, Value};
use aspen_txn::{Database, RangeQuery, Transaction};

use super::head::SeriesHead;
use super::header::{CollectionHeader, decode_record};
use super::keys::{CatalogKeys, RegistryKeys, group_in, id_in};
use super::layer::{CatalogEntry, missing};
use super::rollup::corrupt;
use super::series::{SeriesGroupId, SeriesId};
use super::{Series, TimeSeriesError};
use crate::RemovalProgress;
use crate::models::removal_mark::set_removal_mark;
use crate::tuple::{Element, Tuple};

/// The maximum number of series that one selector may match. Use several selectors for more.
pub const SELECTED_SERIES_MAX: usize = 100_000;

/// How many names one request looks up.
pub(crate) const LOOKED_UP_AT_ONCE: usize = 1_000;

/// Follows ids and catalog entries. Clients of 0.1 would miss the journal, and this makes them
/// fail.
pub(crate) const JOURNAL_MARK: u8 = 1;

pub(crate) type SeriesHeads = BTreeMap<SeriesId, (Series, SeriesHead)>;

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

    pub(crate) async fn entry_in(&self, tx: &Transaction) -> Result<CatalogEntry, TimeSeriesError> {
        let stored = tx.get(&self.catalog.collection(&self.name)?).await?;
        let entry = stored.as_ref().map(CatalogEntry::decode).transpose()?;
        entry.filter(|entry| entry.id == self.id).ok_or_else(|| missing(&self.name))
    }

    pub(crate) fn write_entry(
        &self,
        tx: &Transaction,
        entry: &CatalogEntry,
    ) -> Result<(), TimeSeriesError> {
        Ok(set_removal_mark(tx, self.catalog.collection(&self.name)?, entry.to_value()?)?)
    }

    pub(crate) async fn header_in(
        &self,
        tx: &Transaction,
    ) -> Result<CollectionHeader, TimeSeriesError> {
        let stored = tx.get(&self.keys.header()?).await?;
        decode_record(stored.as_ref())?.ok_or_else(|| missing(&self.name))
    }

    /// The collection's name.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the ids of those series that are registered.
    pub(crate) async fn ids_in(
        &self,
        tx: &Transaction,
        series: impl Iterator<Item = &Series>,
    ) -> Result<Vec<Option<SeriesId>>, TimeSeriesError> {
        let names = series.map(|series| self.name_key(series)).collect::<Result<Vec<_>, _>>()?;
        let found = tx.get_many(&names).await?;
        found.iter().map(|found| found.as_ref().map(id_of).transpose()).collect()
    }

    /// Returns the heads of those series that are registered.
    pub(crate) async fn heads_in(
        &self,
        tx: &Transaction,
        ids: BTreeSet<SeriesId>,
    ) -> Result<SeriesHeads, TimeSeriesError> {
        if ids.is_empty() {
            return Ok(SeriesHeads::new());
        }
        let keys = ids.into_iter().map(|id| self.keys.by_id(id)).collect::<Result<Vec<_>, _>>()?;
        let found = tx.get_many(&keys).await?;
        heads_of(keys.into_iter().zip(found).filter_map(|(key, value)| Some((key, value?))))
    }

    /// Writes the keys of a series. The caller updates its group.
    pub(crate) fn add(
        &self,
        tx: &Transaction,
        id: SeriesId,
        series: &Series,
        head: &SeriesHead,
    ) -> Result<(), TimeSeriesError> {
        let name = Value::new([&id.0.to_be_bytes()[..], &[JOURNAL_MARK]].concat())?;
        let values = [name, head.to_value(series)?].into_iter();
        let values = values.chain(std::iter::repeat(Value::default()));
        self.keys_of(id, series)?.into_iter().zip(values).try_for_each(|(k, v)| Ok(tx.set(k, v)?))
    }

    /// Returns a series' keys by name, by id and by each tag.
    pub(crate) fn keys_of(
        &self,
        id: SeriesId,
        series: &Series,
    ) -> Result<Vec<Key>, TimeSeriesError> {
        let tagged =
            |(tag, value): (&String, &String)| self.keys.tagged(series.metric(), tag, value, id);
        let named = [self.name_key(series), self.keys.by_id(id)];
        named.into_iter().chain(series.tags().iter().map(tagged)).collect()
    }

    /// Returns a page of a range, after one of its keys.
    #[boxed]
    pub(crate) async fn page_of(
        &self,
        mut range: KeyRange,
        after: Option<&Key>,
    ) -> Result<Vec<(Key, Value)>, TimeSeriesError> {
        range.start = after.map_or(range.start, Key::successor);
        let query = RangeQuery::new(range).limit(LOOKED_UP_AT_ONCE as u64);
        Ok(self.database.run(async |tx| tx.get_range(query.clone()).await).await?.entries)
    }

    /// Returns a page of the groups of all metrics.
    pub(crate) async fn groups_after(
        &self,
        after: Option<&Key>,
    ) -> Result<Vec<(Key, SeriesGroupId)>, TimeSeriesError> {
        let page = self.page_of(self.keys.all_groups(), after).await?;
        page.into_iter().map(|(key, _)| Ok((key.clone(), group_in(&key)?))).collect()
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

    /// The key under which a series has its id: metric, then tags and values in order.
    pub(crate) fn name_key(&self, series: &Series) -> Result<Key, TimeSeriesError> {
        let tags = series.tags().iter().flat_map(|(tag, value)| [tag, value]);
        let texts = std::iter::once(series.metric()).chain(tags.map(String::as_str));
        self.keys.by_name(&texts.map(Element::from).collect::<Tuple>())
    }
}

pub(crate) fn id_of(value: &Value) -> Result<SeriesId, TimeSeriesError> {
    let id = value.as_bytes().first_chunk().map(|bytes| SeriesId(u64::from_be_bytes(*bytes)));
    id.ok_or_else(|| corrupt("the registry", "a truncated id"))
}

/// Decodes the entries of series by id, in a collection that has been migrated.
pub(crate) fn heads_of(
    entries: impl IntoIterator<Item = (Key, Value)>,
) -> Result<SeriesHeads, TimeSeriesError> {
    let decode = |(key, value): (Key, Value)| {
        let (series, head) = SeriesHead::decode(&value)?;
        let head = head.ok_or_else(|| corrupt("the registry", "a series without a head"))?;
        Ok((SeriesId(id_in(&key)?), (series, head)))
    };
    entries.into_iter().map(decode).collect()
}

pub(crate) fn within_selection(count: usize) -> Result<(), InvalidRequest> {
    InvalidRequest::check_limit("SELECTED_SERIES_MAX", SELECTED_SERIES_MAX, count)
}
