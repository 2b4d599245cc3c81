//! The interfaces of the store for its users and its operators.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;

use crate::pacing::{Clients, ClusterLatencies};
use crate::turn::Turns;
use crate::{
    ControlError, GatherReply, GatherRequest, GroupId, GroupMetrics, InvalidRequest, Key, KeyRange,
    KeyValue, NodeId, NodeRecord, Position, ReadError, ReadReply, ReadRequest, Revision, ScanPage,
    ScanRequest, ShardId, Shards, TransactionOutcome, Value, WriteCommand, WriteError,
};

/// An ordered, transactional key-value store.
///
/// In memory, embedded in a node or behind a remote cluster, the semantics and limits are the same.
#[async_trait]
pub trait KeyValueStore: Send + Sync {
    /// Reads keys at one revision.
    ///
    /// # Errors
    /// See [`ReadError`]. A read never returns a partial result.
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError>;

    /// Reads a page of a range.
    ///
    /// # Errors
    /// See [`ReadError`].
    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError>;

    /// Reads the first page of a range, for a caller that needs no further page. Its cursor only
    /// shows that there may be more keys, and must not be followed.
    ///
    /// On several shards, [`KeyValueStore::scan`] needs one state of the whole range, and may
    /// briefly lock it. This method locks nothing because of keys beyond its page. A store that
    /// wraps another should forward it.
    ///
    /// # Errors
    /// See [`ReadError`].
    async fn scan_first(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.scan(request).await
    }

    /// Answers as much of a request as it can in one round trip, at a revision or else
    /// linearizably. With `None`, the caller makes ordinary reads. A store that wraps another
    /// should forward it.
    ///
    /// # Errors
    /// Only if those would fail too; see [`ReadError`].
    async fn gather(
        &self,
        request: &GatherRequest,
        at: Option<Revision>,
    ) -> Result<Option<GatherReply>, ReadError> {
        let _ = (request, at);
        Ok(None)
    }

    /// Runs a write, atomically, exactly once.
    ///
    /// A failed compare is not an error: `succeeded` is false and the failure branch ran. A failed
    /// read conflict is an error.
    ///
    /// # Errors
    /// See [`WriteError`], which says whether the write may have happened.
    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError>;

    /// Fetches the number of shards if it is not yet known. Until then,
    /// [`KeyValueStore::sole_shard`] returns `None`. Every request does this automatically.
    ///
    /// # Errors
    /// See [`ReadError`].
    async fn learn_shards(&self) -> Result<(), ReadError> {
        Ok(())
    }

    /// Returns the shard that holds every key in a range, or `None` if the range may span several.
    ///
    /// Revisions are comparable only within a shard. Before reading at a revision that an earlier
    /// read returned, use this method to check that both reads address the same shard. A store with
    /// one group is a single shard, and returns shard 0. A store that wraps another must forward
    /// this method, [`KeyValueStore::learn_shards`] and [`KeyValueStore::shards`]: transactions
    /// that mistake several shards for one are not isolated.
    fn sole_shard(&self, range: &KeyRange) -> Option<ShardId>;

    /// Returns the store's shards if it can commit cross-shard transactions, or `None` if it cannot
    /// or has only one shard.
    fn shards(&self) -> Option<&dyn Shards> {
        None
    }

    /// Returns the queue in which a shard's contending transactions take turns. Without one, they
    /// retry after a backoff. A store that wraps another should forward this method.
    fn turns(&self, shard: ShardId) -> Option<&dyn Turns> {
        let _ = shard;
        None
    }

    /// Returns the latencies by which background work [paces](crate::pacing) itself. Without them,
    /// it runs at full speed. They are empty if no node can tell at the moment. A store that wraps
    /// another should forward this method.
    async fn latencies(&self, clients: Clients) -> Option<ClusterLatencies> {
        let _ = clients;
        None
    }

    /// Returns the Unix time in milliseconds for anything that other clients compare with theirs.
    /// A client whose own clock is wrong uses that of the nodes, once it has learned the shards.
    /// A store that wraps another should forward this method.
    fn cluster_time_ms(&self) -> u64 {
        crate::runtime::unix_time_ms()
    }

    /// Returns a view of this store with a fixed set of shards: the current ones, or those at a
    /// position. Related requests, such as those of a transaction, need it in case of a concurrent
    /// resize: reads at a revision are still served, and other requests are rejected as moved.
    /// Returns `None` if the store is never resized.
    ///
    /// A store that wraps another should wrap the returned store too. Otherwise a resize makes
    /// transactions retry and cross-shard snapshots fail.
    ///
    /// # Errors
    /// [`ReadError::Compacted`] when the shards of the position are gone; see [`ReadError`].
    async fn with_fixed_shards(
        &self,
        position: Option<&Position>,
    ) -> Result<Option<Arc<dyn KeyValueStore>>, ReadError> {
        let _ = position;
        Ok(None)
    }

    /// Reads one key, linearizably.
    ///
    /// # Errors
    /// As [`KeyValueStore::read`].
    async fn get(&self, key: Key) -> Result<Option<KeyValue>, ReadError> {
        let mut reply = self.read(ReadRequest::one(key)).await?;
        Ok(reply.values.pop().flatten())
    }

    /// Sets one key.
    ///
    /// # Errors
    /// As [`KeyValueStore::write`].
    async fn set(&self, key: Key, value: Value) -> Result<TransactionOutcome, WriteError> {
        self.write(WriteCommand::Set { key, value }).await
    }

    /// Removes one key.
    ///
    /// # Errors
    /// As [`KeyValueStore::write`].
    async fn delete(&self, key: Key) -> Result<TransactionOutcome, WriteError> {
        self.write(WriteCommand::Delete { key }).await
    }
}

/// The administrative interface of a cluster, which operates on one group at a time.
#[async_trait]
pub trait ClusterController: Send + Sync {
    /// Makes `members` the first voters of a group that has none. Idempotent for the same members.
    ///
    /// # Errors
    /// See [`ControlError`].
    async fn init(&self, group: GroupId, members: Vec<NodeRecord>) -> Result<(), ControlError>;

    /// Adds a node that receives the log without voting, and waits until it has caught up.
    ///
    /// # Errors
    /// See [`ControlError`].
    async fn add_learner(&self, group: GroupId, node: NodeRecord) -> Result<(), ControlError>;

    /// Makes exactly these nodes the voters, by joint consensus; each must be a learner or voter.
    ///
    /// # Errors
    /// See [`ControlError`].
    async fn change_membership(
        &self,
        group: GroupId,
        voters: BTreeSet<NodeId>,
    ) -> Result<(), ControlError>;

    /// Removes a node, voter or learner, from the group.
    ///
    /// # Errors
    /// See [`ControlError`].
    async fn remove_node(&self, group: GroupId, node: NodeId) -> Result<(), ControlError>;

    /// Transfers leadership to another voter.
    ///
    /// # Errors
    /// See [`ControlError`].
    async fn transfer_leader(&self, group: GroupId, to: NodeId) -> Result<(), ControlError>;

    /// Builds a snapshot and lets the log before it be purged.
    ///
    /// # Errors
    /// See [`ControlError`].
    async fn trigger_snapshot(&self, group: GroupId) -> Result<(), ControlError>;

    /// This node's view of the group.
    ///
    /// # Errors
    /// See [`ControlError`].
    async fn metrics(&self, group: GroupId) -> Result<GroupMetrics, ControlError>;

    /// The group's leader as far as this node knows.
    ///
    /// # Errors
    /// See [`ControlError`].
    async fn leader(&self, group: GroupId) -> Result<Option<NodeId>, ControlError>;
}

impl From<InvalidRequest> for WriteError {
    fn from(error: InvalidRequest) -> Self {
        Self::not_applied(error)
    }
}
