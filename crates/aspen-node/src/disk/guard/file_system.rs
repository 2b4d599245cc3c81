//! Sizes and a test write of the file system that holds a data directory.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

use aspen_core::GroupId;

use super::{DiskSpace, DiskUsage};
use crate::disk::data_dir::{LOG_FILE, group_dir};

/// The file that [`try_write`] overwrites.
const CHECK_FILE: &str = "disk-check";

/// The unit in which a file system counts what a file takes, whatever its own blocks are.
const ALLOCATION_BYTES: u64 = 512;

pub(super) fn space(dir: &Path) -> io::Result<DiskSpace> {
    let disk = rustix::fs::statvfs(dir)?;
    let used_blocks = disk.f_blocks.saturating_sub(disk.f_bfree);
    let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
    let size_bytes = bytes(used_blocks.saturating_add(disk.f_bavail));
    Ok(DiskSpace { size_bytes, free_bytes: bytes(disk.f_bavail) })
}

/// The sizes for a data directory.
pub(super) fn usage(dir: &Path) -> io::Result<DiskUsage> {
    let DiskSpace { size_bytes, free_bytes } = space(dir)?;
    let log_bytes = std::fs::metadata(dir.join(LOG_FILE)).map_or(0, |file| allocated(&file));
    let state_bytes = files_bytes(dir).saturating_sub(log_bytes);
    Ok(DiskUsage { size_bytes, free_bytes, log_bytes, state_bytes })
}

/// What the state of a group takes, without the snapshots in the directory below it.
pub(super) fn state_bytes(dir: &Path, group: GroupId) -> u64 {
    let entries = std::fs::read_dir(group_dir(dir, group)).into_iter().flatten().flatten();
    entries.flat_map(|entry| entry.metadata()).map(|file| allocated(&file)).sum()
}

/// What the files below a directory take. One that vanishes meanwhile takes nothing.
fn files_bytes(dir: &Path) -> u64 {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let sizes = entries.map(|entry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => files_bytes(&entry.path()),
        Ok(metadata) => allocated(&metadata),
        Err(_) => 0,
    });
    sizes.sum()
}

fn allocated(file: &std::fs::Metadata) -> u64 {
    file.blocks() * ALLOCATION_BYTES
}

/// Writes a few bytes and syncs them.
pub(super) fn try_write(dir: &Path) -> io::Result<()> {
    let mut options = File::options();
    options.write(true).create(true).truncate(false).mode(0o600);
    let mut file = options.open(dir.join(CHECK_FILE))?;
    file.write_all(b"written by /health\n")?;
    file.sync_data()
}
