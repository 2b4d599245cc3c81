//! The reader of backup files, which trusts nothing in them.

use std::io::{BufReader, Read};

use aspen_core::codec;

use super::{
    BACKUP_HEADER_BYTES_MAX, BackupHeader, FORMAT, FORMAT_WITH_MANIFEST, FileBlock, MAGIC, Manifest,
};
use crate::BackupError;
use crate::frame::{self, FrameRead};

/// How much is read at a time.
const READ_BYTES: usize = 256 * 1024;

/// Reads a backup, block by block. A block has passed its checksum; that none is missing is known
/// only after the last.
pub struct BackupReader<R> {
    source: Digested<BufReader<R>>,
    header: BackupHeader,
    manifest: Option<Manifest>,
    keys: u64,
    has_ended: bool,
}

/// A source whose bytes are digested as they are read.
struct Digested<R> {
    source: R,
    digest: blake3::Hasher,
    len_bytes: u64,
}

impl<R: Read> Read for Digested<R> {
    fn read(&mut self, target: &mut [u8]) -> std::io::Result<usize> {
        let read = self.source.read(target)?;
        self.digest.update(&target[..read]);
        self.len_bytes += read as u64;
        Ok(read)
    }
}

impl<R: Read> BackupReader<R> {
    /// Opens a backup and reads its header.
    ///
    /// # Errors
    /// [`BackupError::Damaged`] when it is no backup, or of a newer program.
    pub fn open(source: R) -> Result<Self, BackupError> {
        let source = BufReader::with_capacity(READ_BYTES, source);
        let mut source = Digested { source, digest: blake3::Hasher::new(), len_bytes: 0 };
        let (format, header) = read_header(&mut source)?;
        let manifest =
            (format == FORMAT_WITH_MANIFEST).then(|| read_manifest(&mut source)).transpose()?;
        Ok(Self { source, header, manifest, keys: 0, has_ended: false })
    }

    /// What it is a backup of.
    pub fn header(&self) -> &BackupHeader {
        &self.header
    }

    /// Returns the manifest, which backups before version 0.1.3 lack.
    pub fn manifest(&self) -> Option<&Manifest> {
        self.manifest.as_ref()
    }

    /// How many bytes were read so far.
    pub fn len_bytes(&self) -> u64 {
        self.source.len_bytes
    }

    /// The next block; `None` after the last, once it is certain that the backup is whole.
    ///
    /// # Errors
    /// [`BackupError::Damaged`] says what is wrong.
    pub fn next_block(&mut self) -> Result<Option<FileBlock>, BackupError> {
        if self.has_ended {
            return Ok(None);
        }
        let content = match frame::read(&mut self.source)? {
            FrameRead::Content(content) => content,
            FrameRead::End => return self.end().map(|()| None),
            FrameRead::Nothing => return Err(damaged("it ends early")),
            FrameRead::Damaged(what) => return Err(damaged(what)),
        };
        let block = codec::decode(&content).map_err(|error| damaged(&error.to_string()))?;
        if let FileBlock::Keys { entries, .. } = &block {
            self.keys += entries.len() as u64;
        }
        Ok(Some(block))
    }

    /// Reads everything that is left.
    ///
    /// # Errors
    /// [`BackupError::Damaged`] says what is wrong.
    pub fn verify(mut self) -> Result<BackupHeader, BackupError> {
        while self.next_block()?.is_some() {}
        Ok(self.header)
    }

    fn end(&mut self) -> Result<(), BackupError> {
        let mut keys = [0; 8];
        exact(&mut self.source, &mut keys)?;
        let expected = self.source.digest.finalize();
        let mut digest = [0; 32];
        exact(&mut self.source, &mut digest)?;
        if expected != blake3::Hash::from_bytes(digest) {
            return Err(damaged("its digest does not match: blocks are missing or were changed"));
        }
        if u64::from_le_bytes(keys) != self.keys {
            return Err(damaged("its key count does not match the recorded count"));
        }
        if frame::fill(&mut self.source, &mut [0])? > 0 {
            return Err(damaged("it has trailing data"));
        }
        self.has_ended = true;
        Ok(())
    }
}

fn read_manifest(source: &mut impl Read) -> Result<Manifest, BackupError> {
    match frame::read(source)? {
        FrameRead::Content(content) => {
            codec::decode(&content).map_err(|error| damaged(&error.to_string()))
        }
        FrameRead::End | FrameRead::Nothing => Err(damaged("its manifest is missing")),
        FrameRead::Damaged(what) => Err(damaged(what)),
    }
}

fn read_header(source: &mut impl Read) -> Result<(u32, BackupHeader), BackupError> {
    let mut fixed = [0; 16];
    if frame::fill(source, &mut fixed)? < fixed.len() || fixed[..8] != MAGIC[..] {
        return Err(damaged("it does not start with a backup header"));
    }
    let [.., a, b, c, d, e, f, g, h] = fixed;
    let format = u32::from_le_bytes([a, b, c, d]);
    if !(FORMAT..=FORMAT_WITH_MANIFEST).contains(&format) {
        return Err(damaged(&format!(
            "it has format {format}, and this program reads format {FORMAT} to \
             {FORMAT_WITH_MANIFEST}"
        )));
    }
    let len = u32::from_le_bytes([e, f, g, h]) as usize;
    if len > BACKUP_HEADER_BYTES_MAX {
        return Err(damaged("its header is too long"));
    }
    let mut header = vec![0; len];
    exact(source, &mut header)?;
    let mut crc = [0; 4];
    exact(source, &mut crc)?;
    let mut expected = crc32fast::Hasher::new();
    expected.update(&fixed);
    expected.update(&header);
    if expected.finalize() != u32::from_le_bytes(crc) {
        return Err(damaged("the checksum of its header does not match"));
    }
    Ok((format, codec::decode(&header).map_err(|error| damaged(&error.to_string()))?))
}

fn exact(source: &mut impl Read, target: &mut [u8]) -> Result<(), BackupError> {
    match frame::fill(source, target)? == target.len() {
        true => Ok(()),
        false => Err(damaged("it ends early")),
    }
}

fn damaged(what: &str) -> BackupError {
    BackupError::Damaged(what.to_owned())
}
