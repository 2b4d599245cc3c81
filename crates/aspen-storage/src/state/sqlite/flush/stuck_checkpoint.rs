//! Finishes a checkpoint for which the disk has no room.
//!
//! The write-ahead log gives its space back only once the database has grown to hold its pages. If
//! a merge has filled the log, the database has many free pages, but not where they are needed. So
//! holes are punched into those for the time of the checkpoint. SQLite sometimes reads a free page,
//! and a hole has no checksum, so a mark keeps the state closed until all holes are filled again.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use rusqlite::Connection;

use super::checkpoint::{checkpoint, restart_wal, trim_wal, wal_pages};
use crate::state::StateError;
use crate::state::error::{from_io, sync_parent};
use crate::state::sqlite::checksums::page::{DatabaseId, FileKind, PAGE_BYTES, Page};
use crate::state::sqlite::checksums::vfs::database_id;
use crate::state::sqlite::checksums::wal::{self, word};
use crate::state::sqlite::compaction::vacuum::size_on_disk;
use crate::state::sqlite::files::remove;

const MARK: &str = "holes";

/// Where the database header names the first trunk page of the free list.
const FREE_LIST_OFFSET: usize = 32;

/// Punched beyond what the checkpoint needs, for the file system's own records.
const MARGIN_BYTES: u64 = 1 << 20;

/// Does nothing if the checkpoint has room, or cannot get any. `file` is the database, whose log
/// must be synced, and which must have no other connection.
pub(crate) fn finish(
    writer: &Connection,
    path: &Path,
    file: &File,
    free_bytes: impl Fn() -> u64,
) -> Result<(), StateError> {
    let Some(id) = database_id(writer) else { return Ok(()) };
    let (database, mark) = (Database { writer, path, file, id }, path.with_file_name(MARK));
    let failed = |error| from_io(path, &error);
    if !mark.try_exists().map_err(failed)? {
        let length = file.metadata().map_err(failed)?.len();
        let growth = size_on_disk(writer)?.total_bytes.saturating_sub(length);
        if growth <= free_bytes() {
            return Ok(());
        }
        trim_wal(writer, path)?;
        let (missing, mut pages) = (growth.saturating_sub(free_bytes()), database.free_pages()?);
        if missing == 0 || ((pages.len() * PAGE_BYTES) as u64) < missing {
            return Ok(());
        }
        pages.truncate((missing + MARGIN_BYTES) as usize / PAGE_BYTES);
        tracing::info!(path = %path.display(), missing, "making room for a checkpoint");
        if File::create(&mark).and_then(|_| punch(file, &[])).is_err() {
            return remove(&mark);
        }
        sync_parent(&mark)?;
        punch(file, &pages).map_err(failed)?;
    }
    if checkpoint(writer, false)? {
        restart_wal(writer, true)?;
    }
    database.fill_holes()?;
    remove(&mark)
}

struct Database<'a> {
    writer: &'a Connection,
    path: &'a Path,
    file: &'a File,
    id: DatabaseId,
}

impl Database<'_> {
    /// Returns the offsets of the free list's leaves that are not in the log, in ascending order.
    fn free_pages(&self) -> Result<Vec<u64>, StateError> {
        let failed = |error| from_io(self.path, &error);
        let log = File::open(wal::path_of(self.path)).map_err(failed)?;
        let logged = wal::page_offsets(&log, wal_pages(self.writer)?).map_err(failed)?;
        let length = self.file.metadata().map_err(failed)?.len();
        let mut trunk = word(&self.read(1, &log, &logged)?, FREE_LIST_OFFSET);
        let mut offsets = Vec::new();
        while trunk != 0 {
            let page = self.read(trunk, &log, &logged)?;
            let leaves = page[8..].as_chunks().0.iter().take(word(&page, 4) as usize);
            let leaves = leaves.map(|leaf| u32::from_be_bytes(*leaf));
            offsets.extend(leaves.filter(|leaf| !logged.contains_key(leaf)).map(offset_of));
            trunk = word(&page, 0);
        }
        offsets.retain(|offset| offset + PAGE_BYTES as u64 <= length);
        offsets.sort_unstable();
        Ok(offsets)
    }

    fn read(
        &self,
        number: u32,
        log: &File,
        logged: &BTreeMap<u32, u64>,
    ) -> Result<Page, StateError> {
        let (file, kind, offset) = match logged.get(&number) {
            Some(offset) => (log, FileKind::Wal, *offset),
            None => (self.file, FileKind::Database, offset_of(number)),
        };
        let mut page = [0; PAGE_BYTES];
        file.read_exact_at(&mut page, offset).map_err(|error| from_io(self.path, &error))?;
        let is_intact = self.id.verify(&mut page, kind, offset);
        let damage = || StateError::Corrupt("a page does not match its checksum".to_owned());
        is_intact.then_some(page).ok_or_else(damage)
    }

    fn fill_holes(&self) -> Result<(), StateError> {
        let fill = |offset| {
            let mut page = [0; PAGE_BYTES];
            self.file.read_exact_at(&mut page, offset)?;
            if page != [0; PAGE_BYTES] {
                return Ok(());
            }
            self.id.stamp(&mut page, FileKind::Database, offset);
            self.file.write_all_at(&page, offset)
        };
        let filled = self.free_pages()?.into_iter().try_for_each(fill);
        filled.and_then(|()| self.file.sync_data()).map_err(|error| from_io(self.path, &error))
    }
}

fn offset_of(page: u32) -> u64 {
    u64::from(page.saturating_sub(1)) * PAGE_BYTES as u64
}

/// Frees the pages at `offsets`. Without any, it only fails if the file system cannot do that.
#[cfg(all(target_os = "linux", not(madsim)))]
fn punch(file: &File, offsets: &[u64]) -> io::Result<()> {
    use rustix::fs::{FallocateFlags, fallocate};

    let (flags, page) = (FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, PAGE_BYTES as u64);
    fallocate(file, flags, file.metadata()?.len(), page)?;
    for stretch in offsets.chunk_by(|a, b| a + page == *b) {
        fallocate(file, flags, stretch[0], stretch.len() as u64 * page)?;
    }
    Ok(())
}

#[cfg(not(all(target_os = "linux", not(madsim))))]
fn punch(_file: &File, _offsets: &[u64]) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(all(test, target_os = "linux", not(madsim)))]
mod tests {
    #![allow(clippy::unwrap_used)]

    use aspen_core::GroupId;

    use super::*;
    use crate::state::StateOptions;
    use crate::state::sqlite::disk::integrity::check_database;
    use crate::state::sqlite::disk::schema::{self, Role};
    use crate::state::sqlite::snapshot::install;

    /// Returns a database whose log replaces 4 MB by as many in other pages, as a merge does.
    fn after_a_merge(path: &Path) -> (Connection, File) {
        let created = schema::create(path, GroupId::META).unwrap();
        install::finish(created, path).unwrap();
        let writer = schema::open(path, Role::Writer, &StateOptions::default()).unwrap();
        let rows = "CREATE TABLE old AS WITH n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n \
                    LIMIT 1000) SELECT randomblob(4000) FROM n";
        writer.execute_batch(rows).unwrap();
        assert!(checkpoint(&writer, false).unwrap());
        writer.execute_batch("CREATE TABLE new AS SELECT * FROM old; DROP TABLE old").unwrap();
        (writer, File::options().read(true).write(true).open(path).unwrap())
    }

    #[test]
    fn holes_make_room_and_are_filled_again_also_after_an_interruption() {
        for is_interrupted in [false, true] {
            let dir = tempfile::tempdir().unwrap();
            let (path, mark) = (dir.path().join("state-1.db"), dir.path().join(MARK));
            let (writer, file) = after_a_merge(&path);
            if is_interrupted {
                let id = database_id(&writer).unwrap();
                let pages = Database { writer: &writer, path: &path, file: &file, id }.free_pages();
                assert!(pages.as_ref().unwrap().len() > 900);
                File::create(&mark).and_then(|_| punch(&file, &pages.unwrap())).unwrap();
            }
            finish(&writer, &path, &file, || if is_interrupted { u64::MAX } else { 2 << 20 })
                .unwrap();
            assert!(wal_pages(&writer).unwrap() < 5 && !mark.exists());
            // This reads and reuses the free pages.
            writer.execute_batch("CREATE TABLE again AS SELECT * FROM new").unwrap();
            writer.execute_batch("DROP TABLE again; DROP TABLE new").unwrap();
            drop((writer, file));
            assert_eq!(check_database(&path).unwrap(), [""; 0]);
        }
    }
}
