//! The lease behind a guard or a waiter: kept alive while it is needed, then revoked.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::boxed;
use aspen_core::{LeaseGuard, LeaseId, Leases, Rejection, WriteFailure, runtime};
use tokio::sync::oneshot;

use super::CoordinationError;
use super::coordinator::milliseconds;
use super::keyspace::Keyspace;

/// The lease of one holder or waiter. Its keys are deleted with it: at once when it is revoked or
/// dropped, within its TTL when the cluster cannot be reached or the process dies.
pub(super) struct HeldLease {
    guard: LeaseGuard,
    leases: Arc<dyn Leases>,
    /// Signalled once the lease is revoked. When it is dropped before, a background task revokes
    /// it.
    revoked: oneshot::Sender<()>,
}

impl HeldLease {
    /// Grants the lease, for keys of one primitive, and begins to keep it alive.
    #[boxed]
    pub(super) async fn grant(keyspace: &Keyspace) -> Result<Self, CoordinationError> {
        let leases = keyspace.coordinator.leases.clone();
        let ttl_ms = milliseconds(keyspace.coordinator.ttl);
        let guard = LeaseGuard::grant_for(leases.clone(), &keyspace.partition(), ttl_ms).await?;
        let (revoked, was_revoked) = oneshot::channel();
        let (lease, revoker) = (guard.lease(), leases.clone());
        let open = keyspace.coordinator.open_leases.subscribe();
        runtime::spawn(async move {
            if was_revoked.await.is_err() {
                revoke_once(&*revoker, lease).await;
            }
            drop(open);
        });
        Ok(Self { guard, leases, revoked })
    }

    pub(super) fn id(&self) -> LeaseId {
        self.guard.lease()
    }

    pub(super) fn is_held(&self) -> bool {
        self.guard.is_held()
    }

    pub(super) fn remaining(&self) -> Duration {
        self.guard.remaining()
    }

    pub(super) async fn lost(&self) {
        self.guard.lost().await;
    }

    /// Stops renewing the lease, and cancels its revocation.
    pub(super) fn detach(self) {
        let _ = self.revoked.send(());
    }

    /// Runs a future, and fails when the lease is lost meanwhile.
    pub(super) async fn while_held<T, E>(
        &self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, CoordinationError>
    where
        CoordinationError: From<E>,
    {
        let result = tokio::select! {
            biased;
            result = work => result?,
            () = self.lost() => return Err(CoordinationError::LeaseLost),
        };
        match self.is_held() {
            true => Ok(result),
            false => Err(CoordinationError::LeaseLost),
        }
    }

    /// Revokes the lease, which deletes its keys. If the future is dropped before its end, a
    /// background task revokes the lease.
    #[boxed]
    pub(super) async fn revoke(self) -> Result<(), CoordinationError> {
        let Self { guard, leases, revoked } = self;
        let result = leases.revoke(guard.lease()).await;
        let _ = revoked.send(());
        result.map(drop).map_err(Into::into)
    }
}

/// Revokes a lease if the cluster can be reached; otherwise the lease expires.
async fn revoke_once(leases: &dyn Leases, lease: LeaseId) {
    match leases.revoke(lease).await {
        Ok(_) => {}
        Err(error) => match error.failure {
            WriteFailure::Rejected(Rejection::NoSuchLease { .. }) => {}
            _ => tracing::debug!(%lease, %error, "lease is left to end by itself"),
        },
    }
}
