//! Reads of the store, in each shard at the revision of its first read.

mod ahead;
mod progress;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aspen_core::{
    Consistency, ConsistentCut, Gathered, InvalidRequest, Key, KeyRange, KeyValue, KeyValueStore,
    Position, Projection, ReadError, Revision, ScanPage, ScanRequest, ShardId, runtime,
};
use futures_util::future::BoxFuture;

use self::progress::{ReadInFlight, ReadProgress};
use crate::TransactionError;
use crate::inner::Isolation;
use crate::range_read::extent;
use crate::retry_snapshot::RetrySnapshot;
use crate::shard_access::{Revisions, ShardAccess};

/// Reads of a store. The first read of a shard sets the revision of all others there.
/// If the store's transactions cannot span shards, only one shard may be read: the first.
pub(crate) struct StoredReads {
    store: Arc<dyn KeyValueStore>,
    /// The same store with the shards that it had at the first use; `None` in it when the store
    /// does not offer that.
    fixed: OnceLock<Option<Arc<dyn KeyValueStore>>>,
    /// How many shards there were at the first use, if they are not fixed.
    count: OnceLock<usize>,
    /// The state that is read, if it was given.
    position: Option<Position>,
    /// The keys that may be read at `position`.
    cut: Option<ConsistentCut>,
    /// How long after the first read others are allowed.
    age_ms_max: Option<u64>,
    /// The shard of all reads, if only one may be read.
    bound: OnceLock<ShardId>,
    progress: parking_lot::Mutex<ReadProgress>,
    /// Values and pages at the revision of their shard's checked reads, which need no request.
    gathered: parking_lot::Mutex<Gathered>,
    /// Supplies the revision for the first read of each of its shards.
    snapshot: Option<RetrySnapshot>,
    allows_lease_reads: bool,
}

/// Values that came with a turn. Their revision was current at some point during the run.
pub(crate) struct Prefetched {
    pub(crate) shard: ShardId,
    pub(crate) revision: Revision,
    pub(crate) values: BTreeMap<Key, Option<KeyValue>>,
}

impl StoredReads {
    /// Reads whose first read of each shard sets the revision.
    pub(crate) fn new(store: Arc<dyn KeyValueStore>, age_ms_max: Option<u64>) -> Self {
        Self {
            store,
            fixed: OnceLock::new(),
            count: OnceLock::new(),
            position: None,
            cut: None,
            age_ms_max,
            bound: OnceLock::new(),
            progress: parking_lot::Mutex::default(),
            gathered: parking_lot::Mutex::default(),
            snapshot: None,
            allows_lease_reads: false,
        }
    }

    /// Reads of a transaction that is retried on a snapshot.
    pub(crate) fn on(snapshot: RetrySnapshot, age_ms_max: u64) -> Self {
        let reads = Self::new(snapshot.store.clone(), Some(age_ms_max));
        Self { snapshot: Some(snapshot), ..reads }
    }

    pub(crate) fn snapshot(&self) -> Option<&RetrySnapshot> {
        self.snapshot.as_ref()
    }

    /// Reads of a given state. `cut` has the revisions of `position`.
    pub(crate) fn at(
        store: Arc<dyn KeyValueStore>,
        position: Position,
        cut: ConsistentCut,
    ) -> Self {
        let mut reads = Self::new(store, None);
        reads.progress.get_mut().revisions.clone_from(cut.unchecked_revisions());
        Self { position: Some(position), cut: Some(cut), ..reads }
    }

    /// Lets checked reads of keys rely on leaders' leases, if they will need validation anyway.
    pub(crate) fn with_lease_reads(self) -> Self {
        Self { allows_lease_reads: true, ..self }
    }

    /// Makes prefetched values the first read of their shard.
    pub(crate) fn starting_from(mut self, prefetched: Option<Prefetched>) -> Self {
        if let Some(Prefetched { shard, revision, values }) = prefetched {
            let progress = self.progress.get_mut();
            progress.revisions.insert(shard, revision);
            // They count as several requests, so that a read-only transaction validates them.
            (progress.began, progress.requests) = (Some(runtime::now()), 2);
            self.gathered.get_mut().add_values(values);
        }
        self
    }

    /// The shards that may be read; asks the store how many there are.
    ///
    /// # Errors
    /// When their number has changed since the first use, and the store keeps no earlier ones: the
    /// revisions that were read say nothing of the present ones.
    pub(crate) async fn shards(&self) -> Result<ShardAccess<'_>, TransactionError> {
        if self.fixed.get().is_none() {
            let fixed = self.store.with_fixed_shards(self.position.as_ref()).await;
            let fixed = fixed.map_err(TransactionError::of_read)?;
            self.fixed.get_or_init(|| fixed);
        }
        self.store().learn_shards().await.map_err(TransactionError::of_read)?;
        let shards = self.shards_known();
        self.check_count(shards)?;
        match shards {
            ShardAccess::One(_) if matches!(self.position, Some(Position::OfShards(_))) => {
                Err(InvalidRequest::new("the snapshot belongs to a store with several shards")
                    .into())
            }
            shards => Ok(shards),
        }
    }

    fn fixed(&self) -> Option<&Arc<dyn KeyValueStore>> {
        self.fixed.get().and_then(Option::as_ref)
    }

    fn store(&self) -> &dyn KeyValueStore {
        &**self.fixed().unwrap_or(&self.store)
    }

    /// The store with the shards that are read.
    pub(crate) fn fixed_store(&self) -> Arc<dyn KeyValueStore> {
        self.fixed().unwrap_or(&self.store).clone()
    }

    fn check_count(&self, shards: ShardAccess<'_>) -> Result<(), TransactionError> {
        if self.fixed().is_some() {
            return Ok(());
        }
        let count = match shards {
            ShardAccess::One(_) => 1,
            ShardAccess::All(shards) => shards.owners(&KeyRange::all()).len(),
        };
        match *self.count.get_or_init(|| count) == count {
            true => Ok(()),
            false => {
                let detail = "the number of shards has changed; retry the transaction".to_owned();
                Err(TransactionError::of_read(ReadError::Unavailable(detail)))
            }
        }
    }

    fn shards_known(&self) -> ShardAccess<'_> {
        match self.store().shards().filter(|_| !matches!(self.position, Some(Position::Sole(_)))) {
            Some(shards) => ShardAccess::All(shards),
            None => ShardAccess::One(self.store()),
        }
    }

    /// The revision of each shard that was read.
    pub(crate) fn revisions(&self) -> Revisions {
        self.progress.lock().revisions.clone()
    }

    /// Whether a single request has read everything, so that it is one consistent state.
    pub(crate) fn was_one_moment(&self) -> bool {
        let progress = self.progress.lock();
        progress.requests <= 1 && progress.revisions.len() <= 1
    }

    /// The revision of the only shard that was read; the newest one if nothing was read yet.
    ///
    /// # Errors
    /// `Invalid` when several shards were read, or when nothing was read and there are several.
    pub(crate) async fn revision(&self) -> Result<Revision, TransactionError> {
        let revisions = self.revisions();
        if let (Some(revision), 1) = (revisions.values().next(), revisions.len()) {
            return Ok(*revision);
        }
        self.shards().await?;
        match self.is_one_shard() {
            true => self.revision_of(&KeyRange::all()).await,
            false => Err(several_shards("read a key first to select the shard")),
        }
    }

    /// The revision at which a range is read, the lowest one if it has several; asks the shards
    /// that were not read yet.
    ///
    /// # Errors
    /// `Invalid` when the range may not be read.
    pub(crate) fn revision_of<'a>(
        &'a self,
        range: &'a KeyRange,
    ) -> BoxFuture<'a, Result<Revision, TransactionError>> {
        Box::pin(async move {
            let owners = self.owners(self.shards().await?, range)?;
            if let Some(revision) = self.lowest(&owners) {
                return Ok(revision);
            }
            if self.is_one_shard() {
                // Every answer holds the revision.
                self.values(Vec::new(), Isolation::Snapshot).await?;
            } else {
                let projection = Projection::KeysOnly;
                let range = range.clone();
                let request = ScanRequest { limit: 1, projection, ..ScanRequest::new(range) };
                self.scan(request, Isolation::Serializable).await?;
            }
            Ok(self.lowest(&owners).unwrap_or(Revision::ZERO))
        })
    }

    /// The revision at which a range is read, if it is known; the lowest one if it has several.
    pub(crate) fn revision_read_of(&self, range: &KeyRange) -> Option<Revision> {
        self.lowest(&self.shards_known().owners(range))
    }

    /// Whether one revision names a state of the whole store.
    fn is_one_shard(&self) -> bool {
        self.store().sole_shard(&KeyRange::all()).is_some()
    }

    /// The lowest revision of shards, if each was read.
    fn lowest(&self, shards: &[ShardId]) -> Option<Revision> {
        let progress = self.progress.lock();
        let revisions: Option<Vec<_>> =
            shards.iter().map(|it| progress.revisions.get(it)).collect();
        revisions?.into_iter().min().copied()
    }

    /// The shards of a range.
    ///
    /// # Errors
    /// When the range may not be read.
    fn owners(
        &self,
        shards: ShardAccess<'_>,
        range: &KeyRange,
    ) -> Result<Vec<ShardId>, TransactionError> {
        if matches!(shards, ShardAccess::One(_)) {
            self.bind(range)?;
        }
        let owners = shards.owners(range);
        // In a store of one shard, every revision is a state of all keys.
        if let Some(cut) = self.cut.as_ref().filter(|_| !self.is_one_shard()) {
            owners.iter().try_for_each(|shard| cut.revision(*shard, range).map(drop))?;
        }
        Ok(owners)
    }

    /// Restricts all reads to the shard of a range.
    ///
    /// # Errors
    /// When the range lies in several shards, or another shard was read.
    pub(crate) fn bind(&self, range: &KeyRange) -> Result<(), TransactionError> {
        let shard = self.store().sole_shard(range);
        let shard = shard.ok_or_else(|| several_shards("the range spans several"))?;
        match *self.bound.get_or_init(|| shard) {
            bound if bound == shard => Ok(()),
            bound => Err(several_shards(&format!("shard {bound} was read, then shard {shard}"))),
        }
    }

    /// Reads keys, whether or not they were read ahead; one result for each.
    async fn request_values(
        &self,
        keys: Vec<Key>,
        isolation: Isolation,
    ) -> Result<Vec<Option<KeyValue>>, TransactionError> {
        let shards = self.shards().await?;
        let mut owners = Vec::new();
        // In a store of one shard, the first key stands for all.
        let is_sharded = keys.len() > 1 && self.store().sole_shard(&KeyRange::all()).is_none();
        for key in keys.iter().take(if is_sharded { keys.len() } else { 1 }) {
            owners.extend(self.owners(shards, &KeyRange::single(key))?);
        }
        loop {
            let mut in_flight = self.begin_read(&owners, isolation)?;
            let found = match shards {
                ShardAccess::All(shards)
                    if self.allows_lease_reads && in_flight.will_be_validated(&owners) =>
                {
                    in_flight.is_by_lease = true;
                    shards.read_at_or_by_lease(keys.clone(), &in_flight.at).await
                }
                _ => shards.read_at(keys.clone(), &in_flight.at).await,
            };
            let found = found.map_err(|error| self.read_error(error))?;
            if let Some(found) = self.progress.lock().end_read(in_flight, found) {
                return Ok(found);
            }
        }
    }

    /// Reads a page of a range. The request's consistency and cursor are ignored.
    pub(crate) async fn scan(
        &self,
        request: ScanRequest,
        isolation: Isolation,
    ) -> Result<ScanPage, TransactionError> {
        if let Some(page) = self.gathered(isolation).and_then(|mut it| it.take_page(&request)) {
            return self.check_age().map(|()| page);
        }
        let shards = self.shards().await?;
        let owners = self.owners(shards, &request.range)?;
        loop {
            let in_flight = self.begin_read(&owners, isolation)?;
            let found = shards.scan_at(request.clone(), &in_flight.at).await;
            let found = found.map_err(|error| self.read_error(error))?;
            if let Some(page) = self.progress.lock().end_read(in_flight, found) {
                return Ok(page);
            }
        }
    }

    /// Returns the part of its range that a scan with a limit will probably need, if it is the
    /// first to read several shards. Those then hold back no writer because of keys beyond it.
    pub(crate) async fn narrowed(
        &self,
        request: ScanRequest,
    ) -> Result<KeyRange, TransactionError> {
        let owners = self.shards().await?.owners(&request.range);
        if owners.len() == 1 || self.snapshot.is_some() || self.lowest(&owners).is_some() {
            return Ok(request.range);
        }
        let (consistency, projection) = (Consistency::Stale, Projection::KeysOnly);
        let request = ScanRequest { consistency, projection, ..request };
        let page = self.store().scan(request.clone()).await.map_err(TransactionError::of_read)?;
        Ok(extent(&request, &page))
    }

    /// Begins a read of shards. It does not wait for a running first read of them, which nobody may
    /// be polling.
    fn begin_read(
        &self,
        owners: &[ShardId],
        isolation: Isolation,
    ) -> Result<ReadInFlight, TransactionError> {
        self.check_age()?;
        // A read of no keys still returns revisions.
        let all = owners.is_empty().then(|| self.shards_known().owners(&KeyRange::all()));
        let owners = all.as_deref().unwrap_or(owners);
        if let Some(snapshot) = &self.snapshot {
            // The commit validates the reads that the cut does not cover.
            let revisions = snapshot.cut.unchecked_revisions();
            let known = owners.iter().filter_map(|shard| revisions.get_key_value(shard));
            self.progress.lock().revisions.extend(known);
        }
        Ok(self.progress.lock().begin_read(isolation))
    }

    fn read_error(&self, error: ReadError) -> TransactionError {
        match (&self.position, error) {
            // Shards whose keys have moved answer reads of the past until it is forgotten.
            (Some(position), ReadError::Moved(_)) => {
                let read_revision = position.revision();
                TransactionError::Compacted { read_revision, horizon: read_revision.next() }
            }
            (_, error) => TransactionError::of_read(error),
        }
    }

    /// # Errors
    /// [`TransactionError::TooOld`].
    pub(crate) fn check_age(&self) -> Result<(), TransactionError> {
        match (self.progress.lock().began, self.age_ms_max) {
            (Some(began), Some(age_ms_max))
                if runtime::now() > began + Duration::from_millis(age_ms_max) =>
            {
                Err(TransactionError::TooOld { age_ms_max })
            }
            _ => Ok(()),
        }
    }
}

/// The error for reads of several shards in a store whose transactions cannot span them.
fn several_shards(detail: &str) -> TransactionError {
    InvalidRequest::new(format!("a transaction can read only one shard of this store: {detail}"))
        .into()
}
