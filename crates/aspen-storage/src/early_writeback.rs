//! Early writeback of large files. Written all at once by their final sync, they would delay the
//! syncs of the Raft log.

use std::fs::File;
use std::ops::Range;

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
