//! Barriers, which block their waiters while anybody holds them.

use std::time::Duration;

use aspen_core::Value;

use super::held_lease::HeldLease;
use super::keyspace::Keyspace;
use super::wait_queue::KeyKind;
use super::waiting::with_timeout;
use super::{CoordinationError, Guard};

/// The holders of the barrier.
const HOLDERS: KeyKind = b'h';

/// A barrier that blocks its waiters while anybody holds it. It opens when its last holder releases
/// it, or dies.
#[derive(Clone, Debug)]
pub struct Barrier {
    keyspace: Keyspace,
}

impl Barrier {
    pub(super) fn new(keyspace: Keyspace) -> Self {
        Self { keyspace }
    }

    /// Holds the barrier. Several holders may hold it at the same time.
    ///
    /// # Errors
    /// See [`CoordinationError`].
    pub async fn hold(&self) -> Result<Guard, CoordinationError> {
        let lease = HeldLease::grant(&self.keyspace).await?;
        let place = self.keyspace.take_turn(&lease, HOLDERS, Value::default(), &[]).await?;
        Ok(Guard::new(lease, place.key, place.revision))
    }

    /// Waits until nobody holds the barrier. Returns immediately if it is already open.
    ///
    /// # Errors
    /// If the cluster is unavailable for a minute, or rejects the request.
    pub async fn wait(&self) -> Result<(), CoordinationError> {
        let holders = self.keyspace.range(&[HOLDERS]);
        while let (Some(holder), revision) = self.keyspace.first(holders.clone()).await? {
            self.keyspace.wait_for_delete(&holder, revision).await?;
        }
        Ok(())
    }

    /// [`Barrier::wait`] with a timeout.
    ///
    /// # Errors
    /// As [`Barrier::wait`]; [`CoordinationError::DeadlinePassed`].
    pub async fn wait_within(&self, timeout: Duration) -> Result<(), CoordinationError> {
        with_timeout(timeout, self.wait()).await
    }
}
