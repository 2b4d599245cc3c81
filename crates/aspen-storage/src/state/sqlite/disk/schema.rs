//! The SQLite file below the memtable: its schema, and connections to it.
//!
//! | table | what |
//! |---|---|
//! | `meta` | name → value: `aspen_version`, `format`, `group` |
//! | `register` | one row: revision, horizon, clock, position, membership, lease and abort marks |
//! | `session` | client → encoded session |
//! | `lease` | id → which grant made it, and its TTL |
//! | `leased` | (lease, key) of every key that is attached to a lease |
//! | `ended_lease` | id → TTL of a lease that has ended, and a revision at which it had |
//! | `current` | key → its newest version, a deletion (`version` 0) included; see `keys` |
//! | `undo` | (revision, key) → what the key was before that revision changed it |
//! | `pin` | (revision, lease) of every pin |
//! | `pinned` | (key, revision) → what the key was before that revision changed it, for pins |
//! | `txn` | id → what is held of a transaction over several shards, encoded |
//! | `part` | (revision, id) → the part of such a transaction that was applied here, encoded |
//! | `large_value` | id → a value too long to live in a row |
//!
//! `current` is no table, but is made of the sorted runs in `block`. An undo row may hold the
//! place of its value in a run, as an integer, instead of the value.
//!
//! Long values have a table of their own, and rows refer to them by id. The id moves to `undo` with
//! the row when the key changes, so a long value is written once.
//!
//! A key at revision `r`: take its `current` row; while the row's `mod_revision` is above `r`,
//! replace it by the `undo` row of (`mod_revision`, key). `mod_revision` 0 in `undo` means that
//! there was no row. Every undo row above the horizon exists, and every deletion above the horizon
//! is in `current`, so this answers for every `r` at or above the horizon. What is at or below the
//! horizon is removed in chunks; what a pin needs of it moves to `pinned` (see `pinned.rs`).

use std::path::Path;

use aspen_core::GroupId;
use rusqlite::config::DbConfig;
use rusqlite::{Connection, ErrorCode, OpenFlags, OptionalExtension};

use super::format::{CHECKSUMS_FORMAT, OLDEST_FORMAT, STATE_FORMAT};
use super::registers::{Registers, has_row};
use super::sql::from_sql;
use crate::state::StateError;
use crate::state::sqlite::checksums::{vfs, wal};
use crate::state::sqlite::options::StateOptions;
use crate::state::sqlite::runs::Runs;

/// The program's version as stored beside the format, to name the program that wrote a newer one.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// `ASPN`: what `file` and SQLite's header call the database.
const APPLICATION_ID: i32 = 0x4153_504e;

/// How many prepared statements a connection keeps: all that Aspen uses.
const STATEMENTS_MAX: usize = 80;

/// A row with key and value up to this many bytes keeps its value inline. SQLite lets a clustered
/// row of a 4 KiB page have 1,000 bytes before it spills; the counters take up to 60.
pub(crate) const INLINE_BYTES_MAX: usize = 900;

/// How long a connection waits for another of this process; only opening and recovering a
/// database ever make it wait.
pub(crate) const BUSY_WAIT: std::time::Duration = std::time::Duration::from_secs(2);

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// Flushes. Commits are on stable storage when they return.
    Writer,
    /// Reads.
    Reader,
}

const SCHEMA: &str = "
    CREATE TABLE meta (name TEXT PRIMARY KEY, value NOT NULL) WITHOUT ROWID;
    CREATE TABLE register (
        one INTEGER PRIMARY KEY CHECK (one = 1),
        revision INTEGER NOT NULL, horizon INTEGER NOT NULL, clock_ms INTEGER NOT NULL,
        applied_index INTEGER, applied_marker BLOB,
        membership_index INTEGER, membership_marker BLOB, membership BLOB,
        lease_grants INTEGER NOT NULL DEFAULT 0,
        abort_floor_ms INTEGER NOT NULL DEFAULT 0,
        parts_floor INTEGER NOT NULL DEFAULT 0);
    CREATE TABLE session (client BLOB PRIMARY KEY, session BLOB NOT NULL) WITHOUT ROWID;
    CREATE TABLE lease (
        lease INTEGER PRIMARY KEY, grant_number INTEGER NOT NULL, ttl_ms INTEGER NOT NULL);
    CREATE TABLE leased (
        lease INTEGER NOT NULL, key BLOB NOT NULL, PRIMARY KEY (lease, key)) WITHOUT ROWID;
    CREATE TABLE ended_lease (
        lease INTEGER PRIMARY KEY, ttl_ms INTEGER NOT NULL, revision INTEGER NOT NULL);
    CREATE INDEX ended_lease_revision ON ended_lease (revision);
    CREATE TABLE undo (
        revision INTEGER NOT NULL, key BLOB NOT NULL, deletes INTEGER NOT NULL,
        mod_revision INTEGER NOT NULL, create_revision INTEGER NOT NULL, version INTEGER NOT NULL,
        lease INTEGER, large INTEGER, value BLOB, PRIMARY KEY (revision, key)) WITHOUT ROWID;
    CREATE TABLE pin (
        revision INTEGER NOT NULL, lease INTEGER NOT NULL,
        PRIMARY KEY (revision, lease)) WITHOUT ROWID;
    CREATE TABLE pinned (
        key BLOB NOT NULL, revision INTEGER NOT NULL,
        mod_revision INTEGER NOT NULL, create_revision INTEGER NOT NULL, version INTEGER NOT NULL,
        lease INTEGER, large INTEGER, value BLOB, PRIMARY KEY (key, revision)) WITHOUT ROWID;
    CREATE TABLE txn (id BLOB PRIMARY KEY, state BLOB NOT NULL) WITHOUT ROWID;
    CREATE TABLE part (
        revision INTEGER NOT NULL, id BLOB NOT NULL, part BLOB NOT NULL,
        PRIMARY KEY (revision, id)) WITHOUT ROWID;
    CREATE TABLE large_value (id INTEGER PRIMARY KEY, value BLOB NOT NULL);
";

/// Creates an empty database in a file that does not exist yet, with the settings for loading it:
/// nothing is durable or crash-safe until the file is synced and renamed.
pub(crate) fn create(path: &Path, group: GroupId) -> Result<Connection, StateError> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_CREATE;
    let connection = vfs::connect(path, flags)?;
    connection.pragma_update(None, "page_size", 4096).map_err(from_sql)?;
    vfs::enable_checksums(&connection)?;
    initialize(&connection, group).map(|()| connection)
}

/// Creates the tables of an empty database, in a transaction that stays open.
pub(crate) fn initialize(connection: &Connection, group: GroupId) -> Result<(), StateError> {
    // Without `secure_delete`, a page that is freed is never written, and has no checksum.
    connection
        .execute_batch(
            "PRAGMA secure_delete = ON; PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; \
             PRAGMA auto_vacuum = INCREMENTAL; PRAGMA main.locking_mode = EXCLUSIVE; \
             PRAGMA cache_size = -8192;",
        )
        .map_err(from_sql)?;
    connection.set_prepared_statement_cache_capacity(STATEMENTS_MAX);
    connection.execute_batch(&format!("BEGIN; {SCHEMA}")).map_err(from_sql)?;
    Runs::create_tables(connection).map_err(from_sql)?;
    connection.pragma_update(None, "application_id", APPLICATION_ID).map_err(from_sql)?;
    let meta = "INSERT INTO meta VALUES (?, ?)";
    connection.execute(meta, ("aspen_version", VERSION)).map_err(from_sql)?;
    connection.execute(meta, ("format", STATE_FORMAT)).map_err(from_sql)?;
    connection.execute(meta, ("group", group.get())).map_err(from_sql)?;
    Registers::default().store(connection)
}

/// Opens a connection to an existing database.
pub(crate) fn open(
    path: &Path,
    role: Role,
    options: &StateOptions,
) -> Result<Connection, StateError> {
    let connection = vfs::connect(path, OpenFlags::SQLITE_OPEN_READ_WRITE)?;
    connection.set_prepared_statement_cache_capacity(STATEMENTS_MAX);
    // Prepared statements are not planned again for the values bound to them.
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true).map_err(from_sql)?;
    connection.busy_timeout(BUSY_WAIT).map_err(from_sql)?;
    let (cache_bytes, mmap_bytes) = match role {
        Role::Writer => (options.writer_cache_bytes, 0),
        Role::Reader => (options.reader_cache_bytes, options.mmap_bytes),
    };
    connection
        .execute_batch(&format!(
            "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA wal_autocheckpoint = 0; \
             PRAGMA cache_size = -{}; PRAGMA mmap_size = {}; PRAGMA journal_size_limit = {};",
            cache_bytes / 1024,
            mmap_bytes,
            WAL_BYTES_KEPT,
        ))
        .map_err(from_sql)?;
    // On macOS, a plain fsync does not reach the disk.
    connection.pragma_update(None, "fullfsync", true).map_err(from_sql)?;
    if role == Role::Reader {
        connection.pragma_update(None, "query_only", true).map_err(from_sql)?;
    }
    Ok(connection)
}

/// Fails if SQLite would drop commits from the write-ahead log of a database that is not open.
pub(crate) fn check_log(path: &Path) -> Result<(), StateError> {
    // A connection reads the log only with its first statement.
    let id = vfs::database_id(&vfs::connect(path, OpenFlags::SQLITE_OPEN_READ_WRITE)?);
    id.map_or(Ok(()), |id| wal::check(path, id))
}

/// Lets a connection that is the last to close leave the write-ahead log as it is, instead of
/// copying it into the database and removing it.
pub(crate) fn keep_log_on_close(connection: &Connection) {
    let kept = connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true);
    if let Err(error) = kept {
        tracing::error!(%error, "closing the state may remove its write-ahead log");
    }
}

/// Undoes [`keep_log_on_close`].
pub(crate) fn checkpoint_on_close(connection: &Connection) -> Result<(), StateError> {
    let config = DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE;
    connection.set_db_config(config, false).map(drop).map_err(from_sql)
}

/// The length that the write-ahead log file may keep after a checkpoint, in bytes: space to
/// overwrite. More spares growing the file; less gives the space back.
pub(crate) const WAL_BYTES_KEPT: usize = 256 * 1024 * 1024;

/// Checks that the database is a state of this group, in a format that this program reads; returns
/// the format.
pub(crate) fn check_identity(
    connection: &Connection,
    path: &Path,
    group: Option<GroupId>,
) -> Result<u32, StateError> {
    let format: u32 = meta(connection, path, "format")?;
    if format > STATE_FORMAT {
        let writer: String = meta(connection, path, "aspen_version")?;
        return Err(StateError::Incompatible(format!(
            "{} has format {format}, written by Aspen {writer}; this is Aspen {VERSION}, which \
             reads up to format {STATE_FORMAT}: start Aspen {writer} or newer",
            path.display()
        )));
    }
    if format < OLDEST_FORMAT {
        return Err(foreign(path, &format!("no release has written format {format}")));
    }
    if (format >= CHECKSUMS_FORMAT) != vfs::database_id(connection).is_some() {
        return Err(foreign(path, "its format and its checksums contradict each other"));
    }
    let owner: u32 = meta(connection, path, "group")?;
    let owner = GroupId::from_raw(owner);
    if group.is_some_and(|group| group != owner) {
        return Err(StateError::Incompatible(format!(
            "{} belongs to group {owner}, not to {}: the data directory mixes files of different \
             groups",
            path.display(),
            group.unwrap_or(owner)
        )));
    }
    match has_row(connection)? {
        true => Ok(format),
        false => Err(foreign(path, "the register row is missing")),
    }
}

/// Lets a transaction read a database of the oldest format as one of the next, which lists the
/// parts of cross-shard transactions. Those of its history are unknown. Never commit it.
pub(crate) fn complete(connection: &Connection, format: u32) -> Result<(), StateError> {
    let add_parts = "
        ALTER TABLE register ADD COLUMN parts_floor INTEGER NOT NULL DEFAULT 0;
        UPDATE register SET parts_floor = revision;
        CREATE TABLE part (revision, id, part);";
    connection.execute_batch(if format == OLDEST_FORMAT { add_parts } else { "" }).map_err(from_sql)
}

fn meta<T: rusqlite::types::FromSql>(
    connection: &Connection,
    path: &Path,
    name: &str,
) -> Result<T, StateError> {
    connection
        .query_row("SELECT value FROM meta WHERE name = ?", [name], |row| row.get(0))
        .optional()
        .map_err(|error| match (error.sqlite_error_code(), from_sql(error)) {
            // Such as a missing table. A failure of the machine is no damage.
            (_, StateError::Corrupt(what)) | (Some(ErrorCode::Unknown), StateError::Io(what)) => {
                foreign(path, &what)
            }
            (_, other) => other,
        })?
        .ok_or_else(|| foreign(path, &format!("meta has no {name}")))
}

/// The error for a file that cannot be used.
pub(crate) fn foreign(path: &Path, what: &str) -> StateError {
    StateError::Corrupt(format!("{}: {what}", path.display()))
}
