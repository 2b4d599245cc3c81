//! The shards of a store, each for itself and all as one.

use std::sync::Arc;

use aspen_core::{InvalidRequest, Participant, ShardId, Watch};
use aspen_sharding::{Router, ShardedStore};
use aspen_txn::CrossShardStore;

/// A shard that can be backed up and restored.
pub trait StoreShard: Participant + Watch {}

impl<S: Participant + Watch> StoreShard for S {}

/// The shards of a store, each for itself and all as one. Cheap to clone.
#[derive(Clone)]
pub struct StoreShards {
    pub(crate) sharded: ShardedStore<dyn StoreShard>,
    pub(crate) whole: Arc<CrossShardStore<dyn StoreShard>>,
    pub(crate) etcd: Option<Arc<StoreShards>>,
}

impl std::fmt::Debug for StoreShards {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.sharded.fmt(f)
    }
}

impl StoreShards {
    /// The shards of a store.
    pub fn new<S: Participant + Watch + 'static>(store: &ShardedStore<S>) -> Self {
        let sharded = store.map(|_, shard| -> Arc<dyn StoreShard> { shard.clone() });
        let whole = Arc::new(CrossShardStore::over(&sharded));
        Self { sharded, whole, etcd: None }
    }

    /// A store of one group, such as the etcd keyspace.
    pub fn single(group: impl Participant + Watch + 'static) -> Self {
        Self::new(&ShardedStore::new(vec![Arc::new(group)]).expect("one is a valid shard count"))
    }

    /// Adds the cluster's etcd keyspace, for [`crate::back_up`] and [`crate::restore`]. For a
    /// continuous backup, follow it as a [single](Self::single) store instead.
    #[must_use]
    pub fn with_etcd(self, keyspace: Option<impl Participant + Watch + 'static>) -> Self {
        Self { etcd: keyspace.map(|keyspace| Arc::new(Self::single(keyspace))), ..self }
    }

    pub(crate) fn require_one_keyspace(&self) -> Result<(), InvalidRequest> {
        let detail = "the etcd keyspace has its own continuous backup; use `StoreShards::single`";
        if self.etcd.is_some() { Err(InvalidRequest::new(detail)) } else { Ok(()) }
    }

    /// Returns every shard, and the etcd keyspace.
    pub(crate) fn groups(&self) -> Vec<&Arc<dyn StoreShard>> {
        let etcd = self.etcd.iter().flat_map(|etcd| etcd.iter());
        self.iter().chain(etcd).map(|(_, group)| group).collect()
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
