//! Finding and recording damage to a state.

use async_trait::async_trait;

use crate::state::{DigestScan, StateError};

/// Tells one installed snapshot of a state from the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyId(pub(crate) u64);

/// Finding and recording damage to a state.
#[async_trait]
pub trait StateIntegrity: Send + Sync {
    /// Checks that the state's open files are still the ones that a restart would find. The log
    /// must not be purged otherwise. Blocks on the file system.
    ///
    /// # Errors
    /// Names a file that was moved, removed or replaced.
    fn check_files(&self) -> std::io::Result<()> {
        Ok(())
    }

    /// Returns the damage that was found, from memory. A damaged state fails every request with
    /// [`StateError::Corrupt`], and once it is closed it must be rebuilt.
    fn damage(&self) -> Option<String> {
        None
    }

    /// Reports damage that was found elsewhere, such as a digest that differs from the others.
    fn mark_damaged(&self, _reason: &str) {}

    /// Returns an id if the state was installed from a snapshot and not confirmed since. Until then
    /// it may share a fault with its source.
    fn unconfirmed_copy(&self) -> Option<CopyId> {
        None
    }

    /// Records that all replicas agree with this copy, unless another has replaced it.
    async fn confirm_copy(&self, _copy: CopyId) -> Result<(), StateError> {
        Ok(())
    }

    /// Returns whether a comparison found that the replicas differ and none could be overruled.
    /// This state may then be wrong, or the only correct one.
    fn is_disputed(&self) -> bool {
        false
    }

    /// Durably records the start or the end of a dispute.
    async fn set_disputed(&self, _is_disputed: bool) -> Result<(), StateError> {
        Ok(())
    }

    /// Returns whether [`StateIntegrity::begin_digest`] can work.
    fn has_digest(&self) -> bool {
        false
    }

    /// Starts a digest of everything applied so far. Nothing may be applied until it returns.
    ///
    /// # Errors
    /// `Incompatible` if this state machine has no digest.
    async fn begin_digest(&self) -> Result<DigestScan, StateError> {
        Err(StateError::Incompatible("this state machine has no digest".to_owned()))
    }

    /// Checks the durable state: the database's own integrity check and our invariants. Returns the
    /// faults found.
    async fn check_integrity(&self) -> Result<Vec<String>, StateError>;
}
