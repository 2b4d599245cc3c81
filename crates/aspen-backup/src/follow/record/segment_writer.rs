//! The open end of a chain: a file that grows, or an object that is not published yet. All of its
//! functions block.

use std::fs::{File, OpenOptions};
use std::io::{self, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;

use crate::follow::layout::directory::is_replaced;
use crate::follow::layout::segment::TORN_BYTES_MAX;
use crate::{BackupError, Location, Upload};

pub(crate) enum SegmentWriter {
    File(File),
    Object(Box<dyn Upload>),
}

impl SegmentWriter {
    pub(crate) fn create(path: &Location, header: &[u8]) -> Result<Self, BackupError> {
        let mut upload = path.create(true)?;
        upload.write_all(header).map_err(path.failed("write"))?;
        if path.is_remote() {
            return Ok(Self::Object(upload));
        }
        upload.publish().map_err(path.failed("write"))?;
        Self::reopen(path, header.len() as u64)
    }

    /// Continues a local file after its first `len_bytes` bytes.
    pub(crate) fn reopen(path: &Location, len_bytes: u64) -> Result<Self, BackupError> {
        let file = OpenOptions::new().read(true).write(true).open(path.path());
        let reopened = file.and_then(|mut file| {
            file.set_len(len_bytes)?;
            write_tail_again(&file, len_bytes)?;
            file.seek(SeekFrom::End(0))?;
            file.sync_all()?;
            Ok(Self::File(file))
        });
        reopened.map_err(path.failed("write"))
    }

    /// Returns whether the file was removed, replaced, or overwritten with an earlier copy.
    pub(crate) fn is_lost(&mut self, path: &Location) -> io::Result<bool> {
        let Self::File(file) = self else { return Ok(false) };
        Ok(is_replaced(file, path)? || file.metadata()?.len() < file.stream_position()?)
    }

    pub(crate) fn append(&mut self, frame: &[u8], syncs: bool) -> io::Result<()> {
        match self {
            Self::File(file) if syncs => file.write_all(frame).and_then(|()| file.sync_data()),
            Self::File(file) => file.write_all(frame),
            Self::Object(upload) => upload.write_all(frame),
        }
    }

    pub(crate) fn finish(self) -> io::Result<()> {
        match self {
            Self::File(_) => Ok(()),
            Self::Object(upload) => upload.publish(),
        }
    }
}

/// Rewrites what may not have been synced. After a failed sync, in this process or an earlier one,
/// those pages can be read but never reach the disk.
fn write_tail_again(file: &File, len_bytes: u64) -> io::Result<()> {
    const PART_BYTES: u64 = 1 << 20;
    let start = len_bytes.saturating_sub(TORN_BYTES_MAX);
    for offset in (start..len_bytes).step_by(PART_BYTES as usize) {
        let mut part = vec![0; PART_BYTES.min(len_bytes - offset) as usize];
        file.read_exact_at(&mut part, offset)?;
        file.write_all_at(&part, offset)?;
    }
    Ok(())
}
