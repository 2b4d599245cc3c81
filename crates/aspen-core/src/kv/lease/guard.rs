//! A guard that keeps a lease alive in the background and tells its holder when it is lost.

use std::sync::Arc;
use std::time::Duration;

use crate::runtime::{self, BootInstant, watch};
use crate::{Key, LeaseGrant, LeaseId, LeaseRevocation, Leases, WriteError};

/// The number of keep-alives per TTL: two may be lost without harm.
const KEEP_ALIVES_PER_TTL: u32 = 3;

/// The number of attempts per TTL after one has failed.
const ATTEMPTS_PER_TTL: u32 = 12;

/// A lease that is kept alive while the guard exists.
///
/// The lease is held for its TTL from the moment that the last successful keep-alive was *sent*;
/// the group keeps it at least that long. After that, another process may acquire the resource that
/// the lease protects. A holder must therefore act only while [`LeaseGuard::is_held`] is true, and
/// stop when [`LeaseGuard::lost`] returns. Time in which the machine is suspended counts.
///
/// Dropping the guard stops the keep-alives, and the lease expires within its TTL. Use
/// [`LeaseGuard::release`] to end it immediately.
///
/// ```
/// use std::sync::Arc;
/// use aspen_core::{Key, KeyValueStore, LeaseGuard, MemoryStore, Operation, Value, WriteCommand};
///
/// # tokio::runtime::Builder::new_current_thread().enable_time().build()?.block_on(async {
/// let store = Arc::new(MemoryStore::new()); // a `Client` works the same
/// let guard = LeaseGuard::grant(store.clone(), None, 10_000).await?;
/// let (key, value) = (Key::try_from("services/a")?, Value::try_from("10.0.0.1:80")?);
/// let register = Operation::Put { key, value, lease: Some(guard.lease()) };
/// store.write(WriteCommand::Batch { operations: vec![register] }).await?;
/// assert!(guard.is_held());
/// guard.release().await?;
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// # })?;
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
pub struct LeaseGuard {
    leases: Arc<dyn Leases>,
    lease: LeaseId,
    ttl: Duration,
    held_until: watch::Receiver<HeldUntil>,
    /// Its drop ends the background task.
    _task_handle: Arc<()>,
}

/// The time until which the lease is surely held; `None` once it is known to have ended.
type HeldUntil = Option<BootInstant>;

impl LeaseGuard {
    /// Grants a lease and begins to keep it alive.
    ///
    /// # Errors
    /// As [`Leases::grant`].
    pub async fn grant(
        leases: Arc<dyn Leases>,
        lease: Option<LeaseId>,
        ttl_ms: u64,
    ) -> Result<Self, WriteError> {
        let sent = BootInstant::now();
        let granted = leases.grant(lease, ttl_ms).await?;
        Ok(Self::keep(leases, granted, sent))
    }

    /// Like [`LeaseGuard::grant`], for keys in the partition of `key`; see [`Leases::grant_for`].
    ///
    /// # Errors
    /// As [`Leases::grant`].
    pub async fn grant_for(
        leases: Arc<dyn Leases>,
        key: &Key,
        ttl_ms: u64,
    ) -> Result<Self, WriteError> {
        let sent = BootInstant::now();
        let granted = leases.grant_for(key, ttl_ms).await?;
        Ok(Self::keep(leases, granted, sent))
    }

    /// Keeps alive what was granted for a request that was sent at an instant.
    fn keep(leases: Arc<dyn Leases>, granted: LeaseGrant, sent: BootInstant) -> Self {
        let ttl = Duration::from_millis(granted.ttl_ms);
        let (sender, held_until) = watch::channel(Some(sent + ttl));
        let task_handle = Arc::new(());
        let task = KeepAliveTask { leases: leases.clone(), lease: granted.lease, ttl, sender };
        let alive = Arc::downgrade(&task_handle);
        runtime::spawn(async move { task.run(sent, || alive.strong_count() > 0).await });
        Self { leases, lease: granted.lease, ttl, held_until, _task_handle: task_handle }
    }

    /// The lease, to attach keys to.
    pub fn lease(&self) -> LeaseId {
        self.lease
    }

    /// Its TTL.
    pub fn ttl(&self) -> Duration {
        self.ttl
    }

    /// Returns whether the lease is guaranteed to still be valid.
    pub fn is_held(&self) -> bool {
        !self.remaining().is_zero()
    }

    /// Returns how long the lease is guaranteed to stay valid, even if the cluster becomes
    /// unreachable now. Returns zero once that guarantee has ended.
    pub fn remaining(&self) -> Duration {
        let until = *self.held_until.borrow();
        until.map_or(Duration::ZERO, |until| until.saturating_duration_since(BootInstant::now()))
    }

    /// Waits until the lease is no longer guaranteed to be held: either it has ended, or the
    /// cluster has been unreachable for so long that it may have expired.
    pub async fn lost(&self) {
        let mut changes = self.held_until.clone();
        loop {
            let now = *changes.borrow_and_update();
            let Some(until) = now.filter(|until| BootInstant::now() < *until) else { return };
            tokio::select! {
                biased;
                changed = changes.changed() => if changed.is_err() {
                    return until.reached().await;
                },
                () = until.reached() => {}
            }
        }
    }

    /// Ends the lease and deletes its keys.
    ///
    /// # Errors
    /// As [`Leases::revoke`]; the lease then ends within its TTL.
    pub async fn release(self) -> Result<LeaseRevocation, WriteError> {
        let Self { leases, lease, _task_handle, .. } = self;
        drop(_task_handle);
        leases.revoke(lease).await
    }
}

impl std::fmt::Debug for LeaseGuard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LeaseGuard").field("lease", &self.lease).finish_non_exhaustive()
    }
}

/// The background task of a guard.
struct KeepAliveTask {
    leases: Arc<dyn Leases>,
    lease: LeaseId,
    ttl: Duration,
    sender: watch::Sender<HeldUntil>,
}

impl KeepAliveTask {
    /// Keeps the lease alive until it is lost or the guard is dropped. `sent` is when the last
    /// successful request was sent. A lost lease stays lost, even if the group would extend it.
    async fn run(self, mut sent: BootInstant, is_wanted: impl Fn() -> bool) {
        let mut next = sent + self.ttl / KEEP_ALIVES_PER_TTL;
        loop {
            let held_until = sent + self.ttl;
            next.min(held_until).reached().await;
            let begun = BootInstant::now();
            if begun >= held_until || !is_wanted() {
                break;
            }
            let keep_alive = self.leases.keep_alive(vec![self.lease]);
            match runtime::timeout(held_until.saturating_duration_since(begun), keep_alive).await {
                Ok(Ok(kept)) if kept.first().is_some_and(Option::is_some) => {
                    sent = begun;
                    next = sent + self.ttl / KEEP_ALIVES_PER_TTL;
                    self.sender.send_replace(Some(sent + self.ttl));
                }
                Ok(Ok(_)) | Err(_) => break,
                Ok(Err(error)) => {
                    tracing::debug!(lease = %self.lease, %error, "lease not kept alive yet");
                    next = BootInstant::now() + self.ttl / ATTEMPTS_PER_TTL;
                }
            }
        }
        self.sender.send_replace(None);
    }
}

#[cfg(test)]
mod tests;
