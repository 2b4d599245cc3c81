//! Sealing of a shard that hands its keys over.

use aspen_core::{LoadId, LoadStep, Reply, Revision, WriteError};

use crate::ShardClient;
use crate::write::wrong_reply;

impl ShardClient {
    /// The last revision of a shard that a load has closed, once no transaction is prepared there.
    ///
    /// # Errors
    /// [`aspen_core::Rejection::LockHeld`] names a transaction that is; otherwise see
    /// [`WriteError`].
    pub async fn seal(&self, load: LoadId) -> Result<Revision, WriteError> {
        match self.propose_load(LoadStep::Seal { load }).await? {
            Reply::Loaded { revision, .. } => Ok(revision),
            other => Err(WriteError::maybe_applied(wrong_reply("Seal", &other))),
        }
    }
}
