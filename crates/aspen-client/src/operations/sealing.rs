//! Sealing of a shard that hands its keys over.

use aspen_core::{LoadId, LoadStep, Reply, Revision, WriteError};

use crate::ShardClient;
use crate::operations::write::wrong_reply;

impl ShardClient {
    /// Returns the final revision of a shard that a load has closed, provided that no transaction
    /// is still prepared in it.
    ///
    /// # Errors
    /// Fails with [`aspen_core::Rejection::LockHeld`], which identifies the transaction, if one is
    /// still prepared. For other errors, see [`WriteError`].
    pub async fn seal(&self, load: LoadId) -> Result<Revision, WriteError> {
        match self.propose_load(LoadStep::Seal { load }).await? {
            Reply::Loaded { revision, .. } => Ok(revision),
            other => Err(WriteError::maybe_applied(wrong_reply("Seal", &other))),
        }
    }
}
