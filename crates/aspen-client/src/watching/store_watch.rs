//! Watches of the whole store, which go on when the number of shards changes.

use std::sync::Arc;

use aspen_core::{
    ClusterId, Position, ReadError, Revision, ShardId, ShardRevisions, Watch, WatchBatch,
    WatchError, WatchRequest, WatchSource, WatchStream, runtime,
};
use async_trait::async_trait;

use crate::Client;
use crate::error::closed_reason;
use crate::retry::backoff::backoff;
use crate::retry::rerouting::retry_moved;
use crate::routing::shards::watch_unsent;
use crate::routing::topology_cache::{CachedTopology, ListedTopologies};

/// A watch of the shards of one topology after the other: the next ones begin where the last ones
/// have told everything, so that no change is missing and none comes twice.
struct StoreWatch {
    client: Client,
    /// What is watched; where the watch begins is in `after`.
    request: WatchRequest,
    /// Where the watch was to begin. The shards that are watched first may be earlier ones.
    after: Option<Position>,
    topology: Arc<CachedTopology>,
    stream: WatchStream,
}

impl StoreWatch {
    /// Goes on with the shards that have the keys of the present ones. When it is cancelled, the
    /// present stream has still ended, and this begins again.
    async fn go_on(&mut self) -> Result<(), WatchError> {
        let reached = self.stream.position().map_or(self.topology.since, |at| at.revision());
        let next = self.client.topology_after(&self.topology, reached).await?;
        let shards = next.sharded.router().shards_for_range(&self.request.range);
        let start: ShardRevisions =
            shards.iter().map(|shard| (shard, self.start_in(&next, shard))).collect();
        let stream = next.watch_after(self.request.clone(), &start.into()).await?;
        (self.topology, self.stream) = (next, stream);
        Ok(())
    }

    /// The revision after which a shard is watched: above it is all that was written there, unless
    /// the watch was to begin later.
    fn start_in(&self, topology: &CachedTopology, shard: ShardId) -> Revision {
        let after = match &self.after {
            None => None,
            Some(Position::Sole(revision)) => Some(*revision),
            Some(Position::OfShards(revisions)) => revisions.get(shard),
        };
        after.unwrap_or_default().max(topology.since)
    }
}

#[async_trait]
impl WatchSource for StoreWatch {
    async fn next_batch(&mut self) -> Result<WatchBatch, WatchError> {
        loop {
            match self.stream.next_batch().await {
                Err(WatchError::Moved(_)) => self.go_on().await?,
                taken => return taken,
            }
        }
    }

    fn position(&self) -> Option<Position> {
        self.stream.position()
    }

    fn shard(&self) -> Option<ShardId> {
        self.stream.shard()
    }
}

impl Client {
    fn store_watch(
        &self,
        request: WatchRequest,
        after: Option<Position>,
        topology: &Arc<CachedTopology>,
        stream: WatchStream,
    ) -> WatchStream {
        let request = WatchRequest { from: None, ..request };
        let (client, topology) = (self.clone(), topology.clone());
        WatchStream::new(StoreWatch { client, request, after, topology, stream })
    }

    async fn watch_newest(&self, request: WatchRequest) -> Result<WatchStream, WatchError> {
        let topology = self.topology().await.map_err(watch_unsent)?;
        let stream = topology.watch(request.clone()).await?;
        Ok(self.store_watch(request, None, topology, stream))
    }

    async fn watch_from(
        &self,
        request: WatchRequest,
        from: Revision,
    ) -> Result<WatchStream, WatchError> {
        self.topology().await.map_err(watch_unsent)?;
        let topology = self.shards.at(from).map_err(watch_unsent)?;
        // Revision `since` itself is of no change.
        let first = from.max(topology.since.next());
        let stream = topology.watch(request.clone().from(first)).await?;
        let after = Position::Sole(Revision::new(from.get().saturating_sub(1)));
        Ok(self.store_watch(request, Some(after), topology, stream))
    }

    async fn watch_after_position(
        &self,
        request: WatchRequest,
        position: &Position,
    ) -> Result<WatchStream, WatchError> {
        self.topology().await.map_err(watch_unsent)?;
        let topology = self.known_topology_of(position).map_err(watch_unsent)?;
        let stream = topology.watch_after(request.clone(), position).await?;
        Ok(self.store_watch(request, Some(position.clone()), topology, stream))
    }

    /// Whether the cluster has later shards than this client knew.
    async fn has_later_shards(&self) -> bool {
        let known = self.shards.latest().cloned();
        let latest = self.learn().await;
        latest.is_ok_and(|latest| !known.is_some_and(|known| Arc::ptr_eq(&known, latest)))
    }

    /// The topology after one whose shards have told their last changes, up to the revision
    /// `reached`. Waits until the cluster names it.
    async fn topology_after(
        &self,
        ended: &CachedTopology,
        reached: Revision,
    ) -> Result<Arc<CachedTopology>, WatchError> {
        let mut pauses = backoff(&self.shared.options);
        loop {
            match self.list_after(runtime::now()).await {
                // Then it is not certain that the shards have told everything: they say the same
                // when their history is forgotten.
                Ok(ListedTopologies { earliest, .. }) if ended.since < earliest => {
                    let (requested, oldest) = (reached.next(), earliest.next());
                    return Err(WatchError::Compacted { requested, oldest });
                }
                Ok(_) => {
                    if let Some(next) = ended.next() {
                        return Ok(next.clone());
                    }
                }
                Err(error @ (ReadError::Denied(_) | ReadError::Invalid(_) | ReadError::Bug(_))) => {
                    return Err(watch_unsent(error));
                }
                Err(_) if self.shared.is_closed() => {
                    return Err(WatchError::Closed(closed_reason()));
                }
                Err(_) => {}
            }
            runtime::sleep(pauses.pause()).await;
        }
    }

    /// Which topologies the cluster knows, as it said after an instant. Watches that go on together
    /// share the answer.
    async fn list_after(&self, instant: runtime::Instant) -> Result<ListedTopologies, ReadError> {
        let mut last = self.shards.listed.lock().await;
        if let Some(listed) = last.filter(|listed| listed.asked > instant) {
            return Ok(listed);
        }
        let listed = self.list_topologies().await?;
        *last = Some(listed);
        Ok(listed)
    }
}

#[async_trait]
impl Watch for Client {
    fn cluster_id(&self) -> Option<ClusterId> {
        Some(self.shared.cluster)
    }

    async fn watch(&self, request: WatchRequest) -> Result<WatchStream, WatchError> {
        request.validate()?;
        let Some(from) = request.from else {
            return retry_moved(&self.shared.options, || self.watch_newest(request.clone())).await;
        };
        match self.watch_from(request.clone(), from).await {
            Err(WatchError::Invalid(_)) if self.has_later_shards().await => {
                self.watch_from(request, from).await
            }
            begun => begun,
        }
    }

    async fn watch_after(
        &self,
        request: WatchRequest,
        position: &Position,
    ) -> Result<WatchStream, WatchError> {
        request.validate()?;
        match self.watch_after_position(request.clone(), position).await {
            Err(WatchError::Invalid(_)) if self.has_later_shards().await => {
                self.watch_after_position(request, position).await
            }
            begun => begun,
        }
    }
}
