//! Exclusive locks.

use std::time::Duration;

use aspen_core::Value;

use super::held_lease::HeldLease;
use super::keyspace::Keyspace;
use super::wait_queue::KeyKind;
use super::waiting::with_timeout;
use super::{CoordinationError, FencingToken, Guard};

/// The wait queue of a lock. Its first place is the holder's.
const QUEUE: KeyKind = b'l';

/// An exclusive lock. Waiters acquire it in arrival order (etcd's recipe: keys are ordered by
/// create revision, and each waiter watches its predecessor).
///
/// Without contention, acquiring it takes two writes, one of which grants the lease, and releasing
/// it takes one.
#[derive(Clone, Debug)]
pub struct Lock {
    keyspace: Keyspace,
}

/// The holder of a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockHolder {
    /// Its token.
    pub token: FencingToken,
    /// Its identity ([`super::Coordinator::with_identity`]).
    pub identity: Value,
}

impl Lock {
    pub(super) fn new(keyspace: Keyspace) -> Self {
        Self { keyspace }
    }

    /// Takes the lock if nobody holds it or waits for it; `None` when somebody does.
    ///
    /// # Errors
    /// See [`CoordinationError`]. After an error the lock is not held, and nothing outlives the
    /// lease.
    pub async fn try_lock(&self) -> Result<Option<Guard>, CoordinationError> {
        if self.holder().await?.is_some() {
            return Ok(None);
        }
        let lease = HeldLease::grant(&self.keyspace).await?;
        let identity = self.keyspace.coordinator.identity.clone();
        let joined = self.keyspace.try_join(QUEUE, identity, lease.id(), &[QUEUE]);
        match lease.while_held(joined).await? {
            Some(place) => Ok(Some(Guard::new(lease, place.key, place.revision))),
            None => Ok(None),
        }
    }

    /// Waits for the lock and takes it. Dropping the future gives up the place in
    /// the queue.
    ///
    /// # Errors
    /// As [`Lock::try_lock`]; [`CoordinationError::LeaseLost`] if the place in the queue was lost
    /// because the cluster was unreachable for the lease's TTL.
    pub async fn lock(&self) -> Result<Guard, CoordinationError> {
        let lease = HeldLease::grant(&self.keyspace).await?;
        let identity = self.keyspace.coordinator.identity.clone();
        let place = self.keyspace.take_turn(&lease, QUEUE, identity, &[QUEUE]).await?;
        Ok(Guard::new(lease, place.key, place.revision))
    }

    /// [`Lock::lock`] with a timeout.
    ///
    /// # Errors
    /// As [`Lock::lock`]; [`CoordinationError::DeadlinePassed`].
    pub async fn lock_within(&self, timeout: Duration) -> Result<Guard, CoordinationError> {
        with_timeout(timeout, self.lock()).await
    }

    /// Returns the current holder of the lock, which may change at any moment.
    ///
    /// # Errors
    /// If the read fails.
    pub async fn holder(&self) -> Result<Option<LockHolder>, CoordinationError> {
        let (first, _) = self.keyspace.first(self.keyspace.range(&[QUEUE])).await?;
        Ok(first.map(|entry| {
            let token = FencingToken::new(entry.create_revision);
            LockHolder { token, identity: entry.value }
        }))
    }
}
