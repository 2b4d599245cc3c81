//! The store with the shards of one topology, whatever becomes of their number.

use aspen_core::turn::Turns;
use aspen_core::{
    GatherReply, GatherRequest, KeyRange, KeyValueStore, Position, ReadError, ReadReply,
    ReadRequest, Revision, ScanPage, ScanRequest, ShardId, Shards, TransactionOutcome, Watch,
    WatchError, WatchRequest, WatchStream, WriteCommand, WriteError,
};
use async_trait::async_trait;

use crate::routing::topology_cache::CachedTopology;

/// When the number of shards changes, these go on answering reads at a revision, and refuse others
/// as moved.
#[async_trait]
impl KeyValueStore for CachedTopology {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        match self.sharded.only() {
            Some(shard) => shard.read_keys(request).await,
            None => self.cross_shard().read(request).await,
        }
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        match self.sharded.only() {
            Some(shard) => shard.scan_page(request).await,
            None => self.cross_shard().scan(request).await,
        }
    }

    async fn scan_first(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        match self.sharded.only() {
            Some(shard) => shard.scan_page(request).await,
            None => self.cross_shard().scan_first(request).await,
        }
    }

    async fn gather(
        &self,
        request: &GatherRequest,
        at: Option<Revision>,
    ) -> Result<Option<GatherReply>, ReadError> {
        match self.sole_shard(&request.within) {
            Some(shard) => self.shard(shard)?.gather_once(request, at).await,
            None => Ok(None),
        }
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        match self.sharded.only() {
            Some(shard) => shard.write_once(command).await,
            None => self.cross_shard().write(command).await,
        }
    }

    fn sole_shard(&self, range: &KeyRange) -> Option<ShardId> {
        self.sharded.sole_shard(range)
    }

    fn shards(&self) -> Option<&dyn Shards> {
        self.cross_shard().shards()
    }

    fn cluster_time_ms(&self) -> u64 {
        self.sharded.cluster_time_ms()
    }

    fn turns(&self, shard: ShardId) -> Option<&dyn Turns> {
        self.sharded.shard(shard)?.turns(shard)
    }
}

impl CachedTopology {
    /// Watches these shards until they have told their last change.
    pub(crate) async fn watch(&self, request: WatchRequest) -> Result<WatchStream, WatchError> {
        match self.sharded.only() {
            Some(shard) => shard.begin_watch(request).await,
            None => self.cross_shard().watch(request).await,
        }
    }

    /// The same after a position, which has a revision of each shard of the range.
    pub(crate) async fn watch_after(
        &self,
        request: WatchRequest,
        position: &Position,
    ) -> Result<WatchStream, WatchError> {
        self.cross_shard().watch_after(request, position).await
    }
}
