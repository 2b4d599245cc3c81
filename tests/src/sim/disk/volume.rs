//! A disk of a fixed size, which a node's log and its states share.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;

/// The space that is taken, and whether it has ever run out.
#[derive(Debug, Default)]
pub struct Volume {
    size_bytes: u64,
    pub(super) log_bytes: AtomicU64,
    /// The states of the running process.
    pub(crate) directory: Mutex<PathBuf>,
    has_run_out: AtomicBool,
}

impl Volume {
    pub(crate) fn new(size_bytes: u64) -> Self {
        Self { size_bytes, ..Self::default() }
    }

    pub(crate) fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    pub(crate) fn free_bytes(&self) -> u64 {
        let used = self.log_bytes.load(Relaxed) + files_bytes(&self.directory.lock());
        self.size_bytes.saturating_sub(used)
    }

    /// Returns whether a file may grow by so much.
    pub(crate) fn admits(&self, bytes: u64) -> bool {
        let fits = bytes == 0 || bytes <= self.free_bytes();
        self.has_run_out.fetch_or(!fits, Relaxed);
        fits
    }

    pub(crate) fn has_run_out(&self) -> bool {
        self.has_run_out.load(Relaxed)
    }
}

fn files_bytes(directory: &Path) -> u64 {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let bytes_of = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(found) if found.is_dir() => files_bytes(&entry.path()),
        found => found.map_or(0, |file| file.len()),
    };
    entries.map(bytes_of).sum()
}
