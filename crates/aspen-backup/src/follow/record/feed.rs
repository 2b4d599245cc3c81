//! The changes and the consistent states of a store, with its etcd keyspace as one more shard.

use std::sync::Arc;

use aspen_core::request::credentials::Credentials;
use aspen_core::{KeyRange, ShardId, Shards, WatchError, WatchRequest, runtime};
use aspen_sharding::{ShardedUpdate, ShardedWatchStream};
use futures_util::future::{OptionFuture, try_join};

use crate::follow::layout::segment::Revisions;
use crate::{BackupError, ETCD_SHARD, StoreShards};

/// A consistent state.
#[derive(Clone)]
pub(crate) struct Point {
    pub(crate) time_ms: u64,
    pub(crate) revisions: Revisions,
    pub(crate) credentials: Option<Arc<Credentials>>,
}

impl Point {
    /// Returns the current state, or `None` if the cluster has gained an etcd keyspace.
    pub(crate) async fn current(store: &StoreShards) -> Result<Option<Self>, BackupError> {
        let mut revisions = store.whole.snapshot(&KeyRange::all()).await?;
        if let Some(etcd) = &store.etcd {
            let etcd = etcd.whole.snapshot(&KeyRange::all()).await?;
            revisions.extend(etcd.into_values().map(|revision| (ETCD_SHARD, revision)));
        }
        let point = Self { time_ms: runtime::unix_time_ms(), revisions, credentials: None };
        let Some(cluster) = &store.cluster else { return Ok(Some(point)) };
        let is_complete = async { Ok(store.etcd.is_some() || !cluster.has_etcd().await?) };
        let (is_complete, credentials) = try_join(is_complete, cluster.credentials(false)).await?;
        Ok(is_complete.then_some(Self { credentials, ..point }))
    }

    pub(crate) fn has_state_of(&self, other: &Self) -> bool {
        self.revisions == other.revisions && self.credentials == other.credentials
    }
}

/// A watch of everything.
pub(crate) struct Feed {
    shards: ShardedWatchStream,
    etcd: Option<ShardedWatchStream>,
}

impl Feed {
    pub(crate) async fn after(
        store: &StoreShards,
        mut revisions: Revisions,
    ) -> Result<Self, WatchError> {
        let etcd = match store.etcd.as_ref().zip(revisions.remove(&ETCD_SHARD)) {
            Some((etcd, revision)) => {
                Some(watch(etcd, [(ShardId::new(0), revision)].into()).await?)
            }
            None => None,
        };
        Ok(Self { shards: watch(store, revisions).await?, etcd })
    }

    /// Dropping the future loses nothing.
    pub(crate) async fn next(&mut self) -> Result<ShardedUpdate, WatchError> {
        let etcd = OptionFuture::from(self.etcd.as_mut().map(|etcd| etcd.next()));
        let update = tokio::select! {
            biased;
            Some(update) = etcd => update.map(|etcd| ShardedUpdate { shard: ETCD_SHARD, ..etcd }),
            update = self.shards.next() => update,
        };
        update.map_err(|error| error.error)
    }

    pub(crate) fn position(&self) -> Revisions {
        let mut position: Revisions = self.shards.position().iter().collect();
        if let Some(etcd) = &self.etcd {
            position.extend(etcd.position().iter().map(|(_, revision)| (ETCD_SHARD, revision)));
        }
        position
    }
}

async fn watch(store: &StoreShards, after: Revisions) -> Result<ShardedWatchStream, WatchError> {
    let request = WatchRequest::new(KeyRange::all()).with_progress();
    let after = (!runtime::planted("backup-misses-changes")).then(|| after.into());
    store.sharded.watch_shards(request, after.as_ref()).await.map_err(|error| error.error)
}
