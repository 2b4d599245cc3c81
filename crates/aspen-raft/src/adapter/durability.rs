//! Durability of the log appends that a replica has begun, and their retry on a full disk.
//!
//! A leader sends entries to its followers while its own log still syncs them (Ongaro, "Consensus:
//! Bridging Theory and Practice", section 10.2.1), and a follower accepts entries while it syncs
//! earlier ones. Three rules keep that safe:
//!
//! * The leader counts itself towards a commit only once its own sync is done (openraft's flush
//!   accounting), and a restarted leader never goes on in its old term, so that no position of the
//!   log is used twice.
//! * Nothing is applied before it is durable here ([`Durability::wait_for`]): the state machine
//!   cannot outrun the log.
//! * No answer is sent to another replica before every append begun earlier is durable
//!   ([`Durability::wait_durable`]): what a peer hears survives a crash, whatever path led to the
//!   answer. An append's answer waits for the appends begun before it arrived and for its own
//!   entries, but not for those that are pipelined behind it.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use aspen_core::runtime::{timeout, wait_until};
use aspen_storage::LogError;
use tokio::sync::Notify;

/// How often a replica whose disk is full tries whether there is room again.
const ROOM_RETRY: Duration = Duration::from_millis(200);

/// Appends begun and completed, for one replica.
#[derive(Debug, Default)]
pub(crate) struct Durability {
    /// How many appends were begun without waiting for them.
    begun: AtomicU64,
    /// How many of them are durable; they complete in order.
    completed: AtomicU64,
    failed: AtomicBool,
    /// An append waits for room on the disk, and all later writes wait behind it.
    stalled: AtomicBool,
    stopping: AtomicBool,
    moved: Notify,
}

impl Durability {
    /// Counts an append that is about to begin.
    pub(crate) fn begin(&self) {
        self.begun.fetch_add(1, Ordering::AcqRel);
    }

    /// Counts an append that has completed. One that failed is never durable, and none after it.
    pub(crate) fn complete(&self, outcome: &Result<(), LogError>) {
        debug_assert!(self.completed.load(Ordering::Acquire) < self.begun());
        match outcome {
            Ok(()) => drop(self.completed.fetch_add(1, Ordering::AcqRel)),
            Err(_) => self.failed.store(true, Ordering::Release),
        }
        self.moved.notify_waiters();
    }

    /// Waits a while for room on the disk; returns whether to try again. Meanwhile the replica is
    /// stalled and refuses its peers' messages, which would pile up.
    pub(crate) async fn wait_for_room(&self) -> bool {
        let stopping = || self.stopping.load(Ordering::Acquire);
        self.stalled.store(true, Ordering::Release);
        let _ = timeout(ROOM_RETRY, wait_until(&self.moved, stopping)).await;
        !stopping()
    }

    /// Ends the stall: an append has found room, or failed for another reason.
    pub(crate) fn resume(&self) {
        self.stalled.store(false, Ordering::Release);
    }

    /// Whether an append waits for room on the disk.
    pub(crate) fn is_stalled(&self) -> bool {
        self.stalled.load(Ordering::Acquire)
    }

    /// Ends the wait for room.
    pub(crate) fn stop(&self) {
        self.stopping.store(true, Ordering::Release);
        self.moved.notify_waiters();
    }

    /// Waits until every append begun so far is durable.
    ///
    /// # Errors
    /// An append has failed: the log takes no more writes.
    pub(crate) async fn wait_durable(&self) -> io::Result<()> {
        self.wait_for_appends(self.begun()).await
    }

    /// Returns how many appends have begun.
    pub(crate) fn begun(&self) -> u64 {
        self.begun.load(Ordering::Acquire)
    }

    /// Waits until the first `begun` appends are durable.
    ///
    /// # Errors
    /// As [`Durability::wait_durable`].
    pub(crate) async fn wait_for_appends(&self, begun: u64) -> io::Result<()> {
        self.wait_for(|| self.completed.load(Ordering::Acquire) >= begun).await
    }

    /// Waits until a condition holds that completed appends bring about.
    ///
    /// # Errors
    /// As [`Durability::wait_durable`].
    pub(crate) async fn wait_for(&self, holds: impl Fn() -> bool) -> io::Result<()> {
        let failed = || self.failed.load(Ordering::Acquire);
        wait_until(&self.moved, || holds() || failed()).await;
        match holds() {
            true => Ok(()),
            false => Err(io::Error::other("an earlier append to the log failed")),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;
    use std::sync::Arc;

    #[tokio::test]
    async fn waiting_is_for_appends_begun_before_and_no_others() {
        let durability = Arc::new(Durability::default());
        durability.wait_durable().await.unwrap();
        durability.begin();
        let waiter = {
            let durability = durability.clone();
            aspen_core::runtime::spawn(async move { durability.wait_durable().await })
        };
        tokio::task::yield_now().await;
        assert!(!waiter.is_finished());
        durability.begin();
        durability.complete(&Ok(()));
        waiter.await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn a_replica_waits_for_room_until_it_stops() {
        let durability = Arc::new(Durability::default());
        assert!(durability.wait_for_room().await && durability.is_stalled());
        durability.resume();
        assert!(!durability.is_stalled());
        let waiter = {
            let durability = durability.clone();
            aspen_core::runtime::spawn(async move { durability.wait_for_room().await })
        };
        tokio::task::yield_now().await;
        durability.stop();
        assert!(!waiter.await.unwrap());
    }

    #[tokio::test]
    async fn after_a_failed_append_every_wait_fails() {
        let durability = Durability::default();
        durability.begin();
        durability.complete(&Err(LogError::Io("gone".into())));
        assert!(durability.wait_for(|| false).await.is_err());
    }

    /// If it counted, a leader whose disk has failed would go on answering its peers as if its
    /// entries were safe, until openraft hears of the failure.
    #[tokio::test]
    async fn a_failed_append_does_not_count_as_completed() {
        let durability = Durability::default();
        durability.begin();
        durability.begin();
        durability.complete(&Ok(()));
        durability.complete(&Err(LogError::Io("gone".into())));
        assert!(durability.wait_durable().await.is_err());
    }
}
