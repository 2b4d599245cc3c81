//! The writer of backup files.

use std::io::Write;

use aspen_core::codec;

use super::{BackupHeader, FORMAT, FORMAT_WITH_ETCD, FORMAT_WITH_MANIFEST, MAGIC, Manifest};
use crate::{BackupError, frame};

/// Writes a backup, block by block.
pub(crate) struct BackupWriter<W> {
    sink: W,
    digest: blake3::Hasher,
    keys: u64,
    len_bytes: u64,
}

impl<W: Write> BackupWriter<W> {
    /// Begins a backup.
    pub(crate) fn new(
        sink: W,
        header: &BackupHeader,
        manifest: Option<&Manifest>,
    ) -> Result<Self, BackupError> {
        let mut writer = Self { sink, digest: blake3::Hasher::new(), keys: 0, len_bytes: 0 };
        let format = match manifest {
            Some(_) => FORMAT_WITH_MANIFEST,
            None if header.has_etcd() => FORMAT_WITH_ETCD,
            None => FORMAT,
        };
        let header = codec::encode(header).map_err(|error| BackupError::Bug(error.to_string()))?;
        let mut bytes = MAGIC.to_vec();
        bytes.extend_from_slice(&format.to_le_bytes());
        bytes.extend_from_slice(&(header.len() as u32).to_le_bytes());
        bytes.extend_from_slice(&header);
        bytes.extend_from_slice(&crc32fast::hash(&bytes).to_le_bytes());
        writer.emit(&bytes)?;
        if let Some(manifest) = manifest {
            writer.emit(&frame::encode(manifest)?)?;
        }
        Ok(writer)
    }

    /// Adds the frame of a block with so many keys.
    pub(crate) fn frame(&mut self, frame: &[u8], keys: usize) -> Result<(), BackupError> {
        self.keys += keys as u64;
        self.emit(frame)
    }

    /// Ends the backup; returns where it was written, and its length in bytes.
    pub(crate) fn finish(mut self) -> Result<(W, u64), BackupError> {
        let keys = self.keys;
        self.emit(&0_u32.to_le_bytes())?;
        self.emit(&keys.to_le_bytes())?;
        let digest = self.digest.finalize();
        self.emit(digest.as_bytes())?;
        self.sink.flush().map_err(BackupError::io("cannot write the backup"))?;
        Ok((self.sink, self.len_bytes))
    }

    fn emit(&mut self, bytes: &[u8]) -> Result<(), BackupError> {
        self.digest.update(bytes);
        self.len_bytes += bytes.len() as u64;
        self.sink.write_all(bytes).map_err(BackupError::io("cannot write the backup"))
    }
}
