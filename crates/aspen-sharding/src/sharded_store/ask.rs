//! Concurrent requests to several shards, each read at a revision of its own.

use aspen_core::{
    Consistency, InvalidRequest, Key, KeyValueStore, ReadError, ReadReply, ReadRequest, Revision,
    ScanPage, ScanRequest, ShardId,
};
use futures_util::stream::{self, Stream, StreamExt};

use super::ShardedStore;
use crate::{ShardRevisions, ShardSet};

/// How many shards one request asks at a time. More answer sooner while many are far away, and may
/// hold that many answers in memory at once.
pub const SHARDS_ASKED_MAX: usize = 64;

/// The state at which a request reads its shards.
pub(super) enum ReadPoint<'a> {
    /// The newest, as fresh as this says.
    Newest(Consistency),
    /// The one at these revisions.
    At(&'a ShardRevisions),
}

impl ReadPoint<'_> {
    /// How to read one of the shards that are asked.
    ///
    /// # Errors
    /// [`ReadError::TooManyShards`] for one revision of several, `Invalid` when there is none of
    /// the shard.
    pub(super) fn of(&self, shard: ShardId, among: &ShardSet) -> Result<Consistency, ReadError> {
        match self {
            Self::Newest(Consistency::AtRevision(_)) if among.len() > 1 => {
                Err(ReadError::TooManyShards { shards: among.len() })
            }
            Self::Newest(consistency) => Ok(*consistency),
            Self::At(revisions) => Ok(Consistency::AtRevision(require(revisions, shard)?)),
        }
    }
}

impl<S: KeyValueStore + ?Sized> ShardedStore<S> {
    pub(super) async fn ask_read(
        &self,
        shard: ShardId,
        keys: Vec<Key>,
        consistency: Consistency,
    ) -> Result<ReadReply, ReadError> {
        let request = ReadRequest { keys, consistency };
        self.routed(shard).read(request).await.map_err(|error| named(shard, error))
    }

    pub(super) async fn ask_scan(
        &self,
        shard: ShardId,
        request: ScanRequest,
    ) -> Result<ScanPage, ReadError> {
        self.routed(shard).scan(request).await.map_err(|error| named(shard, error))
    }
}

/// Runs requests, at most [`SHARDS_ASKED_MAX`] at a time; answers in the order in which they come.
pub(super) fn all_at_once<F: Future>(
    requests: impl IntoIterator<Item = F>,
) -> impl Stream<Item = F::Output> {
    stream::iter(requests).buffer_unordered(SHARDS_ASKED_MAX)
}

/// The revision of a shard that must be among these.
///
/// # Errors
/// Names the shard.
pub(crate) fn require(
    revisions: &ShardRevisions,
    shard: ShardId,
) -> Result<Revision, InvalidRequest> {
    revisions
        .get(shard)
        .ok_or_else(|| InvalidRequest::new(format!("no revision was given for shard {shard}")))
}

/// The error with the shard in it, where the shard is all that is missing.
fn named(shard: ShardId, error: ReadError) -> ReadError {
    match error {
        ReadError::Unavailable(detail) => ReadError::ShardUnavailable { shard, detail },
        error => error,
    }
}
