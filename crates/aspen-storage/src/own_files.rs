//! Protection of open files from the host application and from other programs.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};
use rustix::io::{FdFlags, fcntl_setfd};

/// A path, and the file or directory that it named when it was opened.
#[derive(Clone, Debug)]
pub struct OpenedPath {
    path: PathBuf,
    inode: (u64, u64),
}

impl OpenedPath {
    /// Records what `path` names now. The caller must keep the file, or a file in the directory,
    /// open, so that its inode is not reused.
    ///
    /// # Errors
    /// If the path cannot be looked up.
    pub fn new(path: &Path) -> io::Result<Self> {
        Ok(Self { path: path.to_owned(), inode: inode_at(path)? })
    }

    /// Checks that the path still names the same file. Blocks on the file system.
    ///
    /// # Errors
    /// If it names nothing, or something else. A lookup that fails otherwise proves neither.
    pub fn check(&self) -> io::Result<()> {
        use ErrorKind::{NotADirectory, NotFound, StaleNetworkFileHandle};
        let change = match inode_at(&self.path).map_err(|error| error.kind()) {
            Ok(inode) if inode != self.inode => "replaced",
            Err(NotFound | NotADirectory | StaleNetworkFileHandle) => "moved or removed",
            _ => return Ok(()),
        };
        Err(io::Error::other(format!("{} was {change} while in use", self.path.display())))
    }
}

fn inode_at(path: &Path) -> io::Result<(u64, u64)> {
    path.metadata().map(|found| (found.dev(), found.ino()))
}

/// Opens `/dev/null` on those of the descriptors 0 to 2 that are closed, as SQLite does. Call this
/// before opening a file for writing, which would otherwise receive whatever the host prints.
pub fn reserve_standard_streams() {
    while let Ok(null) =
        rustix::fs::open("/dev/null", OFlags::RDWR | OFlags::CLOEXEC, Mode::empty())
        && null.as_raw_fd() <= libc::STDERR_FILENO
    {
        // Child processes expect to inherit standard streams.
        let _ = fcntl_setfd(&null, FdFlags::empty());
        std::mem::forget(null);
    }
}

/// Like [`File::create`], but the file does not take the place of a closed standard stream.
///
/// # Errors
/// As [`File::create`].
pub fn create_file(path: &Path) -> io::Result<File> {
    reserve_standard_streams();
    File::create(path)
}

/// Replaces [`free_bytes`] for the directories that have a simulated disk.
#[cfg(madsim)]
#[doc(hidden)]
pub static SIMULATED_FREE_BYTES: std::sync::OnceLock<fn(&Path) -> Option<u64>> =
    std::sync::OnceLock::new();

/// Returns the free space of the disk that holds a path, if that is known. Blocks.
#[doc(hidden)]
pub fn free_bytes(path: &Path) -> Option<u64> {
    #[cfg(madsim)]
    if let Some(simulated) = SIMULATED_FREE_BYTES.get() {
        return simulated(path);
    }
    let disk = rustix::fs::statvfs(path).ok().filter(|disk| disk.f_blocks > 0)?;
    Some(disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// What a snapshot or a copy of a state must leave free, for the log and for flushes.
const COPY_MARGIN_BYTES: u64 = if cfg!(madsim) { 256 << 10 } else { 24 << 20 };

/// Fails unless a copy of a state can grow by `bytes` beside an existing file. Blocks.
///
/// # Errors
/// [`ErrorKind::StorageFull`], with the sizes.
#[doc(hidden)]
pub fn require_room_for_copy(file: &Path, bytes: u64) -> io::Result<()> {
    require_room(file, bytes.saturating_add(COPY_MARGIN_BYTES))
}

/// Returns what a node keeps free on a disk of some size: enough for a round of deletes, and for
/// the merges that then free their space.
#[doc(hidden)]
pub(crate) fn reserve_bytes(disk_bytes: u64) -> u64 {
    (disk_bytes / 4).min(128 << 20)
}

/// Fails if a snapshot for another node is about to make this one refuse puts. Blocks.
pub(crate) fn require_room_above_reserve(file: &Path) -> io::Result<()> {
    let disk = rustix::fs::statvfs(file).ok().filter(|_| !cfg!(madsim));
    let reserve = disk.map_or(0, |disk| reserve_bytes(disk.f_blocks.saturating_mul(disk.f_frsize)));
    require_room(file, COPY_MARGIN_BYTES.max(reserve + reserve / 16))
}

fn require_room(file: &Path, needed: u64) -> io::Result<()> {
    match free_bytes(file).filter(|free| *free < needed) {
        None => Ok(()),
        Some(free) => Err(io::Error::new(
            ErrorKind::StorageFull,
            format!("a copy of the state needs {needed} bytes of disk space, but {free} are free"),
        )),
    }
}

/// Returns a path that does not depend on the working directory, unless that no longer exists.
pub(crate) fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}
