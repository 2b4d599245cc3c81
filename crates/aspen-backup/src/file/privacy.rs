//! Keeping existing files from the machine's other users.

use std::io;
use std::os::fd::AsFd;

use rustix::fs::{FileType, Mode, fchmod, fstat};

/// Restricts a file or directory to its owner if every user has access to it, and returns whether
/// it did. Access for a group alone is deliberate, and stays. Pipes and devices are left alone.
///
/// # Errors
/// If the file belongs to another user, or its file system refuses.
pub fn make_private(file: impl AsFd) -> io::Result<bool> {
    let found = fstat(&file)?;
    let (kind, mode) = (FileType::from_raw_mode(found.st_mode), Mode::from_raw_mode(found.st_mode));
    let is_public = (kind.is_file() || kind.is_dir()) && mode.intersects(Mode::RWXO);
    if is_public {
        fchmod(&file, mode.difference(Mode::RWXG | Mode::RWXO))?;
    }
    Ok(is_public)
}
