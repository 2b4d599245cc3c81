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

/// Returns a path that does not depend on the working directory, unless that no longer exists.
pub(crate) fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}
