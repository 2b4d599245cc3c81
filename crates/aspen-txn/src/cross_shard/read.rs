//! Reads and scans that return one state of several shards.
//!
//! They read each shard, and then validate that nothing has changed. If something has, they read
//! again at a snapshot.

use aspen_core::access::KeySet;
use aspen_core::{
    Consistency, KeyRange, KeyValueStore, Participant, Projection, ReadError, ReadReply,
    ReadRequest, Rejection, Revision, ScanPage, ScanRequest, Shards, WriteError, WriteFailure,
    runtime,
};

use super::CrossShardStore;
use crate::shard_access::Revisions;

/// How many states a read tries if each is compacted before it has been read.
const STATES_TRIED_MAX: u32 = 8;

impl<S: Participant + ?Sized + 'static> CrossShardStore<S> {
    pub(super) async fn read_one_state(
        &self,
        request: ReadRequest,
    ) -> Result<ReadReply, ReadError> {
        if !needs_one_state(request.consistency) || !self.spans_shards(&request) {
            return self.routed.read(request).await;
        }
        // Boxed, so that reads of one shard do not pay for the size of this future.
        Box::pin(retry_compacted(|| self.read_across(&request))).await
    }

    fn spans_shards(&self, request: &ReadRequest) -> bool {
        let mut shards = request.keys.iter().map(|key| self.router().shard_for_key(key.as_bytes()));
        request.keys.len() > 1
            && shards.next().is_some_and(|first| shards.any(|shard| shard != first))
    }

    async fn read_across(&self, request: &ReadRequest) -> Result<ReadReply, ReadError> {
        let read = self.routed.read_shards(request.clone()).await?;
        let keys = request.keys.iter().map(KeyRange::single).collect();
        let values = if self.is_valid(&keys, &read.revisions.into()).await? {
            read.values
        } else {
            self.read_at(request.keys.clone(), &self.snapshot_to_read(&keys).await?).await?.found
        };
        Ok(ReadReply { revision: Revision::OF_SEVERAL_SHARDS, values })
    }

    pub(super) async fn scan_one_state(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        if !needs_one_state(request.effective_consistency())
            || self.sole_shard(&request.range).is_some()
        {
            return self.routed.scan(request).await;
        }
        request.validate()?;
        Box::pin(retry_compacted(|| self.scan_across(&request))).await
    }

    async fn scan_across(&self, request: &ScanRequest) -> Result<ScanPage, ReadError> {
        // Later pages read the same revisions, so these must be a state of the whole range.
        let keys = request.range.clone().into();
        // A count is too expensive to repeat.
        if request.projection != Projection::CountOnly {
            let read = self.routed.scan_shards(request.clone()).await?;
            if self.is_valid(&keys, &read.revisions.into()).await? {
                return Ok(read.page);
            }
        }
        Ok(self.scan_at(request.clone(), &self.snapshot_to_read(&keys).await?).await?.found)
    }

    pub(super) async fn is_valid(&self, keys: &KeySet, at: &Revisions) -> Result<bool, ReadError> {
        self.is_one_state(keys, at).await.map_err(WriteError::into_read_error)
    }

    /// Takes a snapshot for a read. A restore refuses its locks along with all writes, and keeps no
    /// history. No revisions are returned then, so that each shard is read as it is.
    pub(super) async fn snapshot_to_read(&self, keys: &KeySet) -> Result<Revisions, ReadError> {
        match self.snapshot_of_keys(keys, &[]).await {
            Err(WriteError { failure: WriteFailure::Rejected(Rejection::Invalid(_)), .. }) => {
                Ok(Revisions::new())
            }
            snapshot => snapshot.map_err(WriteError::into_read_error),
        }
    }
}

pub(super) fn needs_one_state(consistency: Consistency) -> bool {
    matches!(consistency, Consistency::Linearizable | Consistency::Lease)
        && !runtime::planted("read-of-two-moments")
}

/// Repeats a read that names no revision, if the one chosen for it is compacted.
pub(super) async fn retry_compacted<T, F>(read: impl Fn() -> F) -> Result<T, ReadError>
where
    F: Future<Output = Result<T, ReadError>>,
{
    for _ in 0..STATES_TRIED_MAX {
        match read().await {
            Err(ReadError::Compacted { .. }) => {}
            result => return result,
        }
    }
    Err(ReadError::Unavailable("the history is compacted faster than it is read".to_owned()))
}
