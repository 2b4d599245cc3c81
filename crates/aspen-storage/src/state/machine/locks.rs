//! The locks and outcomes of transactions over several shards.

use aspen_core::{Access, LockHeld, PartsReply, PartsRequest, ReadConflict, Revision, Validation};
use async_trait::async_trait;

use crate::state::StateError;

/// The locks and outcomes of transactions over several shards.
#[async_trait]
pub trait StateLocks: Send + Sync {
    /// The transaction over several shards whose lock is in the way of the first access that meets
    /// one, from memory, among the first `prepares`. A reader that must see every write
    /// acknowledged so far calls this *before* it reads: the writes of a lock that is released in
    /// between are then visible to it. `accesses` is not iterated while there are no locks.
    fn lock_on(
        &self,
        accesses: &mut dyn Iterator<Item = Access>,
        prepares: u64,
    ) -> Option<LockHeld>;

    /// Returns the current revision if no lock is in the way of `accesses` at that revision.
    ///
    /// # Errors
    /// Names the holder of such a lock.
    fn clean_revision(&self, accesses: &[Access]) -> Result<Revision, LockHeld>;

    /// How many prepares this replica has seen, from memory: a validation that begins now may
    /// ignore locks that are taken later.
    fn prepares(&self) -> u64;

    /// How many transactions over several shards hold locks, from memory.
    fn prepared_transactions(&self) -> usize;

    /// The transactions over several shards that are prepared here, or committed and not known to
    /// be finished everywhere, from memory; oldest first.
    fn held_transactions(&self) -> Vec<LockHeld>;

    /// Counts the kept outcomes of transactions that began after both `after_ms` and the group's
    /// clock. It returns zero if `id` is only as late as that clock or the floor makes it.
    #[doc(hidden)]
    fn future_outcomes(&self, _after_ms: u64, _id: aspen_core::TransactionId) -> usize {
        0
    }

    /// Checks that nothing of what was read has changed, or was locked to be changed by one of the
    /// first `prepares`.
    async fn validate(
        &self,
        reads: Vec<ReadConflict>,
        prepares: u64,
    ) -> Result<Validation, StateError>;

    /// Lists the parts that were applied of transactions over several shards. Their range is not
    /// looked at: the answer names the revision of every part with changes. A state machine that
    /// keeps no list answers that there was nothing.
    ///
    /// # Errors
    /// [`StateError::Compacted`] when the list does not reach back far enough.
    async fn parts(&self, request: PartsRequest) -> Result<PartsReply, StateError> {
        Ok(PartsReply::without_list(&request))
    }
}
