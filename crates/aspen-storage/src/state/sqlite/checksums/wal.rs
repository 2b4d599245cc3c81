//! Detection of damage in the write-ahead log before SQLite recovers it.
//!
//! SQLite takes the first invalid frame for the end of the log. That only loses commits, which the
//! Raft log or a peer replaces. But if a checkpoint has already copied later frames, SQLite mixes
//! old pages from the log with new ones from the database, each with a valid checksum. So [`seal`]
//! leaves a frame before every checkpoint that proves that all frames before it were synced.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, ErrorKind, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use rusqlite::Connection;

use super::page::{DatabaseId, FileKind, PAGE_BYTES, Page};
use super::read_errors::{Verdict, elsewhere, judge};
use super::vfs::database_id;
use crate::state::StateError;
use crate::state::error::from_io;
use crate::state::sqlite::disk::sql::from_sql;

/// Magic, version, page size, checkpoint count, two salts and two checksums.
pub(super) const HEADER_BYTES: usize = 32;

/// Page number, database size if the frame commits, two salts and two checksums.
pub(super) const FRAME_HEADER_BYTES: usize = 24;

pub(crate) const FRAME_BYTES: usize = FRAME_HEADER_BYTES + PAGE_BYTES;

/// The magic of a log whose checksums read little-endian words. The next number means big-endian.
const MAGIC: u32 = 0x377f_0682;

/// A seal is a commit of only the first page, with this `user_version`.
const SEALED: u32 = 2;

const UNREADABLE: &str = "a page of the write-ahead log cannot be read";

const USER_VERSION_OFFSET: usize = 60;

/// Returns the path of a database's write-ahead log.
pub(crate) fn path_of(database: &Path) -> PathBuf {
    let mut path = database.as_os_str().to_owned();
    path.push("-wal");
    path.into()
}

/// Returns where the frame with this number, counted from 0, starts.
pub(crate) fn frame_offset(frame: usize) -> u64 {
    HEADER_BYTES as u64 + frame as u64 * FRAME_BYTES as u64
}

/// Returns the offset of each page's newest content within the first `frames` of a log.
pub(crate) fn page_offsets(log: &File, frames: usize) -> io::Result<BTreeMap<u32, u64>> {
    let (mut offsets, mut number) = (BTreeMap::new(), [0; 4]);
    for offset in (0..frames).map(frame_offset) {
        log.read_exact_at(&mut number, offset)?;
        offsets.insert(word(&number, 0), offset + FRAME_HEADER_BYTES as u64);
    }
    Ok(offsets)
}

/// Syncs the log with one commit, and appends the seal with a second.
pub(crate) fn seal(writer: &Connection) -> Result<(), StateError> {
    if database_id(writer).is_none() {
        return Ok(());
    }
    let sealed =
        writer.execute_batch(&format!("PRAGMA user_version = 1; PRAGMA user_version = {SEALED};"));
    match sealed.map_err(from_sql) {
        // The checkpoint is what makes room in the log.
        Err(StateError::DiskFull(_)) => Ok(()),
        sealed => sealed,
    }
}

/// Keeps an unsynced transaction that may write only the first page from looking like a seal.
pub(crate) fn unseal(writer: &Connection) -> Result<(), StateError> {
    writer.pragma_update(None, "user_version", 0).map_err(from_sql)
}

/// Checks the log of a database that no other connection has open.
pub(crate) fn check(database: &Path, id: DatabaseId) -> Result<(), StateError> {
    let path = path_of(database);
    let mut found = first_damage(&path, id);
    if found.as_ref().is_err_and(|error| error.raw_os_error() == Some(libc::EIO)) {
        let read_again = || {
            found = first_damage(&path, id);
            found.is_ok()
        };
        let is_readable = |at| File::open(&path).and_then(|it| it.read_exact_at(&mut [0], at));
        let read_elsewhere = || is_readable(0).or_else(|_| is_readable(elsewhere(0))).is_ok();
        if judge(read_again, read_elsewhere) == Verdict::BadSector {
            return Err(StateError::Corrupt(UNREADABLE.to_owned()));
        }
    }
    match found {
        Ok(None) => Ok(()),
        Ok(Some(offset)) => Err(StateError::Corrupt(format!(
            "the write-ahead log does not match its checksum at byte {offset}"
        ))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(from_io(&path, &error)),
    }
}

fn first_damage(path: &Path, id: DatabaseId) -> io::Result<Option<u64>> {
    let file = File::open(path)?;
    let frames = file.metadata()?.len().saturating_sub(HEADER_BYTES as u64) / FRAME_BYTES as u64;
    if frames == 0 {
        return Ok(None);
    }
    let mut file = BufReader::with_capacity(64 * FRAME_BYTES, file);
    let (mut header, mut frame, mut page) =
        ([0; HEADER_BYTES], [0; FRAME_HEADER_BYTES], [0; PAGE_BYTES]);
    file.read_exact(&mut header)?;
    let is_big_endian = word(&header, 0) == MAGIC + 1;
    let mut previous = [word(&header, 24), word(&header, 28)];
    // The header is synced before the first frame is written.
    if word(&header, 0) & !1 != MAGIC || checksum([0, 0], &header[..24], is_big_endian) != previous
    {
        return Ok(Some(0));
    }
    let mut first_invalid = None;
    for offset in (0..frames as usize).map(frame_offset) {
        file.read_exact(&mut frame)?;
        file.read_exact(&mut page)?;
        let is_intact = frame[8..16] == header[16..24]
            && id.verify(&mut page, FileKind::Wal, offset + FRAME_HEADER_BYTES as u64);
        if first_invalid.is_none() {
            previous =
                checksum(checksum(previous, &frame[..8], is_big_endian), &page, is_big_endian);
            let is_valid = is_intact && previous == [word(&frame, 16), word(&frame, 20)];
            first_invalid = (!is_valid).then_some(offset);
        } else if is_intact && is_seal(&frame, &page) {
            return Ok(first_invalid);
        }
    }
    Ok(None)
}

fn is_seal(frame: &[u8; FRAME_HEADER_BYTES], page: &Page) -> bool {
    let (number, commits) = (word(frame, 0), word(frame, 4) != 0);
    number == 1 && commits && word(page, USER_VERSION_OFFSET) == SEALED
}

pub(crate) fn word(bytes: &[u8], offset: usize) -> u32 {
    bytes[offset..].first_chunk().map_or(0, |word| u32::from_be_bytes(*word))
}

/// SQLite's running checksum, from section 4.2 of its file format.
fn checksum([mut low, mut high]: [u32; 2], bytes: &[u8], is_big_endian: bool) -> [u32; 2] {
    let read = if is_big_endian { u32::from_be_bytes } else { u32::from_le_bytes };
    for [a, b, c, d, e, f, g, h] in bytes.as_chunks().0 {
        low = low.wrapping_add(read([*a, *b, *c, *d])).wrapping_add(high);
        high = high.wrapping_add(read([*e, *f, *g, *h])).wrapping_add(low);
    }
    [low, high]
}
