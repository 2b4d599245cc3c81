//! The identity of an open state's files, which is checked whenever they are accessed by path.

use std::io;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use rusqlite::Connection;

use super::checksums::wal;
use super::core::StateCore;
use super::database_lock::DatabaseLock;
use super::disk::schema::{self, Role};
use crate::own_files::OpenedPath;
use crate::state::StateError;
use crate::state::error::from_io;

/// Empty for a state that is only inspected.
#[derive(Debug, Default)]
pub(super) struct HeldFiles {
    directory: OnceLock<OpenedPath>,
    database: Mutex<Option<HeldDatabase>>,
}

#[derive(Debug)]
struct HeldDatabase {
    /// The database and its write-ahead log.
    paths: [OpenedPath; 2],
    lock: DatabaseLock,
}

impl HeldFiles {
    pub(super) fn hold_directory(&self, path: &Path) -> Result<(), StateError> {
        let directory = opened(path)?;
        self.directory.get_or_init(|| directory);
        Ok(())
    }

    /// Tracks a database that a connection has read, and keeps open.
    /// The lock must have been taken before that read.
    pub(super) fn hold_database(&self, path: &Path, lock: DatabaseLock) -> Result<(), StateError> {
        let paths = [opened(path)?, opened(&wal::path_of(path))?];
        *self.database() = Some(HeldDatabase { paths, lock });
        Ok(())
    }

    /// Stops tracking the database, whose last connection will remove the write-ahead log.
    pub(super) fn release_database(&self) -> Option<DatabaseLock> {
        self.database().take().map(|database| database.lock)
    }

    pub(super) fn check(&self) -> io::Result<()> {
        // Held throughout, so that a database that is released meanwhile does not count as lost.
        let database = self.database();
        let files = database.iter().flat_map(|database| &database.paths);
        self.directory.get().into_iter().chain(files).try_for_each(OpenedPath::check)
    }

    pub(super) fn require(&self) -> Result<(), StateError> {
        self.check().map_err(|error| StateError::Io(error.to_string()))
    }

    /// Runs work that opens the database. If the files were replaced meanwhile, its result is
    /// discarded: it would be another database's data, or look like damage.
    pub(super) fn checked<T>(
        &self,
        work: impl FnOnce() -> Result<T, StateError>,
    ) -> Result<T, StateError> {
        self.require()?;
        let result = work();
        self.require().and(result)
    }

    fn database(&self) -> MutexGuard<'_, Option<HeldDatabase>> {
        self.database.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn opened(path: &Path) -> Result<OpenedPath, StateError> {
    OpenedPath::new(path).map_err(|error| from_io(path, &error))
}

impl StateCore {
    /// Opens another connection to the on-disk state.
    pub(super) fn open_reader(&self, path: &Path) -> Result<Connection, StateError> {
        self.files.held.checked(|| schema::open(path, Role::Reader, &self.options))
    }
}
