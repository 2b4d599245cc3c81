//! Early writeback of large files. Written all at once by their final sync, they would delay the
//! syncs of the Raft log.

use std::fs::File;
use std::ops::Range;

/// How many bytes are added to a file before its pages are sent to the disk.
const GROWTH_BYTES: usize = 512 * 1024;

/// Starts the writeback of a file that a database is loaded into.
pub(crate) struct GrowingFile<'a> {
    file: &'a File,
    started: u64,
    added: usize,
}

impl<'a> GrowingFile<'a> {
    pub(crate) fn new(file: &'a File) -> Self {
        Self { file, started: 0, added: 0 }
    }

    pub(crate) fn note_written(&mut self, bytes: usize) {
        self.added += bytes;
        if self.added >= GROWTH_BYTES {
            let len = self.file.metadata().map_or(self.started, |file| file.len());
            start_writeback(self.file, self.started..len);
            (self.started, self.added) = (len, 0);
        }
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
/// another descriptor reports a failure.
#[allow(unsafe_code, reason = "rustix has no `sync_file_range`")]
pub(crate) fn write_back(file: &File, bytes: Range<u64>) {
    #[cfg(all(target_os = "linux", not(madsim)))]
    {
        use std::os::fd::AsRawFd;
        let flags = libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
        let len = bytes.end.saturating_sub(bytes.start).cast_signed();
        // SAFETY: the descriptor is open, and the call accesses no memory.
        unsafe { libc::sync_file_range(file.as_raw_fd(), bytes.start.cast_signed(), len, flags) };
    }
    let _ = (file, bytes);
}
