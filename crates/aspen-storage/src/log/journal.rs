//! The journal: the write-ahead file in front of redb's database.
//!
//! redb writes some ten pages for a commit, scattered over its file, and a disk takes several times
//! as long to sync these as to sync the few rows that have changed. So a commit of the log appends
//! its rows to a journal, which one short sync makes durable, and keeps them in memory
//! ([`super::pending`]). When the journal is full, redb gets the rows of hundreds of commits in
//! one, and the journal is written from its beginning again: a new *pass*.
//!
//! redb's commit stores the number of the pass whose rows it has. So after a crash the records to
//! read back are those of the next pass. A record that was being written when the power failed is
//! the last one, and either whole or ignored. A damaged record with others after it is an error,
//! not the end of the journal: nothing acknowledged is lost silently.

mod layout;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::Arc;

use self::layout::{BLOCK_BYTES, HEADERS, Header, RECORD_PREFIX_BYTES, RecordId};
use super::LogDisk;
use super::disk::RedbRegion;

/// The journal of a disk.
pub(super) struct Journal {
    disk: Arc<dyn LogDisk>,
    header: Header,
    /// Whether redb's file was created.
    is_sealed: bool,
    pass: u64,
    /// How many records the pass has, and how many blocks they take.
    records: u64,
    blocks: usize,
}

impl Journal {
    /// Opens a disk. An empty one is formatted, with a journal of about `journal_bytes` bytes.
    ///
    /// # Errors
    /// `InvalidData` when the disk holds something else, or was damaged; those of the disk.
    pub(super) fn open(disk: Arc<dyn LogDisk>, journal_bytes: usize) -> io::Result<Self> {
        let headers = read_headers(&*disk)?;
        // A damaged seal counts: before the sealing there are only zeros.
        let is_sealed = headers[1].iter().any(|byte| *byte != 0);
        let header = match headers.iter().find_map(|block| Header::decode(block)) {
            Some(header) => header,
            None if is_blank(&*disk)? => format(&*disk, journal_bytes)?,
            None => return Err(damaged("its journal has no header")),
        };
        if disk.len_bytes()? < header.data_start() {
            return Err(damaged("it is truncated"));
        }
        Ok(Self { disk, header, is_sealed, pass: 0, records: 0, blocks: 0 })
    }

    pub(super) fn disk(&self) -> &dyn LogDisk {
        &*self.disk
    }

    /// redb's file, which follows the journal.
    pub(super) fn redb_region(&self) -> RedbRegion {
        RedbRegion { disk: Arc::clone(&self.disk), start: self.header.data_start() }
    }

    /// Whether redb's file was created. If it is empty, it was lost.
    pub(super) fn is_sealed(&self) -> bool {
        self.is_sealed
    }

    /// Records durably that redb's file was created.
    pub(super) fn seal(&mut self) -> io::Result<()> {
        self.disk.write(BLOCK_BYTES as u64, &self.header.encode())?;
        self.disk.sync()?;
        self.is_sealed = true;
        Ok(())
    }

    /// The bodies of a pass' records. The next append belongs to the next pass, or to this one if
    /// it has no records.
    ///
    /// # Errors
    /// `InvalidData` when a record cannot be read and later ones can.
    pub(super) fn read(&mut self, pass: u64) -> io::Result<Vec<Vec<u8>>> {
        let mut journal = vec![0; self.header.blocks as usize * BLOCK_BYTES];
        self.disk.read((HEADERS * BLOCK_BYTES) as u64, &mut journal)?;
        let (mut bodies, mut rest) = (Vec::new(), &journal[..]);
        let id = |number| RecordId { file: self.header.file, pass, number };
        while let Some((found, body)) = layout::decode(rest)
            && found == id(bodies.len() as u64)
        {
            rest = &rest[layout::blocks_of(body.len()) * BLOCK_BYTES..];
            bodies.push(body.to_vec());
        }
        // Only the last record may be incomplete. A later one proves that this one was lost.
        let expected = id(bodies.len() as u64);
        let is_later = |block: &[u8]| layout::id_of(block).is_some_and(|it| it.follows(expected));
        if rest.chunks(BLOCK_BYTES).any(is_later) {
            return Err(damaged("a journal record is unreadable, but later records are intact"));
        }
        if layout::id_of(rest) == Some(expected) {
            tracing::warn!("the last write to the log is incomplete or damaged, and is dropped");
        }
        self.begin(if bodies.is_empty() { pass } else { pass.wrapping_add(1) });
        Ok(bodies)
    }

    /// The pass that the next record belongs to.
    pub(super) fn pass(&self) -> u64 {
        self.pass
    }

    /// Begins a pass. The records of earlier ones are not needed any more, and are overwritten.
    pub(super) fn begin(&mut self, pass: u64) {
        (self.pass, self.records, self.blocks) = (pass, 0, 0);
    }

    pub(super) fn used_bytes(&self) -> u64 {
        (self.blocks * BLOCK_BYTES) as u64
    }

    /// Whether a record with such a body fits.
    pub(super) fn has_room_for(&self, body_bytes: usize) -> bool {
        self.blocks + layout::blocks_of(body_bytes) <= self.header.blocks as usize
    }

    /// Appends a record, begun by [`new_record`]; durable unless `is_synced` is false.
    pub(super) fn append(&mut self, mut record: Vec<u8>, is_synced: bool) -> io::Result<()> {
        let id = RecordId { file: self.header.file, pass: self.pass, number: self.records };
        let blocks = layout::blocks_of(record.len() - RECORD_PREFIX_BYTES);
        debug_assert!(self.blocks + blocks <= self.header.blocks as usize, "the journal is full");
        layout::seal(&mut record, id);
        self.disk.write(((HEADERS + self.blocks) * BLOCK_BYTES) as u64, &record)?;
        if is_synced {
            self.disk.sync()?;
        }
        self.records += 1;
        self.blocks += blocks;
        Ok(())
    }
}

/// An empty record, to which the caller adds the body.
pub(super) fn new_record() -> Vec<u8> {
    vec![0; RECORD_PREFIX_BYTES]
}

/// The size of the writes that allocate the journal. The operating system may cache a large write
/// as one piece, and then search all of that piece at each small write into it.
const ROOM_BYTES: usize = 64 * 1024;

/// Allocates a journal. The space is written, not only reserved: otherwise the first syncs would
/// wait for the file system to allocate it.
fn format(disk: &dyn LogDisk, journal_bytes: usize) -> io::Result<Header> {
    let header = Header::new(journal_bytes);
    let start = header.data_start();
    if disk.len_bytes()? < start {
        disk.set_len(start)?;
    }
    for offset in (0..start).step_by(ROOM_BYTES) {
        disk.write(offset, &vec![0; ROOM_BYTES.min((start - offset) as usize)])?;
    }
    disk.sync()?;
    disk.write(0, &header.encode())?;
    disk.sync()?;
    Ok(header)
}

/// The header, and its copy, which says that redb's file was created.
fn read_headers(disk: &dyn LogDisk) -> io::Result<[[u8; BLOCK_BYTES]; HEADERS]> {
    let mut blocks = [[0; BLOCK_BYTES]; HEADERS];
    if disk.len_bytes()? >= (HEADERS * BLOCK_BYTES) as u64 {
        disk.read(0, blocks.as_flattened_mut())?;
    }
    Ok(blocks)
}

fn is_blank(disk: &dyn LogDisk) -> io::Result<bool> {
    let len_bytes = disk.len_bytes()?;
    let mut block = [0; BLOCK_BYTES];
    for offset in (0..len_bytes).step_by(BLOCK_BYTES) {
        let block = &mut block[..(len_bytes - offset).min(BLOCK_BYTES as u64) as usize];
        disk.read(offset, block)?;
        if block.iter().any(|byte| *byte != 0) {
            return Ok(false);
        }
    }
    Ok(true)
}

fn damaged(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the log's file is damaged: {what}"))
}
