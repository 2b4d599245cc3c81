//! A state's share of the free disk space. Its memtable, write-ahead log and free pages all
//! shrink with that space, so it can keep working on the little that a full disk has left.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;

use crate::state::sqlite::account::{DiskAccount, DiskCharge, Purpose};
use crate::state::sqlite::checksums::wal::FRAME_BYTES;
use crate::state::sqlite::core::StateCore;
use crate::state::sqlite::disk::schema::INLINE_BYTES_MAX;

/// A flush writes a memtable twice, and may add a copy of each value that it replaces.
const FLUSH_AMPLIFICATION: u64 = 4;

/// Smaller memtables and write-ahead logs would only cost syncs.
pub(super) const STEP_BYTES_MIN: u64 = 16 * FRAME_BYTES as u64;

/// What the copy of an old value may take, in the write-ahead log and in the database.
pub(super) const COPY_BYTES: u64 = 2 * INLINE_BYTES_MAX as u64;

/// The flush thread's last measurements.
pub(crate) struct SpaceSample {
    free_bytes: AtomicU64,
    wal_file_bytes: AtomicU64,
    /// Lowered when a merge finds less space than was reported, as under a quota.
    pub(super) merge_bytes_max: AtomicU64,
    account: Mutex<Arc<DiskAccount>>,
}

impl SpaceSample {
    pub(crate) fn new(free_bytes: u64) -> Self {
        Self {
            free_bytes: free_bytes.into(),
            wal_file_bytes: 0.into(),
            merge_bytes_max: u64::MAX.into(),
            account: Mutex::default(),
        }
    }

    fn free_bytes(&self) -> u64 {
        self.free_bytes.load(Relaxed)
    }

    /// Returns the size at which a memtable is flushed even if it is not full.
    pub(crate) fn memtable_bytes_max(&self) -> u64 {
        (self.free_bytes() / 16).max(STEP_BYTES_MIN)
    }

    pub(super) fn is_wal_too_long(&self) -> bool {
        self.wal_file_bytes.load(Relaxed) > (self.free_bytes() / 8).max(STEP_BYTES_MIN)
    }

    /// Returns how much of the database may stay unused.
    pub(super) fn unused_bytes_max(&self) -> u64 {
        self.free_bytes() / 64
    }
}

impl StateCore {
    pub(crate) fn join_account(self: &Arc<Self>, account: &Arc<DiskAccount>) {
        account.add_state(self);
        *self.space.account.lock() = account.clone();
    }

    pub(crate) fn account(&self) -> Arc<DiskAccount> {
        self.space.account.lock().clone()
    }

    /// Returns a charge for as many of `bytes` as there is room for. Sample the space before
    /// dropping it, so that what was written counts as owed. Blocks on the file system.
    pub(super) fn claim(&self, purpose: Purpose, bytes: RangeInclusive<u64>) -> Option<DiskCharge> {
        self.account().claim(purpose, bytes, || self.files.free_bytes())
    }

    /// Blocks on the file system.
    pub(crate) fn sample_space(&self) {
        let wal = crate::state::sqlite::checksums::wal::path_of(&self.disk().path);
        self.space.wal_file_bytes.store(wal.metadata().map_or(0, |file| file.len()), Relaxed);
        self.space.free_bytes.store(self.files.free_bytes(), Relaxed);
    }

    /// See [`crate::StateMachine::owed_bytes`].
    pub(crate) fn owed_bytes(&self) -> u64 {
        // The memtable first, because a flush moves bytes from there to the write-ahead log.
        let memtable = self.memtable.read().bytes() as u64;
        FLUSH_AMPLIFICATION * memtable + self.space.wal_file_bytes.load(Relaxed)
    }
}
