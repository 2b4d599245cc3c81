//! The lease behind a guard or a waiter: kept alive while it is needed, then revoked.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aspen_core::runtime::{boxed, watch};
use aspen_core::{Key, LeaseGuard, LeaseId, Leases, Rejection, WriteFailure, runtime};
use tokio::sync::oneshot;

use super::CoordinationError;
use super::coordinator::milliseconds;
use super::keyspace::Keyspace;

/// As often as the lease is renewed.
const KEY_CHECKS_PER_TTL: u32 = 3;

/// The lease of one holder or waiter. Its keys are deleted with it: at once when it is revoked or
/// dropped, within its TTL when the cluster cannot be reached or the process dies.
pub(super) struct HeldLease {
    guard: LeaseGuard,
    leases: Arc<dyn Leases>,
    /// Signalled once the lease is revoked. When it is dropped before, a background task revokes
    /// it.
    revoked: oneshot::Sender<()>,
    key: Arc<HeldKey>,
}

/// The key of a holder. Clearing its namespace deletes it, although the lease goes on.
struct HeldKey {
    key: OnceLock<Key>,
    is_deleted: watch::Sender<bool>,
}

impl HeldKey {
    async fn check_until_deleted(&self, keyspace: &Keyspace) {
        loop {
            runtime::sleep(keyspace.coordinator.ttl / KEY_CHECKS_PER_TTL).await;
            if let Some(key) = self.key.get()
                && let Ok(None) = keyspace.store().get(key.clone()).await
            {
                self.is_deleted.send_replace(true);
                return;
            }
        }
    }
}

impl HeldLease {
    /// Grants the lease, for keys of one primitive, and begins to keep it alive.
    #[boxed]
    pub(super) async fn grant(keyspace: &Keyspace) -> Result<Self, CoordinationError> {
        (keyspace.coordinator.check_caller)()?;
        let leases = keyspace.coordinator.leases.clone();
        let ttl_ms = milliseconds(keyspace.coordinator.ttl);
        let guard = LeaseGuard::grant_for(leases.clone(), &keyspace.partition(), ttl_ms).await?;
        let (revoked, was_revoked) = oneshot::channel();
        let (lease, revoker) = (guard.lease(), leases.clone());
        let open = keyspace.coordinator.open_leases.subscribe();
        let key = Arc::new(HeldKey { key: OnceLock::new(), is_deleted: watch::Sender::new(false) });
        let (checked, keyspace) = (key.clone(), keyspace.clone());
        runtime::spawn(async move {
            let must_revoke = tokio::select! {
                biased;
                revoked = was_revoked => revoked.is_err(),
                () = checked.check_until_deleted(&keyspace) => true,
            };
            if must_revoke {
                revoke_once(&*revoker, lease).await;
            }
            drop(open);
        });
        Ok(Self { guard, leases, revoked, key })
    }

    /// From now on, the lease counts as lost once this key is found to be deleted.
    pub(super) fn hold(&self, key: Key) {
        let _ = self.key.key.set(key);
    }

    pub(super) fn id(&self) -> LeaseId {
        self.guard.lease()
    }

    pub(super) fn is_held(&self) -> bool {
        !self.remaining().is_zero()
    }

    pub(super) fn remaining(&self) -> Duration {
        if *self.key.is_deleted.borrow() { Duration::ZERO } else { self.guard.remaining() }
    }

    pub(super) async fn lost(&self) {
        let mut is_deleted = self.key.is_deleted.subscribe();
        tokio::select! {
            biased;
            () = self.guard.lost() => {}
            _ = is_deleted.wait_for(|is_deleted| *is_deleted) => {}
        }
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
        let Self { guard, leases, revoked, .. } = self;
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
