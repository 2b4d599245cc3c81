//! The moment of a backup: a revision of each shard that together are one state.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::{
    Consistency, LeaseGrant, LeaseId, Position, ReadRequest, Rejection, Revision, ShardId,
    WriteError, WriteFailure, runtime,
};
use aspen_txn::{Database, Snapshot, TransactionError};
use futures_util::stream::{self, StreamExt, TryStreamExt};

use crate::lease_ttls::{ASKED_AT_ONCE, ttl_of};
use crate::{BackupError, BackupHeader, ETCD_SHARD, Manifest, StoreShards};

/// A state of a store that can be backed up. It stays readable while this value lives.
#[doc(alias = "ConsistentSnapshot")]
pub struct Moment {
    pub(crate) header: BackupHeader,
    /// Every lease that clients had then, with or without keys.
    pub(crate) leases: Vec<LeaseGrant>,
    snapshot: Option<Snapshot>,
    /// No transaction spans both keyspaces, so this one has a moment of its own.
    pub(crate) etcd: Option<Box<Moment>>,
    pub(crate) manifest: Option<Manifest>,
    /// Whether recorded changes cannot be restored until it is backed up.
    pub(crate) is_awaited: bool,
}

impl Moment {
    /// The newest state, which holds every write that was acknowledged before the call, and all or
    /// nothing of each transaction.
    ///
    /// It is pinned, so that it stays readable however long the backup takes. Where rights or space
    /// for that are missing, it is readable for as long as history is kept: see
    /// [`Moment::is_pinned`].
    ///
    /// # Errors
    /// When a shard cannot be reached.
    pub async fn newest(store: &StoreShards) -> Result<Self, BackupError> {
        let mut moment = Self::newest_of_shards(store).await?;
        if let Some(etcd) = &store.etcd {
            moment = moment.with_etcd(Self::newest_of_shards(etcd).await?);
        }
        moment.with_manifest(store).await
    }

    /// Reads the credentials after the keys, so that no key is newer than its protection.
    async fn with_manifest(self, store: &StoreShards) -> Result<Self, BackupError> {
        let Some(cluster) = &store.cluster else { return Ok(self) };
        let credentials = cluster.credentials(self.header.is_stale).await?;
        if credentials.is_none() {
            crate::warnings::log(crate::warnings::OMITTED_CREDENTIALS);
        }
        Ok(Self { manifest: Some(Manifest { credentials, is_followed: false }), ..self })
    }

    /// Returns the manifest, if the store is [a whole cluster](StoreShards::of_cluster).
    pub fn manifest(&self) -> Option<&Manifest> {
        self.manifest.as_ref()
    }

    fn with_etcd(mut self, etcd: Self) -> Self {
        self.header.revisions.extend(etcd.header.revisions.values().map(|at| (ETCD_SHARD, *at)));
        Self { etcd: Some(Box::new(etcd)), ..self }
    }

    async fn newest_of_shards(store: &StoreShards) -> Result<Self, BackupError> {
        let leases = leases(store).await?;
        let database = Database::new(store.whole.clone());
        let snapshot = match database.pinned_snapshot(store.whole.clone()).await {
            Err(TransactionError::Pin(error)) if is_pin_optional(&error) => {
                database.snapshot().await?
            }
            pinned => pinned?,
        };
        let revisions = match snapshot.position() {
            Position::Sole(revision) => BTreeMap::from([(ShardId::new(0), *revision)]),
            Position::OfShards(revisions) => revisions.iter().collect(),
        };
        let header = header(revisions, false);
        Ok(Self {
            header,
            leases,
            snapshot: Some(snapshot),
            etcd: None,
            manifest: None,
            is_awaited: false,
        })
    }

    /// The state that single nodes have, without a majority. The last writes may be missing, and
    /// transactions over several shards may be there in part.
    ///
    /// # Errors
    /// When no node answers for a shard.
    pub async fn stale(store: &StoreShards) -> Result<Self, BackupError> {
        let mut moment = Self::stale_of_shards(store).await?;
        if let Some(etcd) = &store.etcd {
            moment = moment.with_etcd(Self::stale_of_shards(etcd).await?);
        }
        moment.with_manifest(store).await
    }

    async fn stale_of_shards(store: &StoreShards) -> Result<Self, BackupError> {
        let mut revisions = BTreeMap::new();
        for (shard, replica) in store.iter() {
            let request = ReadRequest { keys: Vec::new(), consistency: Consistency::Stale };
            revisions.insert(shard, replica.read(request).await?.revision);
        }
        Ok(Self {
            header: header(revisions, true),
            leases: Vec::new(),
            snapshot: None,
            etcd: None,
            manifest: None,
            is_awaited: false,
        })
    }

    /// What a backup of it says of itself.
    pub fn header(&self) -> &BackupHeader {
        &self.header
    }

    /// Whether the state stays readable for as long as it takes.
    pub fn is_pinned(&self) -> bool {
        self.snapshot.as_ref().is_some_and(Snapshot::is_pinned)
            && self.etcd.as_deref().is_none_or(Self::is_pinned)
    }

    /// Lets the store forget the state. If it is only dropped, that happens in the background.
    pub async fn release(self) {
        for snapshot in self.snapshot.into_iter().chain(self.etcd.and_then(|etcd| etcd.snapshot)) {
            // If it fails, the pin ends with its lease.
            let _ = snapshot.release().await;
        }
    }
}

fn header(revisions: BTreeMap<ShardId, Revision>, is_stale: bool) -> BackupHeader {
    let (id, taken_ms) = (runtime::random_bytes(), runtime::unix_time_ms());
    BackupHeader { id, taken_ms, is_stale, revisions }
}

fn is_pin_optional(error: &WriteError) -> bool {
    matches!(
        error.failure,
        WriteFailure::Denied(_)
            | WriteFailure::DiskFull(_)
            | WriteFailure::Rejected(
                Rejection::TooManyLeases { .. } | Rejection::TooManyPins { .. }
            )
    )
}

/// The leases of all shards with their TTLs. A lease of several shards counts once.
async fn leases(store: &StoreShards) -> Result<Vec<LeaseGrant>, BackupError> {
    let (mut seen, mut found) = (BTreeSet::<LeaseId>::new(), Vec::new());
    for (_, shard) in store.iter() {
        let Some(pins) = shard.pins() else { continue };
        let listed = pins.list().await?;
        let new: Vec<LeaseId> = listed.into_iter().filter(|lease| seen.insert(*lease)).collect();
        let asked = new.into_iter().map(|lease| async move {
            let ttl_ms = ttl_of(&**shard, lease).await?;
            Ok::<_, BackupError>(ttl_ms.map(|ttl_ms| LeaseGrant { lease, ttl_ms }))
        });
        let asked: Vec<_> = asked.collect();
        let granted: Vec<Option<LeaseGrant>> =
            stream::iter(asked).buffered(ASKED_AT_ONCE).try_collect().await?;
        found.extend(granted.into_iter().flatten());
    }
    Ok(found)
}
