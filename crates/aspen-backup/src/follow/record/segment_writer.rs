//! The open end of a chain: a file that grows, or an object that is not published yet. All of its
//! functions block.

use std::fs::{File, OpenOptions};
use std::io::{self, Seek, SeekFrom, Write};

use crate::follow::layout::directory::is_replaced;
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
        let reopened = OpenOptions::new().write(true).open(path.path()).and_then(|mut file| {
            file.set_len(len_bytes)?;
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
