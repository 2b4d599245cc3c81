//! The storage interface below the log, which tests implement with simulated and failing disks.

use std::fmt;
use std::io;
use std::sync::Arc;

use redb::{BackendError, StorageBackend};

/// The storage of the log's bytes: a file, or a simulated disk. Offsets are in bytes from the
/// start.
///
/// The contract is the weakest that a real disk gives: what was written may reach the medium in any
/// order, torn at sector borders, until [`LogDisk::sync`] returns; then all of it is durable. After
/// a sync that failed, the data in doubt is read as it was written, but a power failure loses it
/// even after later syncs have succeeded, unless it was written again.
pub trait LogDisk: Send + Sync + 'static {
    /// The length in bytes.
    fn len_bytes(&self) -> io::Result<u64>;

    /// Cuts or extends; new bytes are zero.
    fn set_len(&self, len_bytes: u64) -> io::Result<()>;

    /// Fills `out` from `offset`; an error when that passes the end.
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()>;

    /// Writes at `offset`, within the length.
    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()>;

    /// Makes everything written so far durable.
    fn sync(&self) -> io::Result<()>;

    /// Whether a sync has failed since [`LogDisk::settled`], in this process or an earlier
    /// one: what is read may not be on the medium.
    fn is_doubtful(&self) -> bool {
        false
    }

    /// Called when everything that can be read is on the medium, or no failed sync is known.
    fn settled(&self) {}

    /// Releases the disk for other users. The log does nothing more with it.
    fn close(&self) -> io::Result<()> {
        Ok(())
    }

    /// Free bytes on the medium; `None` when unknown.
    fn free_bytes(&self) -> Option<u64> {
        None
    }

    /// Returns the bytes that writes can still use once none are free.
    #[doc(hidden)]
    fn reserved_bytes(&self) -> u64 {
        0
    }
}

/// The part of a disk behind the journal, as redb's storage backend.
pub(super) struct RedbRegion {
    pub(super) disk: Arc<dyn LogDisk>,
    /// The offset on the disk at which it begins.
    pub(super) start: u64,
}

impl fmt::Debug for RedbRegion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LogDisk")
    }
}

impl StorageBackend for RedbRegion {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.disk.len_bytes()?.saturating_sub(self.start))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.disk.read(self.start + offset, out)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.disk.set_len(self.start + len)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.disk.sync()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.disk.write(self.start + offset, data)?)
    }

    fn close(&self) -> Result<(), BackendError> {
        Ok(self.disk.close()?)
    }
}
