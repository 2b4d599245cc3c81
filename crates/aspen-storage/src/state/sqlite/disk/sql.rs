//! Conversions between Aspen's types and errors and SQLite's.

use aspen_core::{LeaseId, Revision};
use aspen_sql::local::SqliteFailure;
use rusqlite::Row;

use crate::state::StateError;

/// Converts an error of SQLite.
pub(crate) fn from_sql(error: rusqlite::Error) -> StateError {
    match error.into() {
        SqliteFailure::FailedSync(detail) => StateError::Stopped(detail),
        SqliteFailure::Corrupt(detail) => StateError::Corrupt(detail),
        SqliteFailure::DiskFull(detail) => StateError::DiskFull(detail),
        SqliteFailure::Io(detail) => StateError::Io(detail),
    }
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
    use rusqlite::ffi;

    use super::*;

    #[test]
    fn a_failed_sync_stops_the_state_and_a_failed_write_does_not() {
        let failure = |code| from_sql(rusqlite::Error::SqliteFailure(ffi::Error::new(code), None));
        assert!(matches!(failure(ffi::SQLITE_IOERR_FSYNC), StateError::Stopped(_)));
        assert!(matches!(failure(ffi::SQLITE_IOERR_WRITE), StateError::Io(_)));
        assert!(matches!(failure(ffi::SQLITE_FULL), StateError::DiskFull(_)));
    }
}
