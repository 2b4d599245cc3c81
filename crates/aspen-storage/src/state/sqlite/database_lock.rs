//! The lock that keeps other SQLite programs out of an open state.
//!
//! SQLite's own POSIX lock is lost as soon as the host closes any descriptor of the file, and never
//! excludes a second copy of SQLite in this process. Such a reader would take itself for the only
//! user, and delete the write-ahead log. An open file description lock has neither weakness.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;

use libc::c_short;

use super::files::{LOCK_TRIES, pause};
use crate::own_files::reserve_standard_streams;
use crate::state::StateError;
use crate::state::error::from_io;

/// Drop it after the connections, because closing its file releases SQLite's lock too.
#[derive(Debug)]
pub(super) struct DatabaseLock(File);

impl DatabaseLock {
    pub(super) fn acquire(path: &Path) -> Result<Self, StateError> {
        reserve_standard_streams();
        let file = File::options().read(true).write(true).open(path);
        let file = file.map_err(|error| from_io(path, &error))?;
        let mut tries = LOCK_TRIES;
        while let Err(error) = lock_pending_byte(&file, libc::F_WRLCK as c_short) {
            if error.kind() != ErrorKind::WouldBlock {
                tracing::warn!(
                    path = %path.display(), %error,
                    "open file description locks are unavailable; do not open this file while the \
                     node runs"
                );
                break;
            }
            // A reader holds the byte for a moment before SQLite's lock refuses it.
            tries -= 1;
            if tries == 0 {
                return Err(StateError::in_use(path, error));
            }
            pause();
        }
        Ok(Self(file))
    }

    pub(super) fn file(&self) -> &File {
        &self.0
    }
}

impl Drop for DatabaseLock {
    fn drop(&mut self) {
        // Closing is not enough while a forked child has the descriptor.
        let _ = lock_pending_byte(&self.0, libc::F_UNLCK as c_short);
    }
}

/// SQLite locks this byte before its first read. Aspen's connections do not: `unix-excl` skips it,
/// and read-only connections share the lock of those that are already open.
#[cfg(any(target_os = "linux", target_os = "macos"))]
#[allow(unsafe_code, reason = "neither std nor rustix has open file description locks")]
fn lock_pending_byte(file: &File, kind: c_short) -> io::Result<()> {
    use std::os::fd::AsRawFd;

    const PENDING_BYTE: libc::off_t = 0x4000_0000;
    // SAFETY: `flock` consists of integers.
    let mut range: libc::flock = unsafe { std::mem::zeroed() };
    (range.l_type, range.l_whence) = (kind, libc::SEEK_SET as c_short);
    (range.l_start, range.l_len) = (PENDING_BYTE, 1);
    // SAFETY: the descriptor is open, and this command takes a pointer to a `flock`.
    let code = unsafe { libc::fcntl(file.as_raw_fd(), libc::F_OFD_SETLK, &raw mut range) };
    if code == -1 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

#[cfg(not(any(target_os = "linux", target_os = "macos")))]
fn lock_pending_byte(_file: &File, _kind: c_short) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}
