//! Conversions between Aspen's types and errors and SQLite's.

use aspen_core::{LeaseId, Revision, runtime};
use rusqlite::{ErrorCode, Row, ffi};

use crate::state::StateError;

/// Converts an error of SQLite.
pub(crate) fn from_sql(error: rusqlite::Error) -> StateError {
    let detail = format!("sqlite: {error}");
    if is_failed_sync(&error) && !runtime::planted("retry-failed-sync") {
        return StateError::Stopped(format!("a sync has failed: {detail}"));
    }
    if extended_code(&error) == Some(ffi::SQLITE_IOERR_DATA) {
        return StateError::Corrupt("a page does not match its checksum".to_owned());
    }
    match error.sqlite_error_code() {
        Some(ErrorCode::DiskFull) => StateError::DiskFull(detail),
        Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase) => StateError::Corrupt(detail),
        Some(_) => StateError::Io(detail),
        // Not from SQLite: a column is not what the schema says.
        None => StateError::Corrupt(detail),
    }
}

/// After a failed sync it is unknown what is on the disk, so a retry that succeeds proves nothing.
fn is_failed_sync(error: &rusqlite::Error) -> bool {
    matches!(extended_code(error), Some(ffi::SQLITE_IOERR_FSYNC | ffi::SQLITE_IOERR_DIR_FSYNC))
}

fn extended_code(error: &rusqlite::Error) -> Option<std::ffi::c_int> {
    error.sqlite_error().map(|error| error.extended_code.get())
}

/// The bytes in a column of a row.
pub(crate) fn blob_of<'r>(row: &'r Row<'_>, column: usize) -> Result<&'r [u8], StateError> {
    let value = row.get_ref(column).map_err(from_sql)?;
    value.as_blob().map_err(|error| StateError::Corrupt(error.to_string()))
}

/// A revision as SQLite keeps it. Revisions count changes one by one and never reach the sign bit.
pub(crate) fn revision_in(revision: Revision) -> i64 {
    i64::try_from(revision.get()).unwrap_or(i64::MAX)
}

/// A revision from SQLite.
pub(crate) fn revision_out(stored: i64) -> Revision {
    Revision::new(stored.cast_unsigned())
}

/// A lease as SQLite keeps it: any 64 bits, the upper half as negative numbers.
pub(crate) fn lease_in(lease: Option<LeaseId>) -> Option<i64> {
    lease.map(|lease| lease.get().cast_signed())
}

/// A lease from SQLite.
pub(crate) fn lease_out(stored: Option<i64>) -> Option<LeaseId> {
    stored.map(|lease| LeaseId::new(lease.cast_unsigned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_sync_stops_the_state_and_a_failed_write_does_not() {
        let failure = |code| from_sql(rusqlite::Error::SqliteFailure(ffi::Error::new(code), None));
        assert!(matches!(failure(ffi::SQLITE_IOERR_FSYNC), StateError::Stopped(_)));
        assert!(matches!(failure(ffi::SQLITE_IOERR_WRITE), StateError::Io(_)));
        assert!(matches!(failure(ffi::SQLITE_FULL), StateError::DiskFull(_)));
    }
}
