//! Read-write locks, held by many readers or one writer.

use std::time::Duration;

use aspen_core::Value;

use super::held_lease::HeldLease;
use super::keyspace::Keyspace;
use super::wait_queue::KeyKind;
use super::waiting::with_timeout;
use super::{CoordinationError, Guard};

/// The wait queues of readers and of writers; revisions order both together.
pub(super) const READERS: KeyKind = b'r';
const WRITERS: KeyKind = b'w';

/// A lock that can be held by many readers or one writer. It is granted in arrival order: a reader
/// waits for earlier writers and a writer for everyone before it, so neither can starve the other.
/// A writer's token is higher than those of everyone before it. Concurrent readers each have their
/// own token.
#[derive(Clone, Debug)]
pub struct ReadWriteLock {
    keyspace: Keyspace,
}

/// The wait queue to join, and those to wait for.
type LockMode = (KeyKind, &'static [KeyKind]);

const READ: LockMode = (READERS, &[WRITERS]);
const WRITE: LockMode = (WRITERS, &[READERS, WRITERS]);

impl ReadWriteLock {
    pub(super) fn new(keyspace: Keyspace) -> Self {
        Self { keyspace }
    }

    /// Takes the lock for reading, once all earlier writers are gone. Dropping the future gives up
    /// the place in the queue.
    ///
    /// # Errors
    /// As [`super::Lock::lock`].
    pub async fn read(&self) -> Result<Guard, CoordinationError> {
        self.take(READ).await
    }

    /// [`ReadWriteLock::read`] with a timeout.
    ///
    /// # Errors
    /// As [`super::Lock::lock_within`].
    pub async fn read_within(&self, timeout: Duration) -> Result<Guard, CoordinationError> {
        with_timeout(timeout, self.read()).await
    }

    /// Takes the lock for reading if no writer has it or waits for it.
    ///
    /// # Errors
    /// As [`super::Lock::try_lock`].
    pub async fn try_read(&self) -> Result<Option<Guard>, CoordinationError> {
        self.try_take(READ).await
    }

    /// Takes the lock for writing, once all earlier readers and writers are gone. Dropping the
    /// future gives up the place in the queue.
    ///
    /// # Errors
    /// As [`super::Lock::lock`].
    pub async fn write(&self) -> Result<Guard, CoordinationError> {
        self.take(WRITE).await
    }

    /// [`ReadWriteLock::write`] with a timeout.
    ///
    /// # Errors
    /// As [`super::Lock::lock_within`].
    pub async fn write_within(&self, timeout: Duration) -> Result<Guard, CoordinationError> {
        with_timeout(timeout, self.write()).await
    }

    /// Takes the lock for writing if nobody has it or waits for it.
    ///
    /// # Errors
    /// As [`super::Lock::try_lock`].
    pub async fn try_write(&self) -> Result<Option<Guard>, CoordinationError> {
        self.try_take(WRITE).await
    }

    async fn take(&self, (kind, before): LockMode) -> Result<Guard, CoordinationError> {
        let lease = HeldLease::grant(&self.keyspace).await?;
        let place = self.keyspace.take_turn(&lease, kind, self.identity(), before).await?;
        Ok(Guard::new(lease, place.key, place.revision))
    }

    async fn try_take(&self, (kind, before): LockMode) -> Result<Option<Guard>, CoordinationError> {
        let lease = HeldLease::grant(&self.keyspace).await?;
        let joined = self.keyspace.try_join(kind, self.identity(), lease.id(), before);
        let place = lease.while_held(joined).await?;
        Ok(place.map(|place| Guard::new(lease, place.key, place.revision)))
    }

    fn identity(&self) -> Value {
        self.keyspace.coordinator.identity.clone()
    }
}
