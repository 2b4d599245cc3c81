//! One shard of a cluster as a store of its own.

use std::sync::Arc;

use aspen_core::pacing::{Clients, ClusterLatencies};
use aspen_core::turn::Turns;
use aspen_core::{
    GatherReply, GatherRequest, GroupId, KeyValueStore, ReadError, ReadReply, ReadRequest,
    Revision, ScanPage, ScanRequest, TransactionOutcome, Watch, WatchError, WatchRequest,
    WatchStream, WriteCommand, WriteError,
};
use async_trait::async_trait;

use crate::routing::group::ClientGroup;
use crate::shared::Shared;

/// A client for a single shard, with all the features of one Raft group: a single sequence of
/// revisions, history, watches from a revision, leases, pins, compaction and SQL. Clones are
/// handles to the same client. A lease granted through it is valid only in this shard.
///
/// A request for a key that another shard owns fails with [`aspen_core::Moved`], which identifies
/// the owner. This also happens when shards are added to the cluster;
/// [`crate::Client::shard_for_key`] then returns the new shard.
#[derive(Clone)]
pub struct ShardClient {
    pub(crate) shared: Arc<Shared>,
    pub(crate) group: Arc<ClientGroup>,
}

impl ShardClient {
    pub(crate) fn new(shared: &Arc<Shared>, group: GroupId) -> Self {
        Self { group: shared.group(group), shared: shared.clone() }
    }

    /// Returns the Raft group that holds the shard.
    pub fn group(&self) -> GroupId {
        self.group.id
    }
}

impl std::fmt::Debug for ShardClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ShardClient").field("group", &self.group.id).finish_non_exhaustive()
    }
}

#[async_trait]
impl KeyValueStore for ShardClient {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        self.read_keys(request).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.scan_page(request).await
    }

    async fn gather(
        &self,
        request: &GatherRequest,
        at: Option<Revision>,
    ) -> Result<Option<GatherReply>, ReadError> {
        self.gather_once(request, at).await
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        self.write_once(command).await
    }

    fn sole_shard(&self, _: &aspen_core::KeyRange) -> Option<aspen_core::ShardId> {
        Some(aspen_core::ShardId::new(0))
    }

    async fn latencies(&self, clients: Clients) -> Option<ClusterLatencies> {
        self.shared.latencies(clients).await
    }

    fn cluster_time_ms(&self) -> u64 {
        self.shared.clock.now_ms()
    }

    fn turns(&self, _: aspen_core::ShardId) -> Option<&dyn Turns> {
        Some(self)
    }
}

#[async_trait]
impl Watch for ShardClient {
    async fn watch(&self, request: WatchRequest) -> Result<WatchStream, WatchError> {
        self.begin_watch(request).await
    }
}
