//! Access to single shards, and the discovery of the cluster's topology.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::{
    ControlError, ControlRequest, ControlResponse, InvalidRequest, Key, Position, ReadError,
    Revision, ShardEra, ShardId, ShardMap, WatchError, runtime,
};
use aspen_sharding::{ShardedStore, Topology};

use crate::routing::topology_cache::{CachedTopology, ListedTopologies};
use crate::{Client, ShardClient};

/// How long after the cluster was asked its topology is trusted to be the latest.
const TOPOLOGY_TRUSTED: Duration = Duration::from_secs(1);

impl Client {
    /// Returns the sharded store behind this client's [`aspen_core::KeyValueStore`] implementation.
    /// It gives access to the individual shards, and its reads, scans and watches report the
    /// revision of each shard.
    ///
    /// The first call fetches the shard map from the cluster. If a key has moved, the store returns
    /// [`ReadError::Moved`], and the next call fetches the map again and returns the new shards.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn sharded(&self) -> Result<&ShardedStore<ShardClient>, ReadError> {
        self.topology().await.map(|topology| &topology.sharded)
    }

    /// Returns a sharded store for the given shard map, which may be a current, past or future map
    /// of the cluster. The client's own requests keep using its current map.
    ///
    /// # Errors
    /// Returns [`ReadError::Bug`] if the map is invalid: it has no active shard, or two shards
    /// share a group.
    pub fn sharded_at(&self, map: &ShardMap) -> Result<ShardedStore<ShardClient>, ReadError> {
        let store = self.store_of(map)?;
        self.shared.routes.learn_shards(map);
        Ok(store)
    }

    /// The cached topology; asks the cluster when there is none, or a node has named a later epoch.
    pub(crate) async fn topology(&self) -> Result<&Arc<CachedTopology>, ReadError> {
        if let Some(topology) = self.trusted_topology() {
            return Ok(topology);
        }
        let began = runtime::now();
        let mut last = self.shards.attempt.lock().await;
        if let Some(topology) = self.trusted_topology() {
            return Ok(topology);
        }
        if let Some((_, outcome)) = last.as_ref().filter(|(asked, _)| *asked > began) {
            outcome.clone()?;
        } else {
            let asked = runtime::now();
            let outcome = self.learn().await.map(|_| ());
            *last = Some((asked, outcome.clone()));
            outcome?;
        }
        self.shards.latest().ok_or_else(no_shards)
    }

    /// The cached topology, unless a node has named a later epoch.
    fn trusted_topology(&self) -> Option<&Arc<CachedTopology>> {
        let latest_epoch = self.shared.latest_epoch();
        self.shards.latest().filter(|topology| topology.epoch() >= latest_epoch)
    }

    /// The topology for a request, which may read at a revision. While none is known, an invalid
    /// request is refused before the cluster is asked; otherwise the request is checked where it is
    /// executed.
    pub(crate) async fn topology_for(
        &self,
        at: Option<Revision>,
        check: impl FnOnce() -> Result<(), InvalidRequest>,
    ) -> Result<&Arc<CachedTopology>, ReadError> {
        if self.shards.latest().is_none() {
            check()?;
        }
        let present = self.topology().await?;
        at.map_or(Ok(present), |revision| self.shards.at(revision))
    }

    /// The topology to which a position belongs. It may come from a process that knows later shards
    /// than this client, which therefore asks the cluster, unless it did so a moment ago.
    pub(crate) async fn topology_of(
        &self,
        position: &Position,
    ) -> Result<&Arc<CachedTopology>, ReadError> {
        if !self.shards.was_asked_within(TOPOLOGY_TRUSTED) {
            self.learn().await?;
        }
        self.known_topology_of(position)
    }

    /// The topology to which a position belongs, of those that the client knows.
    ///
    /// # Errors
    /// `Compacted` when it is of earlier ones; `Invalid` when it is of two.
    pub(crate) fn known_topology_of(
        &self,
        position: &Position,
    ) -> Result<&Arc<CachedTopology>, ReadError> {
        let (first, last) = match position {
            Position::Sole(revision) => (*revision, *revision),
            Position::OfShards(revisions) => {
                let revisions = || revisions.iter().map(|(_, revision)| revision);
                (revisions().min().unwrap_or_default(), revisions().max().unwrap_or_default())
            }
        };
        let topology = self.shards.at(first)?;
        match Arc::ptr_eq(topology, self.shards.at(last)?) {
            true => Ok(topology),
            false => Err(InvalidRequest::new(format!(
                "position {position}: it mixes revisions from before and after a resize"
            ))
            .into()),
        }
    }

    /// Returns a client for one shard.
    ///
    /// # Errors
    /// Returns `Invalid` if the shard does not exist. For other errors, see [`Client::sharded`].
    pub async fn shard(&self, shard: ShardId) -> Result<ShardClient, ReadError> {
        self.topology().await?.shard(shard).cloned()
    }

    /// Returns a client for the shard that owns `key`. Code that stays within the key's partition
    /// can use all single-shard features: leases, watches from a revision and reads at a revision.
    /// After a resize, the returned client rejects requests as moved; call this again to get the
    /// new shard.
    ///
    /// # Errors
    /// See [`Client::sharded`].
    pub async fn shard_for_key(&self, key: &Key) -> Result<ShardClient, ReadError> {
        Ok((**self.sharded().await?.store_for_key(key)).clone())
    }

    /// The only shard, for `what` belongs to one shard.
    pub(crate) async fn only_shard(&self, what: &str) -> Result<&ShardClient, ReadError> {
        let sharded = self.sharded().await?;
        sharded.only().map(|only| &**only).ok_or_else(|| {
            let count = sharded.router().count().get();
            let detail = format!(
                "{what} applies to one shard, but the store has {count}: give one per shard, such \
                 as 0:17,1:42, or specify the shard"
            );
            InvalidRequest::new(detail).into()
        })
    }

    /// Asks the cluster for its topology.
    pub(crate) async fn learn(&self) -> Result<&Arc<CachedTopology>, ReadError> {
        let asked = runtime::now();
        let map = match self.ask(ControlRequest::Shards).await? {
            ControlResponse::Shards(map) => *map,
            other => return Err(unexpected("Shards", &other)),
        };
        let topology = CachedTopology::new(map.epoch, Revision::ZERO, self.sharded_at(&map)?);
        let is_known = self.shards.latest().is_some_and(|known| known.has_groups_of(&topology));
        // Clusters whose number of shards has never changed may not know the other request.
        let has_past = map.shards.iter().any(|shard| shard.group.generation() > 0);
        match has_past && !is_known {
            true => drop(self.list_topologies().await?),
            false => drop(self.shards.learn(vec![topology])),
        }
        self.shards.asked_at(asked);
        self.shards.latest().ok_or_else(no_shards)
    }

    /// Asks the cluster for its topology and for those before it that it still knows.
    pub(crate) async fn list_topologies(&self) -> Result<ListedTopologies, ReadError> {
        let asked = runtime::now();
        let eras = match self.ask(ControlRequest::ShardEras).await? {
            ControlResponse::ShardEras(eras) => eras,
            other => return Err(unexpected("ShardEras", &other)),
        };
        let topology = |era: &ShardEra| {
            let sharded = self.sharded_at(&era.map)?;
            Ok(CachedTopology::new(era.map.epoch, era.since, sharded))
        };
        let topologies: Result<Vec<_>, ReadError> = eras.iter().map(topology).collect();
        self.shards.learn(topologies?);
        let earliest = eras.first().map_or(Revision::ZERO, |era| era.since);
        Ok(ListedTopologies { asked, earliest })
    }

    async fn ask(&self, request: ControlRequest) -> Result<ControlResponse, ReadError> {
        self.shared.control(request).await.map_err(unknown)
    }

    fn store_of(&self, map: &ShardMap) -> Result<ShardedStore<ShardClient>, ReadError> {
        let bug = |error: &dyn std::fmt::Display| ReadError::Bug(format!("shards: {error}"));
        let topology = Topology::try_from(map).map_err(|error| bug(&error))?;
        let count = topology.router().count();
        let placements = count.shards().filter_map(|shard| topology.placement(shard));
        let shard = |placement: &aspen_sharding::ShardPlacement| {
            ShardClient::new(&self.shared, placement.group).into()
        };
        ShardedStore::new(placements.map(shard).collect()).map_err(|error| bug(&error))
    }
}

fn no_shards() -> ReadError {
    ReadError::Unavailable("the node that was asked knows no shards".to_owned())
}

fn unexpected(request: &str, answer: &ControlResponse) -> ReadError {
    ReadError::Bug(format!("unexpected answer to {request}: {answer:?}"))
}

/// The error when the shards are unknown. Nodes answer this request at once, so other failures mean
/// that none answered in time.
fn unknown(error: ControlError) -> ReadError {
    match error {
        ControlError::Denied(detail) => ReadError::Denied(detail),
        ControlError::Invalid(detail) => InvalidRequest::new(detail).into(),
        ControlError::Bug(detail) => ReadError::Bug(detail),
        ControlError::Unavailable(detail) | ControlError::Timeout(detail) => {
            ReadError::Timeout(detail)
        }
        error @ (ControlError::NotLeader(_) | ControlError::NoSuchGroup(_)) => {
            ReadError::Timeout(error.to_string())
        }
    }
}

/// The same error for a watch.
pub(crate) fn watch_unsent(error: ReadError) -> WatchError {
    match error {
        ReadError::Denied(detail) => WatchError::Denied(detail),
        ReadError::Invalid(invalid) => invalid.into(),
        ReadError::Bug(detail) => WatchError::Bug(detail),
        ReadError::Moved(moved) => WatchError::Moved(moved),
        ReadError::Compacted { requested, horizon } => {
            WatchError::Compacted { requested, oldest: horizon.next() }
        }
        other => WatchError::Unavailable(other.to_string()),
    }
}
