//! The marker file of failed syncs, after which files may not be on the disk as they are read.
//!
//! After a failed sync Linux treats the pages as clean: every process reads them as they were
//! written, later syncs report success, and a power failure loses them (Rebello et al., "Can
//! Applications Recover from fsync Failures?", USENIX ATC 2020). Only writing them again brings
//! them to the disk. So the first failure renames a file of the directory from `….synced` to
//! `….unsynced`, which works on a full disk too, and the next process that opens the directory
//! writes everything again first. The name needs no sync: a power failure that loses it loses the
//! pages in doubt too.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// The bytes that are read and written at a time.
const PART_BYTES: usize = 1024 * 1024;

/// The file whose name says whether a sync has failed.
#[derive(Clone, Debug)]
pub(crate) struct SyncMark {
    good: PathBuf,
    bad: PathBuf,
}

impl SyncMark {
    /// The mark of one or several files; `stem` is its own path without the extension.
    pub(crate) fn at(stem: &Path) -> Self {
        Self { good: stem.with_extension("synced"), bad: stem.with_extension("unsynced") }
    }

    /// Whether a sync has failed since everything was last written.
    pub(crate) fn is_bad(&self) -> bool {
        self.bad.try_exists().unwrap_or(true)
    }

    /// Everything was written and synced, or nothing is known to have failed.
    pub(crate) fn set_good(&self) {
        let set = match self.bad.exists() {
            true => std::fs::rename(&self.bad, &self.good),
            false if self.good.exists() => Ok(()),
            false => File::create(&self.good).map(drop),
        };
        if let Err(error) = set {
            tracing::warn!(path = %self.good.display(), %error, "failed to write the sync marker");
        }
    }

    /// A sync has failed.
    pub(crate) fn set_bad(&self) {
        let renamed = std::fs::rename(&self.good, &self.bad);
        match renamed.or_else(|_| File::create(&self.bad).map(drop)) {
            Ok(()) => tracing::error!(
                path = %self.bad.display(),
                "a sync has failed: the data next to this file will be rewritten at the next start"
            ),
            Err(error) => tracing::error!(
                path = %self.bad.display(), %error,
                "a sync has failed, and this could not be recorded for the next start: create this \
                 file before restarting the node, or restart the machine"
            ),
        }
    }
}

/// Writes a file's bytes again as they are read, durably. A missing file is no error.
pub(crate) fn write_again(path: &Path) -> io::Result<()> {
    let file = match OpenOptions::new().read(true).write(true).open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        file => file?,
    };
    let read = |offset, part: &mut [u8]| file.read_exact_at(part, offset);
    let write = |offset, part: &[u8]| file.write_all_at(part, offset);
    copy_in_parts(file.metadata()?.len(), read, write)?;
    file.sync_all()
}

/// Reads the first `len_bytes` bytes and writes them to the same offsets, a part at a time.
pub(crate) fn copy_in_parts(
    len_bytes: u64,
    read: impl Fn(u64, &mut [u8]) -> io::Result<()>,
    write: impl Fn(u64, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut part = vec![0; PART_BYTES];
    for offset in (0..len_bytes).step_by(PART_BYTES) {
        let part = &mut part[..(len_bytes - offset).min(PART_BYTES as u64) as usize];
        read(offset, part)?;
        write(offset, part)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    #[test]
    fn a_file_written_again_is_as_it_was() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        write_again(&path).unwrap();
        let bytes: Vec<u8> = (0..=250).cycle().take(2 * PART_BYTES + 7).collect();
        std::fs::write(&path, &bytes).unwrap();
        write_again(&path).unwrap();
        assert!(std::fs::read(&path).unwrap() == bytes);
    }

    #[test]
    fn the_first_failure_is_told_until_all_was_written_again() {
        let dir = tempfile::tempdir().unwrap();
        let mark = SyncMark::at(&dir.path().join("log.redb"));
        assert!(!mark.is_bad(), "a directory of an earlier version says nothing");
        mark.set_bad();
        assert!(mark.is_bad());
        for _ in 0..2 {
            mark.set_good();
            assert!(!mark.is_bad() && dir.path().join("log.synced").exists());
        }
        mark.set_bad();
        mark.set_bad();
        assert!(mark.is_bad() && !dir.path().join("log.synced").exists());
    }
}
