//! Snapshots: reads of one state of the store, without a transaction.

use std::sync::Arc;

use aspen_core::access::KeySet;
use aspen_core::{
    ConsistentCut, GatherRequest, Key, KeyRange, KeyValue, KeyValueStore, LeaseId, Pins, Position,
    Projection, Revision, ScanOrder, ScanPage, ScanRequest,
};
use futures_util::stream::{self, BoxStream};

use crate::error::has_lost_session;
use crate::inner::Isolation;
use crate::moved::{has_moved, retry_moved};
use crate::pin::Pin;
use crate::range_query::{RangePage, RangeQuery};
use crate::shard_access::{SOLE_SHARD, ShardAccess};
use crate::stored_reads::StoredReads;
use crate::{Prefix, TransactionError};

/// A view of the store at one revision, for reads that exceed the time limit of a transaction.
///
/// In a store with cross-shard transactions, a snapshot has one revision per shard ([`Position`]).
/// Together they form a consistent state at some instant while the snapshot was being taken: it
/// includes every write acknowledged before then, and either all or none of each transaction. That
/// holds only for the keys that the snapshot was taken of, so it refuses to read any others.
///
/// A snapshot from [`Database::snapshot`](crate::Database::snapshot) holds no server resources: the
/// revision stays readable for as long as the group retains its history (5 minutes by default). One
/// from [`Database::pinned_snapshot`](crate::Database::pinned_snapshot) stays readable regardless
/// of compaction, until it is released, until it and all its clones and streams are dropped, or
/// until the group has been unreachable for
/// [`SNAPSHOT_LEASE_TTL_MS`](crate::SNAPSHOT_LEASE_TTL_MS).
///
/// After a resize, a snapshot continues to read from the old shards. They are kept only for the
/// history retention period, even if the snapshot is pinned.
///
/// Once the revision is compacted, every read fails with [`TransactionError::Compacted`], even in
/// the middle of a stream; results are never silently omitted. In that case, take a new snapshot
/// and start again.
#[derive(Clone)]
pub struct Snapshot {
    stored: Arc<StoredReads>,
    revision: Position,
    /// The pin that keeps the revision readable, if any.
    pin: Option<Arc<Pin>>,
    prefix: Prefix,
}

impl Snapshot {
    /// Reads `keys` at a position that is a state of them.
    pub(crate) fn at(store: Arc<dyn KeyValueStore>, position: Position, keys: KeySet) -> Self {
        let revisions = match position.clone() {
            Position::Sole(revision) => [(SOLE_SHARD, revision)].into(),
            Position::OfShards(revisions) => revisions.into(),
        };
        Self::new(store, position, ConsistentCut::assume(keys, revisions))
    }

    fn of_cut(store: Arc<dyn KeyValueStore>, cut: ConsistentCut) -> Self {
        Self::new(store, position_of(&cut), cut)
    }

    fn new(store: Arc<dyn KeyValueStore>, revision: Position, cut: ConsistentCut) -> Self {
        let stored = Arc::new(StoredReads::at(store, revision.clone(), cut));
        Self { stored, revision, pin: None, prefix: Prefix::default() }
    }

    pub(crate) fn confined_to(self, prefix: &Prefix) -> Self {
        Self { prefix: prefix.clone(), ..self }
    }

    /// Takes the newest state of a range.
    pub(crate) async fn newest(
        store: Arc<dyn KeyValueStore>,
        range: &KeyRange,
    ) -> Result<Self, TransactionError> {
        retry_moved(has_moved, || Self::newest_once(store.clone(), range)).await
    }

    /// Takes the newest state of a request's range, with that request if the store can.
    pub(crate) async fn gathering(
        store: Arc<dyn KeyValueStore>,
        request: GatherRequest,
    ) -> Result<Self, TransactionError> {
        let (newest, range) = (StoredReads::new(store.clone(), None), request.within.clone());
        match newest.gather(request).await {
            Ok(true) => {}
            Err(error) if !has_moved(&error) => return Err(error),
            _ => return Box::pin(Self::newest(store, &range)).await,
        }
        let revisions = newest.revisions();
        let (revision, keys) = match newest.shards().await? {
            ShardAccess::All(_) => (Position::OfShards(revisions.clone().into()), range),
            ShardAccess::One(_) => (newest.revision().await?.into(), KeyRange::all()),
        };
        let stored =
            newest.fixed_at(revision.clone(), ConsistentCut::assume(keys.into(), revisions));
        Ok(Self { stored: Arc::new(stored), revision, pin: None, prefix: Prefix::default() })
    }

    /// Takes the newest state of some keys, or of all that the caller may read.
    pub(crate) async fn newest_of_keys(
        store: Arc<dyn KeyValueStore>,
        keys: Option<KeySet>,
    ) -> Result<Self, TransactionError> {
        let attempt = || async {
            let newest = StoredReads::new(store.clone(), None);
            let ShardAccess::All(shards) = newest.shards().await? else {
                return Self::newest_once(newest.fixed_store(), &KeyRange::all()).await;
            };
            let cut = match keys.clone() {
                Some(keys) => ConsistentCut::of_keys(shards, keys, &[]).await,
                None => {
                    let readable =
                        shards.readable_keys().await.map_err(TransactionError::of_read)?;
                    // The nodes deny reads of other keys, which tells the caller more.
                    shards
                        .snapshot_of_keys(&readable, &[])
                        .await
                        .map(ConsistentCut::assume_all_keys)
                }
            };
            Ok(Self::of_cut(newest.fixed_store(), cut.map_err(TransactionError::of_snapshot)?))
        };
        retry_moved(has_moved, attempt).await
    }

    async fn newest_once(
        store: Arc<dyn KeyValueStore>,
        range: &KeyRange,
    ) -> Result<Self, TransactionError> {
        let newest = StoredReads::new(store, None);
        if let Some(cut) = newest_cut(&newest, range).await? {
            return Ok(Self::of_cut(newest.fixed_store(), cut));
        }
        let revision = newest.revision_of(range).await?;
        // Without cross-shard transactions, a revision is a state of its whole shard.
        let snapshot = Self::at(newest.fixed_store(), revision.into(), KeyRange::all().into());
        snapshot.stored.shards().await?;
        snapshot.stored.bind(range)?;
        Ok(snapshot)
    }

    /// Pins the newest state of a range, and reads at it.
    pub(crate) async fn pinned(
        store: Arc<dyn KeyValueStore>,
        pins: Arc<dyn Pins>,
        range: &KeyRange,
    ) -> Result<Self, TransactionError> {
        // The newest revision is compacted only if the keys have moved since it was read.
        let is_due_to_move =
            |error: &_| has_moved(error) || matches!(error, TransactionError::Compacted { .. });
        let newest = || async { newest_cut(&StoredReads::new(store.clone(), None), range).await };
        let pin = |cut: Option<ConsistentCut>| {
            let keys = if cut.is_some() { range.clone() } else { KeyRange::all() };
            Self::pinned_at(store.clone(), pins.clone(), cut.as_ref().map(position_of), keys.into())
        };
        let attempt = || async {
            let cut = newest().await?;
            let had_one_shard = cut.is_none();
            let pinned = pin(cut).await;
            // A store that has grown meanwhile refuses to pin a single revision.
            if had_one_shard
                && pinned.is_err()
                && let Ok(grown @ Some(_)) = newest().await
            {
                return pin(grown).await;
            }
            pinned
        };
        retry_moved(is_due_to_move, attempt).await
    }

    pub(crate) async fn pinned_at(
        store: Arc<dyn KeyValueStore>,
        pins: Arc<dyn Pins>,
        revision: Option<Position>,
        keys: KeySet,
    ) -> Result<Self, TransactionError> {
        let pin = match Pin::new(pins.clone(), revision.clone()).await {
            // Whatever the first attempt has left behind ends with its lease.
            Err(error) if has_lost_session(&error) => Pin::new(pins, revision).await,
            pinned => pinned,
        };
        let pin = pin.map_err(TransactionError::of_pin)?;
        let snapshot = Self::at(store, pin.revision.clone(), keys);
        Ok(Self { pin: Some(Arc::new(pin)), ..snapshot })
    }

    /// Returns whether the revision is known to be pinned, so that it stays readable.
    pub fn is_pinned(&self) -> bool {
        self.pin.as_ref().is_some_and(|pin| pin.is_held())
    }

    /// Returns the lease that holds the pin, if there is one.
    pub fn pinning_lease(&self) -> Option<LeaseId> {
        self.pin.as_ref().map(|pin| pin.guard.lease())
    }

    /// Releases the pin, including for clones and streams, and waits until it is released. Dropping
    /// a pinned snapshot releases the pin in the background.
    ///
    /// # Errors
    /// Fails if the group is unreachable. The pin is then released when its lease expires.
    pub async fn release(self) -> Result<(), TransactionError> {
        match self.pin {
            Some(pin) => pin.release().await.map_err(TransactionError::of_pin),
            None => Ok(()),
        }
    }

    /// Returns the snapshot's position. Use it to read the same state again
    /// ([`Database::snapshot_at`]) or to watch later changes ([`aspen_core::Watch::watch_after`]).
    /// Both must stay within the snapshot's range.
    ///
    /// [`Database::snapshot_at`]: crate::Database::snapshot_at
    pub fn position(&self) -> &Position {
        &self.revision
    }

    /// Returns the snapshot's revision, or [`Revision::OF_SEVERAL_SHARDS`] if it spans shards.
    pub fn revision(&self) -> Revision {
        self.revision.revision()
    }

    /// Reads a key.
    ///
    /// # Errors
    /// Returns [`TransactionError::Compacted`] if the revision has been compacted, and
    /// [`TransactionError::Invalid`] if the snapshot does not cover the key. Other errors are the
    /// same as for any read.
    pub async fn get(&self, key: &Key) -> Result<Option<KeyValue>, TransactionError> {
        let mut values = self.get_many(std::slice::from_ref(key)).await?;
        Ok(values.pop().flatten())
    }

    /// Reads multiple keys. Returns one result per key, in the same order.
    ///
    /// # Errors
    /// See [`Snapshot::get`]. Also fails if the request exceeds `READ_KEYS_MAX` or
    /// `READ_BYTES_MAX`; the error names the limit.
    pub async fn get_many(&self, keys: &[Key]) -> Result<Vec<Option<KeyValue>>, TransactionError> {
        keys.iter().try_for_each(|key| self.prefix.check_key(key))?;
        self.stored.values(keys.to_vec(), Isolation::Snapshot).await
    }

    /// Reads the first page of a range.
    ///
    /// # Errors
    /// See [`Snapshot::get`].
    pub async fn get_range(
        &self,
        query: impl Into<RangeQuery>,
    ) -> Result<RangePage<KeyValue>, TransactionError> {
        let query = query.into();
        query.validate()?;
        let wanted = u32::try_from(query.wanted()).unwrap_or(u32::MAX);
        if wanted == 0 || query.range.is_empty() {
            return Ok(RangePage { entries: Vec::new(), next: None });
        }
        let order = query.order;
        let request = ScanRequest { order, limit: wanted, ..ScanRequest::new(query.range.clone()) };
        let page = self.scan(request).await?;
        let rest = page.cursor.is_some().then(|| rest_of(&query.range, &page, order));
        let next = rest.and_then(|rest| query.rest(rest, page.entries.len()));
        Ok(RangePage { entries: page.entries, next })
    }

    /// Reads ahead; see [`Transaction::gather`](crate::Transaction::gather).
    ///
    /// # Errors
    /// See [`Snapshot::get`].
    pub async fn gather(&self, request: GatherRequest) -> Result<(), TransactionError> {
        self.prefix.check_range(&request.within)?;
        Box::pin(self.stored.gather(request)).await.map(drop)
    }

    /// Counts the keys in a range.
    ///
    /// # Errors
    /// See [`Snapshot::get`].
    pub async fn count(&self, range: KeyRange) -> Result<u64, TransactionError> {
        let request = ScanRequest { projection: Projection::CountOnly, ..ScanRequest::new(range) };
        Ok(self.scan(request).await?.count)
    }

    /// Reads the first page of a scan. The request's consistency and cursor are ignored.
    ///
    /// # Errors
    /// See [`Snapshot::get`].
    #[doc(hidden)]
    pub async fn scan(&self, request: ScanRequest) -> Result<ScanPage, TransactionError> {
        self.prefix.check_range(&request.range)?;
        self.stored.scan(request, Isolation::Snapshot).await
    }

    /// Reads a range page by page, as the stream is polled.
    pub fn stream(
        &self,
        query: impl Into<RangeQuery>,
    ) -> BoxStream<'static, Result<KeyValue, TransactionError>> {
        let snapshot = self.clone();
        let pages = stream::try_unfold(Some(query.into()), move |query| {
            let snapshot = snapshot.clone();
            async move {
                let Some(query) = query else { return Ok::<_, TransactionError>(None) };
                let page = snapshot.get_range(query).await?;
                Ok(Some((
                    stream::iter(page.entries.into_iter().map(Ok::<_, TransactionError>)),
                    page.next,
                )))
            }
        });
        Box::pin(futures_util::TryStreamExt::try_flatten(pages))
    }
}

/// Takes the newest state of a range in a store of several shards. Returns `None` if it has one.
async fn newest_cut(
    newest: &StoredReads,
    range: &KeyRange,
) -> Result<Option<ConsistentCut>, TransactionError> {
    let ShardAccess::All(shards) = newest.shards().await? else { return Ok(None) };
    ConsistentCut::of_range(shards, range).await.map(Some).map_err(TransactionError::of_snapshot)
}

fn position_of(cut: &ConsistentCut) -> Position {
    Position::OfShards(cut.unchecked_revisions().clone().into())
}

/// The part of a range after a page.
fn rest_of(range: &KeyRange, page: &ScanPage, order: ScanOrder) -> KeyRange {
    match (page.entries.last(), order) {
        (None, _) => range.clone(),
        (Some(last), ScanOrder::Forward) => {
            KeyRange { start: last.key.successor(), ..range.clone() }
        }
        (Some(last), ScanOrder::Reverse) => {
            KeyRange { end: Some(last.key.clone().into_bytes()), ..range.clone() }
        }
    }
}
