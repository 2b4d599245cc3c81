//! Guards of held locks, permits and barriers.

use std::time::Duration;

use aspen_core::{Key, LeaseId, Revision};

use super::held_lease::HeldLease;
use super::{CoordinationError, FencingToken};

/// A guard that holds a lock, semaphore permits or a barrier until it is released or dropped, or
/// its lease is lost.
///
/// The primitive is guaranteed to be held while [`Guard::is_held`] is true. Stop working when
/// [`Guard::lost`] returns. A process can be paused between checking and acting, so also pass
/// [`Guard::token`] to the protected resource.
#[must_use = "dropping the guard releases it immediately"]
pub struct Guard {
    lease: HeldLease,
    token: FencingToken,
}

impl Guard {
    pub(super) fn new(lease: HeldLease, key: Key, since: Revision) -> Self {
        lease.hold(key);
        Self { lease, token: FencingToken::new(since) }
    }

    /// Returns the fencing token, which is higher than that of every earlier holder.
    pub fn token(&self) -> FencingToken {
        self.token
    }

    /// Returns whether the primitive is guaranteed to still be held.
    pub fn is_held(&self) -> bool {
        self.lease.is_held()
    }

    /// Returns how much longer the primitive is guaranteed to be held, even if the cluster becomes
    /// unreachable now, or zero once it is lost. Clock rates that differ by up to 10 % shorten this
    /// time by the same proportion.
    pub fn remaining(&self) -> Duration {
        self.lease.remaining()
    }

    /// Waits until the primitive is no longer guaranteed to be held. Another client may then hold
    /// it.
    pub async fn lost(&self) {
        self.lease.lost().await;
    }

    /// Stops renewing the lease, without releasing the primitive. It stays held until the lease
    /// expires or is revoked, so another process can take over with [`Guard::lease_id`].
    pub fn detach(self) {
        self.lease.detach();
    }

    /// Returns the id of its lease.
    pub fn lease_id(&self) -> LeaseId {
        self.lease.id()
    }

    /// Releases the primitive, and waits until the next waiter can acquire it.
    ///
    /// # Errors
    /// [`CoordinationError::LeaseLost`] if it had already been lost, in which case another client
    /// may have held it in the meantime. After any other error it is released within its TTL.
    pub async fn release(self) -> Result<(), CoordinationError> {
        self.lease.revoke().await
    }
}

impl std::fmt::Debug for Guard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Guard").field("token", &self.token).finish_non_exhaustive()
    }
}
