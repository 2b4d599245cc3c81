//! The log's file as a [`LogDisk`].

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use super::reserve::Reserve;
use super::{LogDisk, LogError};
use crate::own_files::{absolute, free_bytes, reserve_standard_streams};
use crate::sync_mark::SyncMark;

/// A file that no other process has open.
pub(super) struct FileDisk {
    file: File,
    directory: PathBuf,
    mark: SyncMark,
    reserve: OnceLock<Reserve>,
}

impl FileDisk {
    /// Opens or creates the file.
    ///
    /// # Errors
    /// [`LogError::InUse`] when another process has it; those of the file system.
    pub(super) fn open(path: &Path) -> Result<Arc<Self>, LogError> {
        let disk = Self::locked(&absolute(path))?;
        // Also for an existing file, because the sync after its creation may have failed.
        File::open(&disk.directory)?.sync_all()?;
        Ok(Arc::new(disk))
    }

    /// Holds `bytes` of disk space in a file beside the log's, if the disk allows that.
    pub(super) fn keep_reserve(&self, log: &Path, bytes: u64) {
        match Reserve::open(&log.with_extension("reserve"), bytes) {
            Ok(reserve) => drop(self.reserve.set(reserve)),
            Err(error) => tracing::warn!(%error, "failed to reserve disk space for the log"),
        }
    }

    fn locked(path: &Path) -> Result<Self, LogError> {
        reserve_standard_streams();
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false).mode(0o600);
        let file = options.open(path)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(LogError::in_use()),
            Err(TryLockError::Error(error)) => return Err(error.into()),
        }
        let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        let directory = directory.unwrap_or(Path::new(".")).to_owned();
        Ok(Self { file, directory, mark: SyncMark::at(path), reserve: OnceLock::new() })
    }
}

impl LogDisk for FileDisk {
    fn len_bytes(&self) -> io::Result<u64> {
        self.file.metadata().map(|metadata| metadata.len())
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        self.file.set_len(len_bytes)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(out, offset)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        loop {
            match self.file.write_all_at(data, offset) {
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::StorageFull | ErrorKind::QuotaExceeded
                    ) && self.reserve.get().is_some_and(Reserve::release) => {}
                written => return written,
            }
        }
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data().inspect_err(|_| self.mark.set_bad())
    }

    fn is_doubtful(&self) -> bool {
        self.mark.is_bad()
    }

    fn settled(&self) {
        self.mark.set_good();
    }

    fn close(&self) -> io::Result<()> {
        self.file.unlock()
    }

    fn free_bytes(&self) -> Option<u64> {
        let free = free_bytes(&self.directory)?;
        self.reserve.get().inspect(|reserve| reserve.refill(free));
        Some(free)
    }

    fn reserved_bytes(&self) -> u64 {
        self.reserve.get().map_or(0, Reserve::held_bytes)
    }
}
