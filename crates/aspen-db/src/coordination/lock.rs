//! Distributed locks.

use std::time::Duration;

use aspen_layers::coordination::Guard;

use super::{bounded, none_if_timed_out};
use crate::{Aspen, Result};

impl Aspen {
    /// Waits for the lock with this name. Waiters get it in the order in which they arrived.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> aspen_db::Result<()> {
    /// # let db = aspen_db::Aspen::memory().await?;
    /// let guard = db.lock("report").await?;
    /// assert!(db.try_lock("report").await?.is_none());
    /// guard.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "mutex")]
    pub async fn lock(&self, name: impl AsRef<[u8]>) -> Result<LockGuard> {
        Ok(self.guard(self.if_open()?.coordinator().lock(name)?.lock().await?))
    }

    /// Takes the lock if it is free, or returns `None`.
    pub async fn try_lock(&self, name: impl AsRef<[u8]>) -> Result<Option<LockGuard>> {
        let lock = self.if_open()?.coordinator().lock(name)?;
        Ok(bounded(Duration::ZERO, lock.try_lock()).await??.map(|guard| self.guard(guard)))
    }

    /// Takes the lock if it is free. Otherwise waits for at most `timeout`, or returns `None`.
    /// Without a quorum, it fails up to 10 seconds after the timeout.
    pub async fn lock_timeout(
        &self,
        name: impl AsRef<[u8]>,
        timeout: Duration,
    ) -> Result<Option<LockGuard>> {
        let lock = self.if_open()?.coordinator().lock(name)?;
        let guard = match bounded(timeout, lock.try_lock()).await?? {
            None => none_if_timed_out(lock.lock_within(timeout).await)?,
            free => free,
        };
        Ok(guard.map(|guard| self.guard(guard)))
    }

    fn guard(&self, guard: Guard) -> LockGuard {
        LockGuard { guard, _db: self.clone() }
    }
}

/// A held lock. Dropping it releases the lock in the background.
#[derive(Debug)]
#[must_use = "the lock is released when the guard is dropped"]
pub struct LockGuard {
    guard: Guard,
    /// Keeps an embedded node running.
    _db: Aspen,
}

impl LockGuard {
    /// Returns the fencing token. It increases with each holder, so other systems can reject
    /// writes from a holder that has lost the lock.
    pub fn token(&self) -> u64 {
        self.guard.token().get()
    }

    /// Returns whether the lock is certainly still held.
    pub fn is_held(&self) -> bool {
        self.guard.is_held()
    }

    /// Waits until the lock may have been lost, for example in a network partition.
    pub async fn lost(&self) {
        self.guard.lost().await;
    }

    /// Releases the lock, and waits until another process can take it.
    pub async fn release(self) -> Result<()> {
        Ok(self.guard.release().await?)
    }
}
