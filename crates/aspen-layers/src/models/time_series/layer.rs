//! The time series layer, which creates, opens and removes collections.

use std::sync::Arc;

use aspen_core::runtime::boxed;
use aspen_core::{InvalidRequest, Key, Value, codec, runtime};
use aspen_txn::{Database, RangeQuery, RunOptions, TRANSACTION_AGE_MS_MAX, Transaction};
use bytes::Bytes;
use futures_util::TryStreamExt;
use serde::{Deserialize, Serialize};

use super::header::{CollectionHeader, GRACE_NS};
use super::ingest::KnownCollections;
use super::keys::{CatalogKeys, id_in};
use super::registry::{JOURNAL_MARK, SeriesRegistry};
use super::rollup::corrupt;
use super::{TimeSeries, TimeSeriesError, TimeSeriesOptions};
use crate::{Namespace, RemovalProgress};

/// The longest name of a collection, in bytes.
pub(crate) const COLLECTION_NAME_BYTES_MAX: usize = 256;

/// The longest prefix of the layer, in bytes: it leaves room for the longest series.
pub const TIME_SERIES_PREFIX_BYTES_MAX: usize = 1_024;

/// The default prefix of the keys.
const PREFIX_DEFAULT: &[u8] = b"timeseries/";

/// The catalog's entry of a collection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CatalogEntry {
    pub(crate) id: u64,
    pub(crate) options: TimeSeriesOptions,
}

impl CatalogEntry {
    pub(crate) fn decode(value: &Value) -> Result<Self, TimeSeriesError> {
        match codec::decode_prefix(value.as_bytes()) {
            Ok((entry, [] | [JOURNAL_MARK])) => Ok(entry),
            Ok(_) => Err(corrupt("the catalog", "the collection has a newer format")),
            Err(error) => Err(corrupt("the catalog", error)),
        }
    }

    pub(crate) fn to_value(&self) -> Result<Value, TimeSeriesError> {
        encoded(&(self, JOURNAL_MARK))
    }
}

/// Creates, opens and removes collections of time series over one store. Cheap to clone.
///
/// ```
/// use std::sync::Arc;
/// use aspen_core::MemoryStore;
/// use aspen_layers::time_series::{Point, PointBatch, Series, TimeSeriesLayer, TimeSeriesOptions};
/// use aspen_txn::Database;
///
/// # tokio::runtime::Builder::new_current_thread().enable_time().build()?.block_on(async {
/// let database = Database::new(Arc::new(MemoryStore::new()));
/// let layer = TimeSeriesLayer::new(&database);
/// let metrics = layer.create("metrics", TimeSeriesOptions::default()).await?;
/// let mut batch = PointBatch::new();
/// batch.push(&Series::new("cpu", [("host", "a")])?, Point::new(1_000_000_000, 0.25))?;
/// assert_eq!(metrics.ingest(batch).await?.points, 1);
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// # })?;
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct TimeSeriesLayer {
    database: Database,
    prefix: Bytes,
    progress: RemovalProgress,
    known: Arc<KnownCollections>,
    clock: Option<Arc<dyn Fn() -> i64 + Send + Sync>>,
}

impl TimeSeriesLayer {
    /// Creates a layer that uses the database's store, options and prefix.
    pub fn new(database: &Database) -> Self {
        let options = RunOptions {
            idempotent: true,
            age_ms_max: TRANSACTION_AGE_MS_MAX,
            ..database.options().clone()
        };
        let database = database.with_options(options).unwrap_or_else(|_| database.clone());
        Self {
            prefix: [database.prefix().as_bytes(), PREFIX_DEFAULT].concat().into(),
            database,
            progress: RemovalProgress::default(),
            known: Arc::default(),
            clock: None,
        }
    }

    /// Measures the retention by another clock, which returns nanoseconds since the Unix epoch.
    #[doc(hidden)]
    #[must_use]
    pub fn with_clock(self, clock: impl Fn() -> i64 + Send + Sync + 'static) -> Self {
        Self { clock: Some(Arc::new(clock)), ..self }
    }

    /// Takes the earlier of this machine's time and the nodes', so that a wrong clock deletes
    /// nothing too soon.
    pub(crate) fn now_ns(&self) -> i64 {
        let now_ms = || self.database.store().cluster_time_ms().min(runtime::unix_time_ms());
        let now_ns = || i64::try_from(now_ms()).unwrap_or(i64::MAX).saturating_mul(1_000_000);
        self.clock.as_ref().map_or_else(now_ns, |clock| clock())
    }

    /// Reports the keys that removals, drops and retention delete to `progress`.
    #[must_use]
    pub fn with_progress(self, progress: RemovalProgress) -> Self {
        Self { progress, ..self }
    }

    /// Uses the default prefix within a namespace, instead of the current prefix.
    #[must_use]
    pub fn in_namespace(self, namespace: &Namespace) -> Self {
        Self { prefix: namespace.join(PREFIX_DEFAULT), ..self }
    }

    /// Sets the key prefix, which is `timeseries/` by default. If the prefix contains a zero byte,
    /// all series share one partition; otherwise each has its own.
    ///
    /// # Errors
    /// If the prefix exceeds [`TIME_SERIES_PREFIX_BYTES_MAX`].
    pub fn with_prefix(self, prefix: impl Into<Bytes>) -> Result<Self, InvalidRequest> {
        let (prefix, limit) = (prefix.into(), TIME_SERIES_PREFIX_BYTES_MAX);
        InvalidRequest::check_limit("TIME_SERIES_PREFIX_BYTES_MAX", limit, prefix.len())?;
        Ok(Self { prefix, ..self })
    }

    /// Creates a collection.
    ///
    /// # Errors
    /// [`TimeSeriesError::Exists`] if the name is taken, or an error naming an option that is out
    /// of range. After an unknown outcome, the collection may have been created.
    pub async fn create(
        &self,
        name: &str,
        options: TimeSeriesOptions,
    ) -> Result<TimeSeries, TimeSeriesError> {
        validate_name(name)?;
        options.validate()?;
        let entry = CatalogEntry { id: runtime::random_u64(), options };
        let (created, kept_ns) = (self.handle(name, &entry), entry.options.kept_ns());
        let mut header = CollectionHeader { kept_ns, ..CollectionHeader::default() };
        // The first sweep waits, so that older history can be loaded into the roll-ups.
        header.swept = header.floors(self.now_ns() - GRACE_NS, entry.options.bucket_ns);
        let body = async |tx: Transaction| match self.entry(&tx, name).await? {
            // An earlier attempt of this call has created it.
            Some(found) if found.id == entry.id => Ok(()),
            Some(_) => Err(TimeSeriesError::Exists { name: name.to_owned() }),
            None => {
                tx.set(self.catalog().collection(name)?, entry.to_value()?)?;
                Ok(tx.set(created.registry.keys.header()?, encoded(&header)?)?)
            }
        };
        self.database.run(body).await?;
        Ok(created)
    }

    /// Opens a collection.
    ///
    /// # Errors
    /// [`TimeSeriesError::Missing`] if no collection has that name.
    pub async fn open(&self, name: &str) -> Result<TimeSeries, TimeSeriesError> {
        validate_name(name)?;
        let entry = self.database.run(async |tx| self.entry(&tx, name).await).await?;
        Ok(self.handle(name, &entry.ok_or_else(|| missing(name))?))
    }

    /// The names of all collections, in order.
    ///
    /// # Errors
    /// When reading fails.
    pub async fn list(&self) -> Result<Vec<String>, TimeSeriesError> {
        let catalog = self.catalog();
        let body = async |tx: Transaction| {
            let entries: Vec<_> =
                tx.stream(RangeQuery::new(catalog.collections())).try_collect().await?;
            Ok::<_, TimeSeriesError>(entries)
        };
        let entries = self.database.run(body).await?;
        Ok(entries.iter().filter_map(|(key, _)| catalog.name(key)).collect())
    }

    /// Changes how long a collection retains points and roll-ups. `rollups` has one retention
    /// period per roll-up, from narrowest to widest. Expired data is no longer returned, and later
    /// writes delete it. Deleted points are not restored.
    ///
    /// # Errors
    /// As [`TimeSeriesLayer::open`], or if the retention periods are invalid. The error says why.
    pub async fn set_retention(
        &self,
        name: &str,
        points: Option<i64>,
        rollups: &[Option<i64>],
    ) -> Result<TimeSeries, TimeSeriesError> {
        let collection = self.open(name).await?;
        let mut changed = collection.options().rollups.clone();
        if rollups.len() != changed.len() {
            return Err(InvalidRequest::new("expected one retention per roll-up").into());
        }
        changed.iter_mut().zip(rollups).for_each(|(it, kept)| it.retention_ns = *kept);
        collection.set_retention_with(points, changed).await
    }

    /// Removes a collection and all its series, in bounded batches. As soon as removal starts, the
    /// name is free, the collection cannot be opened, and open handles fail. If
    /// a call fails partway, the next call finishes the removal, whichever name it is given.
    ///
    /// # Errors
    /// [`TimeSeriesError::Missing`] if no collection has that name.
    pub async fn remove(&self, name: &str) -> Result<(), TimeSeriesError> {
        let body = async |tx: Transaction| {
            let Some(entry) = self.entry(&tx, name).await? else { return Ok(false) };
            tx.set(self.catalog().removing(entry.id)?, Value::try_from(name)?)?;
            tx.delete(self.catalog().collection(name)?)?;
            tx.delete(self.registry(name, entry.id).keys.header()?)?;
            Ok::<_, TimeSeriesError>(true)
        };
        let was_there = self.database.run(body).await?;
        let rest_was_there = self.finish_removals().await?;
        match was_there || rest_was_there {
            true => Ok(()),
            false => Err(missing(name)),
        }
    }

    /// Removes the rest of collections that are being removed; returns whether there were any.
    #[boxed]
    async fn finish_removals(&self) -> Result<bool, TimeSeriesError> {
        let removing = self.removals().await?;
        for (key, _) in &removing {
            self.registry("", id_in(key)?).clear().await?;
            let body = async |tx: Transaction| Ok::<_, TimeSeriesError>(tx.delete(key.clone())?);
            self.database.run(body).await?;
        }
        Ok(!removing.is_empty())
    }

    /// Returns the marks of unfinished removals. Since 0.1.3, each holds its collection's name.
    pub(crate) async fn removals(&self) -> Result<Vec<(Key, Value)>, TimeSeriesError> {
        let removing = RangeQuery::new(self.catalog().all_removing());
        let body = async |tx: Transaction| {
            Ok::<_, TimeSeriesError>(tx.get_range(removing.clone()).await?.entries)
        };
        self.database.run(body).await
    }

    fn catalog(&self) -> CatalogKeys {
        CatalogKeys::new(&self.prefix)
    }

    fn registry(&self, name: &str, id: u64) -> SeriesRegistry {
        SeriesRegistry::new(self.database.clone(), &self.prefix, name, id, self.progress.clone())
    }

    fn handle(&self, name: &str, entry: &CatalogEntry) -> TimeSeries {
        let (registry, options) = (self.registry(name, entry.id), entry.options.clone().into());
        let known = self.known.of(registry.keys.whole_collection().start);
        TimeSeries { layer: self.clone(), registry, options, known }
    }

    async fn entry(
        &self,
        tx: &Transaction,
        name: &str,
    ) -> Result<Option<CatalogEntry>, TimeSeriesError> {
        let value = tx.get(&self.catalog().collection(name)?).await?;
        value.as_ref().map(CatalogEntry::decode).transpose()
    }
}

fn validate_name(name: &str) -> Result<(), InvalidRequest> {
    let limit = COLLECTION_NAME_BYTES_MAX;
    match name.len() {
        0 => Err(InvalidRequest::new("the name of a collection must not be empty")),
        len => InvalidRequest::check_limit("COLLECTION_NAME_BYTES_MAX", limit, len),
    }
}

pub(crate) fn missing(name: &str) -> TimeSeriesError {
    TimeSeriesError::Missing { name: name.to_owned() }
}

/// A value encoded by `aspen_core::codec`.
pub(crate) fn encoded<T: Serialize>(value: &T) -> Result<Value, TimeSeriesError> {
    let bytes = codec::encode(value).map_err(|error| corrupt("a value", error))?;
    Ok(Value::new(bytes)?)
}

impl std::fmt::Debug for TimeSeriesLayer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let prefix = self.prefix.escape_ascii().to_string();
        f.debug_struct("TimeSeriesLayer").field("prefix", &prefix).finish_non_exhaustive()
    }
}
