//! Compaction of a shard's history on request.

use aspen_core::{Command, Position, Reply, Revision, ShardRevisions, WriteError, WriteFailure};

use crate::operations::propose::ProposeCall;
use crate::retry::deadline::Deadline;
use crate::{Client, ShardClient};

impl ShardClient {
    /// Compacts the shard's history before `horizon`, which becomes the oldest readable revision.
    /// Returns the current compaction revision, which may be later. Nodes also compact
    /// automatically by age (`history_ms`).
    ///
    /// # Errors
    /// See [`WriteError`]. Returns `FutureRevision` if the shard has not reached the revision.
    pub async fn compact(&self, horizon: Revision) -> Result<Revision, WriteError> {
        let deadline = Deadline::after(self.shared.options.request_timeout());
        // Compaction is idempotent, so it needs no session.
        let command = Command::Compact { horizon };
        let answer = ProposeCall::new(self, None, command, deadline).run().await?;
        match answer.reply {
            Reply::Compacted { horizon } => Ok(horizon),
            Reply::Rejected(rejection) => Err(WriteError::not_applied(rejection)),
            other => {
                let bug = WriteFailure::Bug(format!("unexpected reply to a compaction: {other:?}"));
                Err(WriteError::maybe_applied(bug))
            }
        }
    }
}

impl Client {
    /// Compacts the history before `position` in each shard that the position includes. Returns the
    /// current compaction revisions of those shards, which may be later. The position can come from
    /// a watch or a snapshot. In a single-shard store, it can also be a revision.
    ///
    /// # Errors
    /// See [`ShardClient::compact`]. If a shard fails, the shards before it remain compacted.
    pub async fn compact_to(&self, position: &Position) -> Result<Position, WriteError> {
        let revisions = match position {
            Position::Sole(revision) => return Ok(self.compact(*revision).await?.into()),
            Position::OfShards(revisions) => revisions,
        };
        let topology = self.topology_of(position).await.map_err(WriteError::after_read)?;
        let mut horizons = ShardRevisions::new();
        for (shard, revision) in revisions.iter() {
            let store = topology.shard(shard).map_err(WriteError::after_read)?;
            horizons.insert(shard, store.compact(revision).await?);
        }
        Ok(horizons.into())
    }
}
