//! Pins that keep a revision readable.

use std::sync::Arc;

use aspen_core::{
    LeaseGuard, LeaseId, Leases, Pins, Position, Rejection, WriteError, WriteFailure, runtime,
};
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// The TTL of the lease behind a pinned snapshot, in milliseconds. A longer TTL lets the pin
/// survive longer outages; a shorter one lets history pinned by a dead process be compacted sooner.
pub const SNAPSHOT_LEASE_TTL_MS: u64 = 30_000;

/// A pin of one revision, or of one of each shard. When dropped, it is released in the background;
/// if the group cannot be reached, it ends with its lease.
pub(crate) struct Pin {
    pub(crate) revision: Position,
    pub(crate) guard: LeaseGuard,
    leases: Arc<dyn Leases>,
    /// Notified when the lease was revoked; if dropped before that, the background task revokes it.
    revoked: Mutex<Option<oneshot::Sender<()>>>,
}

impl Pin {
    /// Pins a revision, the newest of the only shard unless one is named.
    ///
    /// # Errors
    /// When the lease is not granted or the revision not pinned; then nothing is held.
    pub(crate) async fn new(
        pins: Arc<dyn Pins>,
        revision: Option<Position>,
    ) -> Result<Self, WriteError> {
        let leases: Arc<dyn Leases> = pins.clone();
        let guard = LeaseGuard::grant(leases.clone(), None, SNAPSHOT_LEASE_TTL_MS).await?;
        let (revoked, dropped) = oneshot::channel::<()>();
        let (lease, revoking) = (guard.lease(), leases.clone());
        runtime::spawn(async move {
            if dropped.await.is_err() {
                // If this fails, the lease expires.
                let _ = revoke(&*revoking, lease).await;
            }
        });
        let revision = match revision {
            None => pins.pin(lease, None).await?.into(),
            Some(Position::Sole(revision)) => pins.pin(lease, Some(revision)).await?.into(),
            Some(Position::OfShards(revisions)) => {
                pins.pin_shards(lease, revisions.clone().into()).await?;
                Position::OfShards(revisions)
            }
        };
        Ok(Self { revision, guard, leases, revoked: Mutex::new(Some(revoked)) })
    }

    /// Whether the revision is known to be pinned.
    pub(crate) fn is_held(&self) -> bool {
        self.guard.is_held()
    }

    /// Releases the pin.
    ///
    /// # Errors
    /// When the group cannot be reached.
    pub(crate) async fn release(&self) -> Result<(), WriteError> {
        revoke(&*self.leases, self.guard.lease()).await?;
        if let Some(revoked) = self.revoked.lock().take() {
            let _ = revoked.send(());
        }
        Ok(())
    }
}

/// Revokes a lease; it is no error if the lease has already ended.
async fn revoke(leases: &dyn Leases, lease: LeaseId) -> Result<(), WriteError> {
    match leases.revoke(lease).await {
        Err(error) if !is_already_ended(&error) => Err(error),
        _ => Ok(()),
    }
}

/// Whether a lease could not be revoked because there is none of that id.
pub(crate) fn is_already_ended(error: &WriteError) -> bool {
    matches!(error.failure, WriteFailure::Rejected(Rejection::NoSuchLease { .. }))
}
