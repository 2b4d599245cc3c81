//! Gradual writeback: syncs during large writes, so that other syncs are not delayed.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use aspen_core::runtime;
use rusqlite::Connection;

use super::checkpoint::wal_pages;
use super::write::without_sync;
use crate::early_writeback::write_back;
use crate::state::StateError;
use crate::state::error::from_io;
use crate::state::sqlite::checksums::wal;
use crate::state::sqlite::core::StateCore;
use crate::sync_mark::SyncMark;

/// The interval between syncs. Shorter spreads the writes better; longer spares syncs, which others
/// wait for too.
const SYNC_EVERY: Duration = Duration::from_millis(5);

/// Fewer changes fit into the writer's cache. Less in unit tests, which write little.
pub(super) const LARGE_TRANSACTION_BYTES: usize = if cfg!(test) { 16 * 1024 } else { 512 * 1024 };

/// How much of the log is written back at a time.
const STEP_BYTES: usize = 2 * 1024 * 1024;

/// The database's file and its write-ahead log.
///
/// A flush and a checkpoint write tens of megabytes, which the operating system keeps until they
/// are synced. Written all at once, they delay the syncs of others: every append to the Raft log
/// waits a tenth of a second.
pub(crate) struct Writeback {
    database: File,
    log: File,
    mark: SyncMark,
}

impl Writeback {
    /// Opens the files beside an open connection. Close them with the writing connection: closing a
    /// file releases every lock that the process has on it, and these locks keep other programs
    /// from writing.
    pub(crate) fn open(core: &StateCore) -> Result<Self, StateError> {
        let database = &core.disk().path;
        let open = |path: &Path| File::open(path).map_err(|error| from_io(path, &error));
        // The log first: were it missing, the database's file would be closed again.
        let log = open(&wal::path_of(database))?;
        Ok(Self { database: open(database)?, log, mark: core.files.sync_mark() })
    }

    /// Runs work that writes much, and syncs meanwhile what it has written.
    pub(crate) fn spread<T>(&self, work: impl FnOnce() -> T) -> T {
        runtime::beside(SYNC_EVERY, || self.sync(), work)
    }

    /// Runs a transaction with `bytes` of changes, which is durable when this returns.
    ///
    /// When a transaction outgrows its cache, SQLite revises all of its frames in the commit.
    /// Syncing meanwhile would write each frame twice, so a large one is written back afterwards.
    pub(crate) fn commit(
        &self,
        writer: &Connection,
        bytes: usize,
        transaction: impl FnOnce() -> Result<(), StateError>,
    ) -> Result<(), StateError> {
        if bytes < LARGE_TRANSACTION_BYTES || !cfg!(target_os = "linux") {
            return self.spread(transaction);
        }
        let wal_bytes = || wal_pages(writer).map(|pages| pages as u64 * wal::FRAME_BYTES as u64);
        let start = wal_bytes()?;
        without_sync(writer, transaction)?;
        for offset in (start..wal_bytes()?).step_by(STEP_BYTES) {
            self.note(write_back(&self.log, offset..offset + STEP_BYTES as u64));
        }
        // This commit syncs the log.
        wal::unseal(writer)
    }

    fn sync(&self) {
        self.note(self.log.sync_data().and(self.database.sync_data()));
    }

    /// SQLite's next sync reports a failure again, but only if the process lives until then.
    fn note(&self, synced: std::io::Result<()>) {
        if synced.is_err() && !self.mark.is_bad() {
            self.mark.set_bad();
        }
    }
}
