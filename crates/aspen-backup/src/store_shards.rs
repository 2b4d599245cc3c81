//! The shards of a store, each for itself and all as one.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::pacing::{Clients, Rate, Throttle};
use aspen_core::{
    Consistency, KeyRange, Participant, Projection, ScanPage, ScanRequest, ShardId, Shards, Watch,
};
use aspen_sharding::{Router, ShardedStore};
use aspen_txn::CrossShardStore;

use crate::cluster::Cluster;
use crate::restore::Selection;
use crate::{BackupError, ETCD_SHARD};

/// A shard that can be backed up and restored.
pub trait StoreShard: Participant + Watch {}

impl<S: Participant + Watch> StoreShard for S {}

/// The shards of a store, each for itself and all as one. Cheap to clone.
#[derive(Clone)]
pub struct StoreShards {
    pub(crate) sharded: ShardedStore<dyn StoreShard>,
    pub(crate) whole: Arc<CrossShardStore<dyn StoreShard>>,
    pub(crate) etcd: Option<Arc<StoreShards>>,
    pub(crate) cluster: Option<Arc<dyn Cluster>>,
    pub(crate) selection: Selection,
    pub(crate) allows_unprotected_etcd: bool,
    pub(crate) backup_rate: Rate,
}

impl std::fmt::Debug for StoreShards {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.sharded.fmt(f)
    }
}

impl StoreShards {
    /// The shards of a store.
    pub fn new<S: Participant + Watch + 'static>(store: &ShardedStore<S>) -> Self {
        Self::erased(store.map(|_, shard| -> Arc<dyn StoreShard> { shard.clone() }))
    }

    /// Not generic, so that callers' crates do not compile the stores again.
    #[inline(never)]
    fn erased(sharded: ShardedStore<dyn StoreShard>) -> Self {
        let whole = Arc::new(CrossShardStore::over(&sharded));
        Self {
            sharded,
            whole,
            etcd: None,
            cluster: None,
            selection: Selection::All,
            allows_unprotected_etcd: false,
            backup_rate: Rate::Adaptive,
        }
    }

    /// A store of one group, such as the etcd keyspace.
    pub fn single(group: impl Participant + Watch + 'static) -> Self {
        Self::new(&ShardedStore::new(vec![Arc::new(group)]).expect("one is a valid shard count"))
    }

    /// Adds the cluster's etcd keyspace, but not its credentials; see [`Self::of_cluster`].
    #[must_use]
    pub fn with_etcd(self, keyspace: Option<impl Participant + Watch + 'static>) -> Self {
        Self { etcd: keyspace.map(|keyspace| Arc::new(Self::single(keyspace))), ..self }
    }

    /// Makes a restore leave out the etcd keyspace and its users.
    #[must_use]
    pub fn restoring_only_shards(self) -> Self {
        Self { selection: Selection::Shards, ..self }
    }

    /// Makes a restore leave out the shards and the named tickets.
    #[must_use]
    pub fn restoring_only_etcd(self) -> Self {
        Self { selection: Selection::Etcd, ..self }
    }

    /// Lets a restore load the etcd keyspace of a backup without credentials while authentication
    /// is off. By default it refuses, because those keys may have needed a password.
    #[must_use]
    pub fn allowing_unprotected_etcd(self) -> Self {
        Self { allows_unprotected_etcd: true, ..self }
    }

    /// Sets how fast backups read. By default, they yield to the store's clients, unless
    /// their state is not pinned or a continuous backup has no base yet.
    #[must_use]
    pub fn backing_up_at(self, rate: Rate) -> Self {
        Self { backup_rate: rate, ..self }
    }

    pub(crate) async fn backup_throttle(&self, is_urgent: bool) -> Arc<Throttle> {
        let yields = self.backup_rate == Rate::Adaptive && !is_urgent;
        let throttle = match self.iter().next().filter(|_| yields) {
            Some((_, shard)) => Throttle::yielding_to(shard.clone(), Clients::All).await,
            None => Throttle::unlimited(),
        };
        throttle.set(self.backup_rate);
        throttle
    }

    /// Returns whether the store is new: it has no keys, and none was ever deleted.
    ///
    /// # Errors
    /// If a group cannot be read, as during a restore.
    pub async fn is_unused(&self) -> Result<bool, BackupError> {
        let (projection, consistency) = (Projection::KeysOnly, Consistency::Linearizable);
        let first =
            ScanRequest { limit: 1, projection, consistency, ..ScanRequest::new(KeyRange::all()) };
        for group in self.groups() {
            let page = group.scan(first.clone()).await?;
            // The etcd keyspace opens at revision 1, and a deletion takes two.
            if !page.entries.is_empty() || page.revision.get() > 1 {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reads a first page from each shard's own latest state. It waits for locks and resolves
    /// abandoned ones, but takes none, which a closed shard would refuse.
    pub(crate) async fn probe(&self, request: ScanRequest) -> Result<ScanPage, BackupError> {
        Ok(self.whole.scan_at(request, &BTreeMap::new()).await?.found)
    }

    /// Returns the store with its cluster's current shards and keyspace.
    pub(crate) async fn refreshed(&self) -> Result<Self, BackupError> {
        match self.cluster.clone() {
            Some(cluster) => Ok(cluster.current_store().await?.backing_up_at(self.backup_rate)),
            None => Ok(self.clone()),
        }
    }

    /// Returns a shard, or the etcd keyspace for [`ETCD_SHARD`].
    pub(crate) fn group(&self, shard: ShardId) -> Option<&Arc<dyn StoreShard>> {
        match &self.etcd {
            Some(etcd) if shard == ETCD_SHARD => etcd.group(ShardId::new(0)),
            _ => self.sharded.shard(shard),
        }
    }

    /// Returns every shard, and the etcd keyspace.
    pub(crate) fn groups(&self) -> Vec<&Arc<dyn StoreShard>> {
        self.keyspaces().flat_map(Self::iter).map(|(_, group)| group).collect()
    }

    /// Returns this store, and that of the etcd keyspace.
    pub(crate) fn keyspaces(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.etcd.as_deref())
    }

    /// Reads a page of one shard's keys in any range. Returns `None` if the range lies within a
    /// partition of another shard, for which the shard itself would return `Moved`.
    pub(crate) async fn scan_shard(
        &self,
        shard: ShardId,
        request: ScanRequest,
    ) -> Result<Option<ScanPage>, BackupError> {
        let missing = || BackupError::Bug(format!("there is no shard {shard}"));
        let store = self.sharded.shard(shard).ok_or_else(missing)?;
        if !self.router().shards_for_range(&request.range).contains(shard) {
            return Ok(None);
        }
        Ok(Some(store.scan(request).await?))
    }

    /// Says which shard owns a key.
    pub(crate) fn router(&self) -> Router {
        self.sharded.router()
    }

    /// Every shard, in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (ShardId, &Arc<dyn StoreShard>)> {
        let shards = self.router().count().shards();
        shards.filter_map(|shard| Some((shard, self.sharded.shard(shard)?)))
    }
}
