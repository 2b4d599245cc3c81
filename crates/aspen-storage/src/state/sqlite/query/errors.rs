//! Conversion of SQLite's errors to those of a query.

use aspen_core::{ReadError, SQL_COLUMNS_MAX, SqlError};
use rusqlite::{Error, ErrorCode};

use super::allowed::Refused;
use super::stop::StopSignal;
use crate::state::sqlite::body::sql::from_sql;

/// Converts a failure to prepare or to step a query.
pub(super) fn query_error(error: Error, refused: &Refused, stop: &StopSignal) -> SqlError {
    // SQLite reports a refusal by the authorizer in several ways; the recorded reason is clearer.
    if let Some(what) = refused.lock().take() {
        return SqlError::NotAllowed(what);
    }
    match code(&error) {
        Some(ErrorCode::OperationInterrupted) => stop.error(),
        Some(ErrorCode::ReadOnly) => SqlError::NotAllowed("writing; SQL is read-only".to_owned()),
        Some(code) if !is_of_the_store(code) => SqlError::InvalidSql(words(&error)),
        None => match error {
            Error::Empty => SqlError::InvalidSql("expected a SELECT statement".to_owned()),
            Error::MultipleStatement => SqlError::InvalidSql("more than one statement".to_owned()),
            // Not from SQLite, so it says nothing about the file.
            other => SqlError::InvalidSql(words(&other)),
        },
        Some(_) => store_error(error),
    }
}

fn code(error: &Error) -> Option<ErrorCode> {
    match error {
        Error::SqlInputError { error, .. } => Some(error.code),
        other => other.sqlite_error_code(),
    }
}

/// Converts a failure that the query has not caused.
pub(super) fn store_error(error: Error) -> SqlError {
    ReadError::from(from_sql(error)).into()
}

/// Whether a failure is of the file or the machine, not of the query.
fn is_of_the_store(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::InternalMalfunction
            | ErrorCode::PermissionDenied
            | ErrorCode::DatabaseBusy
            | ErrorCode::DatabaseLocked
            | ErrorCode::OutOfMemory
            | ErrorCode::SystemIoFailure
            | ErrorCode::DatabaseCorrupt
            | ErrorCode::DiskFull
            | ErrorCode::CannotOpen
            | ErrorCode::FileLockingProtocolFailed
            | ErrorCode::SchemaChanged
            | ErrorCode::ApiMisuse
            | ErrorCode::NotADatabase
    )
}

/// SQLite's own words, without the query, which the caller knows.
fn words(error: &Error) -> String {
    match error {
        Error::SqlInputError { msg, offset, .. } => format!("{msg} (at byte {offset})"),
        Error::SqliteFailure(_, Some(message)) if message.starts_with("too many columns") => {
            format!("{message}; select at most {SQL_COLUMNS_MAX} (SQL_COLUMNS_MAX)")
        }
        Error::SqliteFailure(_, Some(message)) => message.clone(),
        other => other.to_string(),
    }
}
