//! A file that holds disk space for the log, so that the log opens and records an election on a
//! disk that another program has filled.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use rustix::fs::{FallocateFlags, fallocate};

/// How much is released at a time. The other program may take what the log leaves of it.
const RELEASE_BYTES: u64 = 128 * 1024;

/// The file is filled only while many times its size is free.
const FREE_TIMES_MIN: u64 = 4;

pub(super) struct Reserve {
    file: File,
    /// Zero once the file system has turned out to be unable to allocate space.
    full_bytes: AtomicU64,
    held_bytes: AtomicU64,
}

impl Reserve {
    pub(super) fn open(path: &Path, full_bytes: u64) -> io::Result<Self> {
        let file = OpenOptions::new().write(true).create(true).truncate(false).open(path)?;
        // A copy of the file may be sparse.
        let held_bytes = file.metadata().map(|file| file.len().min(file.blocks() * 512))?;
        Ok(Self { file, full_bytes: full_bytes.into(), held_bytes: held_bytes.into() })
    }

    pub(super) fn held_bytes(&self) -> u64 {
        self.held_bytes.load(Relaxed)
    }

    pub(super) fn refill(&self, free_bytes: u64) {
        let full = self.full_bytes.load(Relaxed);
        if self.held_bytes() < full && free_bytes >= FREE_TIMES_MIN * full {
            match fallocate(&self.file, FallocateFlags::empty(), 0, full) {
                Ok(()) => self.held_bytes.store(full, Relaxed),
                Err(rustix::io::Errno::NOSPC | rustix::io::Errno::DQUOT) => {}
                Err(_) => self.full_bytes.store(0, Relaxed),
            }
        }
    }

    /// Gives some space back to the file system. Returns whether there was any.
    pub(super) fn release(&self) -> bool {
        let held = self.held_bytes();
        let left = held.saturating_sub(RELEASE_BYTES);
        self.held_bytes.store(left, Relaxed);
        held > 0 && self.file.set_len(left).is_ok()
    }
}
