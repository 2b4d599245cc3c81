//! Early writeback of large files. Written all at once by their final sync, they would delay the
//! syncs of the Raft log.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;

use crate::own_files::require_room_for_copy;
use crate::state::StateError;
use crate::state::error::from_io;

/// How many bytes are added to a file before its pages are sent to the disk.
const GROWTH_BYTES: usize = 512 * 1024;

/// Starts the writeback of a file that a database is loaded into, and stops the load before it
/// fills the disk.
pub(crate) struct GrowingFile<'a> {
    file: &'a File,
    path: &'a Path,
    started: u64,
    added: usize,
}

impl<'a> GrowingFile<'a> {
    pub(crate) fn new(file: &'a File, path: &'a Path) -> Self {
        Self { file, path, started: 0, added: 0 }
    }

    pub(crate) fn note_written(&mut self, bytes: usize) -> Result<(), StateError> {
        self.added += bytes;
        if self.added >= GROWTH_BYTES {
            let len = self.file.metadata().map_or(self.started, |file| file.len());
            start_writeback(self.file, self.started..len);
            (self.started, self.added) = (len, 0);
            require_room_for_copy(self.path, 0).map_err(|error| from_io(self.path, &error))?;
        }
        Ok(())
    }
}

/// Starts writing a part of a file to the disk. It does not wait, and makes nothing durable.
#[doc(hidden)]
pub fn start_writeback(file: &File, bytes: Range<u64>) {
    // Linux writes the dirty pages of the range, and drops only the clean ones.
    #[cfg(all(target_os = "linux", not(madsim)))]
    if let Some(len) = std::num::NonZeroU64::new(bytes.end.saturating_sub(bytes.start)) {
        let _ = rustix::fs::fadvise(file, bytes.start, Some(len), rustix::fs::Advice::DontNeed);
    }
    let _ = (file, bytes);
}

/// Writes a part of a file to the disk and waits, but makes nothing durable. The next sync through
/// another descriptor reports a failure too.
#[allow(unsafe_code, reason = "rustix has no `sync_file_range`")]
pub(crate) fn write_back(file: &File, bytes: Range<u64>) -> io::Result<()> {
    #[cfg(all(target_os = "linux", not(madsim)))]
    {
        use std::os::fd::AsRawFd;
        let flags = libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
        let (start, len) = (bytes.start.cast_signed(), bytes.end.saturating_sub(bytes.start));
        // SAFETY: the descriptor is open, and the call accesses no memory.
        if unsafe { libc::sync_file_range(file.as_raw_fd(), start, len.cast_signed(), flags) } != 0
        {
            // Some sandboxes lack the call, which says nothing about the disk.
            let error = io::Error::last_os_error();
            if matches!(error.raw_os_error(), Some(libc::EIO | libc::ENOSPC | libc::EDQUOT)) {
                return Err(error);
            }
        }
    }
    let _ = (file, bytes);
    Ok(())
}
