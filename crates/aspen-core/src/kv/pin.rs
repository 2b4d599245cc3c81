//! Pins, which keep a revision readable however far history is compacted.
//!
//! * A **pin** keeps one revision of a group readable for as long as a lease is in force: it is
//!   granted to a lease, kept with it, and ends when the lease is revoked or expires.
//! * The **horizon moves on** as if there were no pins. Below it, of every key only the version
//!   that is visible at a pinned revision stays; reads at exactly that revision succeed, reads at
//!   any other below the horizon are [`crate::ReadError::Compacted`]. Watches and read conflicts
//!   need every change since a revision, so for them the horizon alone counts.
//! * A revision below the horizon can be pinned only while another pin holds it.

use std::collections::BTreeMap;

use async_trait::async_trait;

use crate::{InvalidRequest, LeaseId, Leases, Revision, ShardId, WriteError};

/// The maximum number of pins per group; one lease may hold several. Each pin can retain a version
/// of every key that compaction would otherwise drop, and every flush and compaction checks all
/// pins. A lower limit would reject concurrent long-running reads.
pub const PIN_COUNT_MAX: usize = 256;

/// A store that keeps revisions readable. In memory, embedded in a node or behind a remote cluster,
/// the semantics and limits are the same.
#[async_trait]
pub trait Pins: Leases {
    /// Keeps a revision readable while a lease is valid, and returns that revision. If none is
    /// given, pins the latest, which includes every write acknowledged before the call. Pinning a
    /// revision to the same lease again has no effect.
    ///
    /// # Errors
    /// [`crate::Rejection::NoSuchLease`]; [`crate::Rejection::Compacted`] below the horizon, unless
    /// the revision is pinned already; [`crate::Rejection::FutureRevision`];
    /// [`crate::Rejection::TooManyPins`]; see [`WriteError`].
    async fn pin(&self, lease: LeaseId, revision: Option<Revision>)
    -> Result<Revision, WriteError>;

    /// Keeps a revision of each of several shards readable, as [`Pins::pin`] does in one.
    ///
    /// # Errors
    /// Fails like [`Pins::pin`], in which case some shards may have been pinned. A single-shard
    /// store returns `Invalid`.
    async fn pin_shards(
        &self,
        lease: LeaseId,
        revisions: BTreeMap<ShardId, Revision>,
    ) -> Result<(), WriteError> {
        let _ = (lease, revisions);
        Err(InvalidRequest::new("the store has one shard; pin a single revision instead").into())
    }
}
