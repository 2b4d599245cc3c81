//! The integrity check of a state on disk.

use std::path::Path;

use aspen_core::{GroupId, LogIndex, Revision};
use rusqlite::{Connection, OpenFlags};

use super::format::STATE_FORMAT;
use super::keys::{KeyRuns, undo_value_sql};
use super::part_rows::load_parts;
use super::registers::{Registers, load_sessions};
use super::schema::{check_identity, check_log, complete, keep_log_on_close};
use super::sql::{from_sql, revision_in};
use super::stored_position::index_in_files;
use super::transaction_rows::load_transactions;
use crate::state::sqlite::checksums::vfs;
use crate::state::sqlite::files::{Files, LOCK_TRIES};
use crate::state::{SnapshotReader, StateError};

/// How many faults of one kind are listed; more say nothing new.
const FAULTS_MAX: u32 = 20;

/// Checks the state in a directory that no process uses: the database's own integrity check, our
/// invariants, and every block of the snapshots. Returns the faults found.
///
/// # Errors
/// When there is no state, or it cannot be read at all.
pub fn check_dir(dir: &Path) -> Result<Vec<String>, StateError> {
    let (files, mut faults) = (Files::new(dir), check_state(dir)?);
    for name in files.snapshot_names()? {
        if let Err(error) = SnapshotReader::verify(&files.snapshots().join(&name)) {
            faults.push(error.to_string());
        }
    }
    Ok(faults)
}

/// Returns whether a stored state [is disputed](crate::state::StateIntegrity::is_disputed).
pub fn is_disputed(dir: &Path) -> bool {
    Files::new(dir).is_disputed()
}

/// Like [`check_dir`], but skips the snapshots, which can be built again.
///
/// # Errors
/// As [`check_dir`].
pub fn check_state(dir: &Path) -> Result<Vec<String>, StateError> {
    let files = Files::new(dir);
    let missing = || StateError::Io(format!("{} holds no state", dir.display()));
    let generation = files.generation()?.ok_or_else(missing)?;
    let path = files.database(generation);
    let faults = match check_log(&path).and_then(|()| check_database(&path)) {
        Err(StateError::Corrupt(fault)) => vec![fault],
        checked => checked?,
    };
    match files.check_damage() {
        Err(StateError::Corrupt(mark)) if !faults.is_empty() || !shows_in_files(&files)? => {
            Ok(std::iter::once(mark).chain(faults).collect())
        }
        Ok(()) | Err(StateError::Corrupt(_)) => Ok(faults),
        Err(error) => Err(error),
    }
}

/// Removes the mark of a closed state that was found damaged, if all of it reads correctly now and
/// it reaches the entry up to which its log is `purged`. Returns whether it did.
///
/// # Errors
/// When the state cannot be read or is open.
#[doc(hidden)]
pub fn clear_passed_damage(
    dir: &Path,
    group: GroupId,
    purged: Option<LogIndex>,
) -> Result<bool, StateError> {
    let files = Files::new(dir);
    if !shows_in_files(&files)? {
        return Ok(false);
    }
    let _lock = files.lock(LOCK_TRIES)?;
    // A damaged page of the write-ahead log only makes the state look older.
    let is_intact = check_state(dir)?.is_empty() && index_in_files(dir, group)? >= purged;
    if is_intact {
        tracing::warn!(dir = %dir.display(), "a state that was marked as damaged is intact");
        files.clear_damage()?;
    }
    Ok(is_intact)
}

/// Returns whether a state is marked for a failed read. Other damage, such as a digest that differs
/// from the other replicas', cannot be disproved by reading the files.
fn shows_in_files(files: &Files) -> Result<bool, StateError> {
    let is_of_a_read = |reason: &str| {
        ["disk image is malformed", "not a database", "match its checksum", "cannot be read"]
            .iter()
            .any(|words| reason.contains(words))
    };
    Ok(files.damage()?.is_some_and(|reason| is_of_a_read(&reason)))
}

/// Checks one database file.
pub(crate) fn check_database(path: &Path) -> Result<Vec<String>, StateError> {
    let connection = vfs::connect(path, OpenFlags::SQLITE_OPEN_READ_WRITE)?;
    keep_log_on_close(&connection);
    connection.execute_batch("BEGIN").map_err(from_sql)?;
    let mut faults = own_check(&connection)?;
    if !faults.is_empty() {
        // Further statements over damaged pages would only repeat the same fault.
        return Ok(faults);
    }
    let format = check_identity(&connection, path, None)?;
    complete(&connection, format)?;
    connection.execute_batch("PRAGMA query_only = ON").map_err(from_sql)?;
    if let Err(error) = load_sessions(&connection) {
        faults.push(error.to_string());
    }
    if let Err(error) = load_transactions(&connection) {
        faults.push(error.to_string());
    }
    if let Err(error) = load_parts(&connection) {
        faults.push(error.to_string());
    }
    let mut value = "value".to_owned();
    if format == STATE_FORMAT {
        let keys = KeyRuns::new();
        faults.extend(keys.run_reader(&connection)?.verify().map_err(from_sql)?);
        keys.expose(&connection).map_err(from_sql)?;
        value = undo_value_sql();
    }
    let registers = Registers::load(&connection)?;
    for (sql, what) in INVARIANTS {
        let sql = sql.replace("$value", &value);
        let found = find(&connection, &sql, registers.revision, registers.horizon)?;
        faults.extend(found.into_iter().map(|key| format!("{what}: {key}")));
    }
    Ok(faults)
}

/// `?1` is the revision, `?2` the horizon; each lists keys that break the invariant.
const INVARIANTS: &[(&str, &str)] = &[
    (
        "SELECT key FROM current WHERE mod_revision > ?1 OR mod_revision < 1 LIMIT ?3",
        "a key's revision is outside the group's",
    ),
    (
        "SELECT key FROM current WHERE version > 0 AND (value IS NULL) = (large IS NULL) LIMIT ?3",
        "a key has either no value or two values",
    ),
    (
        "SELECT key FROM current WHERE large IS NOT NULL AND large NOT IN \
         (SELECT id FROM large_value) LIMIT ?3",
        "a key's large value is missing",
    ),
    (
        "SELECT key FROM undo WHERE large IS NOT NULL AND large NOT IN \
         (SELECT id FROM large_value) LIMIT ?3",
        "a past version's large value is missing",
    ),
    (
        "SELECT key FROM undo WHERE value IS NOT NULL AND typeof($value) != 'blob' LIMIT ?3",
        "a past version's value is missing",
    ),
    (
        "SELECT c.key FROM current c WHERE c.mod_revision > ?2 AND NOT EXISTS \
         (SELECT 1 FROM undo u WHERE u.revision = c.mod_revision AND u.key = c.key) LIMIT ?3",
        "a key's history is missing",
    ),
    (
        "SELECT a.key FROM undo a WHERE a.revision > ?2 AND a.mod_revision > ?2 AND NOT EXISTS \
         (SELECT 1 FROM undo b WHERE b.revision = a.mod_revision AND b.key = a.key) LIMIT ?3",
        "a key's history has a gap",
    ),
    (
        "SELECT key FROM undo WHERE mod_revision >= revision OR revision > ?1 LIMIT ?3",
        "a key's history is out of order or ahead of the current revision",
    ),
    (
        "SELECT key FROM current WHERE lease IS NOT NULL AND lease NOT IN \
         (SELECT lease FROM lease) LIMIT ?3",
        "a key's lease is missing",
    ),
    (
        "SELECT c.key FROM current c WHERE c.lease IS NOT NULL AND NOT EXISTS \
         (SELECT 1 FROM leased l WHERE l.lease = c.lease AND l.key = c.key) LIMIT ?3",
        "a lease does not list a key that is attached to it",
    ),
    (
        "SELECT l.key FROM leased l WHERE NOT EXISTS \
         (SELECT 1 FROM current c WHERE c.key = l.key AND c.lease = l.lease) LIMIT ?3",
        "a lease lists a key that is not attached to it",
    ),
    (
        "SELECT CAST(revision AS BLOB) FROM pin WHERE revision > ?1 OR lease NOT IN \
         (SELECT lease FROM lease) LIMIT ?3",
        "a pin has no lease, or is ahead of the current revision",
    ),
    (
        "SELECT key FROM pinned WHERE mod_revision < 1 OR mod_revision >= revision \
         OR revision > ?2 OR version < 1 LIMIT ?3",
        "a version kept for pins has an invalid revision or version number",
    ),
    (
        "SELECT key FROM pinned WHERE (value IS NULL) = (large IS NULL) OR (large IS NOT NULL \
         AND large NOT IN (SELECT id FROM large_value)) LIMIT ?3",
        "a version kept for pins has either no value or two values",
    ),
];

fn own_check(connection: &Connection) -> Result<Vec<String>, StateError> {
    let bad_checksum = format!("error code={}", rusqlite::ffi::SQLITE_IOERR_DATA);
    let sql = format!("PRAGMA integrity_check({FAULTS_MAX})");
    let mut check = connection.prepare(&sql).map_err(from_sql)?;
    let rows = check.query_map([], |row| row.get::<_, String>(0)).map_err(from_sql)?;
    let mut faults = Vec::new();
    for row in rows {
        match row {
            Ok(line) if line == "ok" => {}
            Ok(line) if line.contains(&bad_checksum) => {
                return Ok(vec!["database: a page does not match its checksum".to_owned()]);
            }
            Ok(line) => faults.push(format!("database: {}", line.replace('\n', "; "))),
            // The lines before an unreadable page only list what follows from it.
            Err(error) => {
                return Ok(vec![match from_sql(error) {
                    StateError::Corrupt(fault) => format!("database: {fault}"),
                    other => format!("database: {other}"),
                }]);
            }
        }
    }
    Ok(faults)
}

fn find(
    connection: &Connection,
    sql: &str,
    revision: Revision,
    horizon: Revision,
) -> Result<Vec<String>, StateError> {
    // SQLite counts parameters up to the highest number used, so every statement has three.
    let mut select = connection.prepare(sql).map_err(from_sql)?;
    let rows = select.query_map((revision_in(revision), revision_in(horizon), FAULTS_MAX), |row| {
        Ok(row.get::<_, Vec<u8>>(0)?.escape_ascii().to_string())
    });
    rows.and_then(Iterator::collect).map_err(from_sql)
}
