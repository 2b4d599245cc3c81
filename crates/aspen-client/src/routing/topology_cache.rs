//! Cache of the cluster's topologies: its shards as the client knows them.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{GroupId, InvalidRequest, Pins, ReadError, Revision, ShardId};
use aspen_sharding::ShardedStore;
use aspen_txn::CrossShardStore;
use parking_lot::Mutex;

use crate::ShardClient;

/// The shards of one topology. Another one follows when their number changes, not when replicas
/// move.
pub(crate) struct CachedTopology {
    /// The latest epoch for which it is known to be valid.
    epoch: AtomicU64,
    /// What was written to these shards is above this revision, and what was written to earlier
    /// ones below it.
    pub(crate) since: Revision,
    pub(crate) sharded: ShardedStore<ShardClient>,
    /// The same shards as one transactional store, created on first use.
    cross_shard: OnceLock<CrossShardStore<ShardClient>>,
    next: OnceLock<Arc<CachedTopology>>,
}

impl CachedTopology {
    pub(crate) fn new(epoch: u64, since: Revision, sharded: ShardedStore<ShardClient>) -> Self {
        let (cross_shard, next) = (OnceLock::new(), OnceLock::new());
        Self { epoch: epoch.into(), since, sharded, cross_shard, next }
    }

    pub(crate) fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::Relaxed)
    }

    /// The shards as one store whose reads, writes and transactions may touch several.
    pub(crate) fn cross_shard(&self) -> &CrossShardStore<ShardClient> {
        self.cross_shard.get_or_init(|| CrossShardStore::over(&self.sharded))
    }

    /// The leases and pins of its shards.
    pub(crate) fn pins(&self) -> &dyn Pins {
        match self.sharded.only() {
            Some(shard) => &**shard,
            None => self.cross_shard(),
        }
    }

    /// One of its shards.
    ///
    /// # Errors
    /// `Invalid` when there is no such shard.
    pub(crate) fn shard(&self, shard: ShardId) -> Result<&ShardClient, ReadError> {
        self.sharded.shard(shard).map(|found| &**found).ok_or_else(|| {
            let count = self.sharded.router().count().get();
            let detail =
                format!("there is no shard {shard}; the store has {count}, numbered from 0");
            InvalidRequest::new(detail).into()
        })
    }

    /// The topology after it, if it is known.
    pub(crate) fn next(&self) -> Option<&Arc<Self>> {
        self.next.get()
    }

    /// Whether another has the same groups.
    pub(crate) fn has_groups_of(&self, other: &Self) -> bool {
        self.groups().eq(other.groups())
    }

    fn groups(&self) -> impl Iterator<Item = GroupId> {
        let shards = self.sharded.router().count().shards();
        shards.filter_map(|shard| self.sharded.shard(shard).map(|store| store.group()))
    }
}

/// A linked list of topologies, the earliest first: those that the cluster still knew when it was
/// first asked, and all later ones. Earlier shards finish the requests that began with them, and
/// answer about their history.
#[derive(Default)]
pub(crate) struct TopologyCache {
    first: OnceLock<Arc<CachedTopology>>,
    learning: Mutex<()>,
    /// When the cluster was last asked for the present topology.
    asked: Mutex<Option<Instant>>,
    /// The last attempt to learn it, and when that began. Requests that need it at the same time
    /// share one.
    pub(crate) attempt: tokio::sync::Mutex<Option<(Instant, Result<(), ReadError>)>>,
    /// The last answer to which topologies the cluster still knows.
    pub(crate) listed: tokio::sync::Mutex<Option<ListedTopologies>>,
}

/// The topologies that the cluster knows are contiguous: the earliest is forgotten first.
#[derive(Clone, Copy)]
pub(crate) struct ListedTopologies {
    /// When the cluster was asked.
    pub(crate) asked: Instant,
    /// [`CachedTopology::since`] of the earliest.
    pub(crate) earliest: Revision,
}

impl TopologyCache {
    /// The latest topology, if any is known.
    pub(crate) fn latest(&self) -> Option<&Arc<CachedTopology>> {
        self.all().last()
    }

    /// The topology to which a revision belongs.
    ///
    /// # Errors
    /// [`ReadError::Compacted`] when it is earlier than all that are known.
    pub(crate) fn at(&self, revision: Revision) -> Result<&Arc<CachedTopology>, ReadError> {
        let found = self.all().take_while(|topology| topology.since <= revision).last();
        found.ok_or_else(|| {
            let horizon = self.first.get().map_or(Revision::ZERO, |first| first.since);
            ReadError::Compacted { requested: revision, horizon }
        })
    }

    /// Notes when the cluster was asked for the present topology.
    pub(crate) fn asked_at(&self, asked: Instant) {
        *self.asked.lock() = Some(asked);
    }

    /// Whether the cluster was asked for the present topology within some time.
    pub(crate) fn was_asked_within(&self, time: Duration) -> bool {
        let asked = *self.asked.lock();
        asked.is_some_and(|asked| runtime::now().saturating_duration_since(asked) < time)
    }

    fn all(&self) -> impl Iterator<Item = &Arc<CachedTopology>> {
        std::iter::successors(self.first.get(), |topology| topology.next())
    }

    /// Adds topologies, the earliest first, unless later ones are known; returns the latest.
    pub(crate) fn learn(&self, topologies: Vec<CachedTopology>) -> Option<&Arc<CachedTopology>> {
        let _learning = self.learning.lock();
        for topology in topologies {
            match self.latest() {
                None => drop(self.first.set(Arc::new(topology))),
                Some(known) if known.epoch() >= topology.epoch() => {}
                Some(known) if known.has_groups_of(&topology) => {
                    known.epoch.store(topology.epoch(), Ordering::Relaxed);
                }
                Some(known) => drop(known.next.set(Arc::new(topology))),
            }
        }
        self.latest()
    }
}
