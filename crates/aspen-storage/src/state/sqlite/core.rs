//! The state that the threads of one state machine share.

use std::fs::File;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use aspen_core::runtime::watch;
use aspen_core::upkeep::UpkeepRecord;
use aspen_core::{GroupId, Revision};
use parking_lot::{Mutex, RwLock};
use tokio::sync::mpsc;

use super::apply::applier::Applier;
use super::close::OpenConnections;
use super::digest::PendingDigest;
use super::disk::keys::KeyRuns;
use super::files::Files;
use super::flush::flusher::FlushJob;
use super::flush::space::SpaceSample;
use super::flush::throttle::Throttle;
use super::memtable::layers::{FrozenLayer, Memtable};
use super::memtable::limits::MemoryLimits;
use super::options::StateOptions;
use super::read::disk_waits::DiskWaits;
use super::read::read_ahead::ReadAheadPause;
use crate::state::{GroupState, LeaseFeed, SnapshotFile, StateError, StateSize};

/// Shared by the apply thread, the flush thread, the readers and the callers.
///
/// Lock order: `applier` before `memtable`. `memtable` is held only briefly, never over I/O.
pub(super) struct StateCore {
    pub(super) group: GroupId,
    pub(super) options: StateOptions,
    /// Override the sizes in `options`. No other lock is taken under this one.
    pub(super) limits: Mutex<MemoryLimits>,
    pub(super) files: Files,
    pub(super) memtable: RwLock<Memtable>,
    pub(super) applier: Mutex<Applier>,
    /// How many transactions over several shards hold locks: readers check it before they search
    /// for locks. It is lowered after readers can see the released writes.
    pub(super) prepared: AtomicUsize,
    /// The number of the resize that has closed the shard.
    pub(super) resize_number: RwLock<Option<u64>>,
    pub(super) is_restoring_whole: AtomicBool,
    pub(super) lease_count: AtomicUsize,
    pub(super) has_private_leases: AtomicBool,
    /// The revision that readers see.
    pub(super) revisions: watch::Sender<Revision>,
    /// For the component that keeps the deadlines of leases.
    pub(super) leases: LeaseFeed,
    /// Watched by everything that waits for a flush.
    pub(super) progress: watch::Sender<FlushProgress>,
    /// No other lock is taken under this one, or under `size`.
    pub(super) throttle: Mutex<Throttle>,
    pub(super) size: Mutex<StateSize>,
    pub(super) space: SpaceSample,
    /// No other lock is taken under this one.
    pub(super) failures: Mutex<FlushFailures>,
    pub(super) upkeep: UpkeepRecord,
    /// No other lock is taken under this one.
    pub(super) pending_digest: Mutex<Option<PendingDigest>>,
    /// The newest complete snapshot.
    pub(super) snapshot: Mutex<Option<SnapshotFile>>,
    pub(super) connections: OpenConnections,
    /// How many of them belong to the read pool.
    pub(super) pool_connections: AtomicUsize,
    pub(super) disk_waits: DiskWaits,
    pub(super) read_ahead_pause: ReadAheadPause,
    /// Held while this state machine owns the directory. Dropped after the applier.
    pub(super) lock: Mutex<Option<File>>,
    pub(super) flush_queue: OnceLock<mpsc::WeakSender<FlushJob>>,
    /// Whether the on-disk state comes from a snapshot, and no comparison has confirmed it.
    pub(super) is_copy: AtomicBool,
    pub(super) is_disputed: AtomicBool,
    /// The first damage that was found. From then on nothing is served, applied or flushed.
    pub(super) damage: OnceLock<String>,
}

/// The progress of flushing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct FlushProgress {
    /// Changes that the on-disk state does not hold, or maintenance that is left to do.
    pub(super) dirty: bool,
    /// The last flush failed; it will be tried again.
    pub(super) failing: bool,
    /// Nothing is flushed any more: the state machine is closed or damaged, or a sync has failed.
    pub(super) closed: bool,
    /// How many flushes have ended: any change wakes the waiters.
    pub(super) flushes: u64,
}

/// The errors of the last flush and of the last checkpoint.
#[derive(Debug, Default)]
pub(super) struct FlushFailures {
    pub(super) flush: Option<StateError>,
    pub(super) checkpoint: Option<StateError>,
}

impl FlushFailures {
    pub(super) fn any(&self) -> Option<&StateError> {
        self.flush.as_ref().or(self.checkpoint.as_ref())
    }
}

/// One generation of the on-disk state.
pub(super) struct DiskFile {
    pub(super) generation: u64,
    pub(super) path: PathBuf,
    pub(super) keys: KeyRuns,
}

impl StateCore {
    pub(super) fn disk(&self) -> DiskFile {
        let memtable = self.memtable.read();
        let (generation, keys) = (memtable.generation, memtable.keys.clone());
        drop(memtable);
        DiskFile { generation, path: self.files.database(generation), keys }
    }

    pub(super) fn generation(&self) -> u64 {
        self.memtable.read().generation
    }

    /// Returns whether anybody waits for the flush thread.
    pub(super) fn has_flush_jobs(&self) -> bool {
        let queue = self.flush_queue.get().and_then(mpsc::WeakSender::upgrade);
        queue.is_none_or(|queue| queue.capacity() < queue.max_capacity())
    }

    pub(super) fn frozen(&self) -> Option<Arc<FrozenLayer>> {
        self.memtable.read().frozen.clone()
    }

    pub(super) fn wal_bytes(&self) -> u64 {
        self.throttle.lock().delays.wal_bytes
    }

    /// Returns whether a query, a snapshot or a check has a connection beside the read pool's.
    pub(super) fn has_long_reader(&self) -> bool {
        self.connections.count() > self.pool_connections.load(Ordering::Relaxed)
    }

    /// Why nothing is applied or flushed any more.
    pub(super) fn why_stopped(&self) -> StateError {
        let running = self.check_sound().and_then(|()| self.applier.lock().check_running());
        running.err().unwrap_or_else(|| StateError::Stopped("closed".to_owned()))
    }

    pub(super) fn check_sound(&self) -> Result<(), StateError> {
        self.damage.get().map_or(Ok(()), |reason| Err(StateError::Corrupt(reason.clone())))
    }

    pub(super) fn note_damage(&self, reason: &str) {
        if self.damage.set(reason.to_owned()).is_ok() {
            tracing::error!(group = %self.group, reason, "the state is damaged");
            self.progress.send_modify(|progress| progress.closed = true);
        }
    }

    /// Notes the damage that an error from the on-disk state reports, and returns the error.
    pub(super) fn note_error(&self, error: StateError) -> StateError {
        if let StateError::Corrupt(reason) = &error {
            self.note_damage(reason);
        }
        error
    }

    /// Updates the number of transactions that hold locks, after readers can see their effects.
    pub(super) fn count_prepared(&self, memtable: &Memtable) {
        self.prepared.store(memtable.locks.len(), Ordering::Release);
    }

    /// Notes the number of leases, and whether a resize or a restore has closed the shard.
    pub(super) fn note_leases(&self, group: &GroupState) {
        self.lease_count.store(group.leases.len(), Ordering::Relaxed);
        self.has_private_leases.store(group.leases.has_private(), Ordering::Relaxed);
        *self.resize_number.write() = group.leases.resize_number();
        self.is_restoring_whole.store(group.leases.is_restoring_whole(), Ordering::Release);
    }

    /// Tells watchers the revision that readers see.
    pub(super) fn announce_revision(&self) {
        let revision = self.memtable.read().registers.revision;
        self.revisions.send_if_modified(|seen| std::mem::replace(seen, revision) != revision);
    }

    /// Tells all waiters that a flush has ended.
    pub(super) fn announce(&self, failing: bool) {
        self.progress.send_modify(|progress| {
            let memtable = self.memtable.read();
            progress.dirty = memtable.flushed != memtable.registers.applied;
            progress.failing = failing;
            progress.flushes += 1;
        });
    }
}
