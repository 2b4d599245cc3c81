//! The progress of a backup, a restore or a transfer, to be shown while it runs.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use aspen_core::ResizeSource;
use parking_lot::Mutex;

/// How far a backup, a restore or a transfer has come.
#[derive(Debug, Default)]
pub struct Progress {
    keys: AtomicU64,
    bytes: AtomicU64,
    /// The value of `bytes` when the base that is being written began.
    base_start: Mutex<Weak<u64>>,
    sources: Mutex<Vec<ResizeSource>>,
    /// What is in the way, by the number of who waits for it.
    problems: Mutex<BTreeMap<u64, String>>,
    waits: AtomicU64,
}

/// Something that is in the way, until this is dropped.
#[derive(Debug)]
pub(crate) struct ProblemGuard<'a> {
    progress: &'a Progress,
    number: u64,
}

impl Drop for ProblemGuard<'_> {
    fn drop(&mut self) {
        self.progress.problems.lock().remove(&self.number);
    }
}

impl Progress {
    /// How many keys were written so far.
    pub fn keys(&self) -> u64 {
        self.keys.load(Ordering::Relaxed)
    }

    /// How many bytes of the backup were written or read so far; of a transfer, those of keys and
    /// values.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns the size so far of the full backup that a [`BackupPlan`](crate::BackupPlan) is
    /// writing.
    pub fn base_bytes(&self) -> Option<u64> {
        let start = self.base_start.lock().upgrade()?;
        Some(self.bytes().saturating_sub(*start))
    }

    /// Reports [`Progress::base_bytes`] until the result is dropped.
    pub(crate) fn begin_base(&self) -> Arc<u64> {
        let start = Arc::new(self.bytes());
        *self.base_start.lock() = Arc::downgrade(&start);
        start
    }

    /// How far a transfer has copied each of the old shards.
    pub fn sources(&self) -> Vec<ResizeSource> {
        self.sources.lock().clone()
    }

    /// What a transfer waits for, if anything is in its way.
    pub fn problem(&self) -> Option<String> {
        self.problems.lock().values().next().cloned()
    }

    pub(crate) fn set_sources(&self, sources: Vec<ResizeSource>) {
        *self.sources.lock() = sources;
    }

    pub(crate) fn waits_for(&self, problem: String) -> ProblemGuard<'_> {
        let number = self.waits.fetch_add(1, Ordering::Relaxed);
        self.problems.lock().insert(number, problem);
        ProblemGuard { progress: self, number }
    }

    pub(crate) fn add_keys(&self, keys: usize) {
        self.keys.fetch_add(keys as u64, Ordering::Relaxed);
    }

    pub(crate) fn set_bytes(&self, bytes: u64) {
        self.bytes.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn add_bytes(&self, bytes: usize) {
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}
