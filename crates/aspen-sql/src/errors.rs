//! Conversion of SQLite's errors to those of a query.

use aspen_core::{InvalidRequest, ReadError, SQL_COLUMNS_MAX, SqlError, runtime};
use rusqlite::{Error, ErrorCode, ffi};

use super::allowed::Refused;
use super::stop::StopSignal;

const NO_TEMPORARY_SPACE: &str = "the temporary files of queries exceed eight times the node's \
    memory_bytes_max, or its temporary directory is full; sort or group fewer rows";
const NO_SQL_MEMORY: &str = "the query does not fit into the memory for queries (see memory_bytes_max); select fewer or smaller values";

/// The kind of a failure that a query has not caused, and its description.
pub enum SqliteFailure {
    /// It is unknown what is on the disk, so a retry that succeeds proves nothing.
    FailedSync(String),
    /// Stored bytes fail a check.
    Corrupt(String),
    /// The disk is full.
    DiskFull(String),
    /// Any other.
    Io(String),
}

impl From<Error> for SqliteFailure {
    fn from(error: Error) -> Self {
        let detail = format!("sqlite: {error}");
        match (error.sqlite_error_code(), extended_code(&error)) {
            (_, Some(ffi::SQLITE_IOERR_FSYNC | ffi::SQLITE_IOERR_DIR_FSYNC))
                if !runtime::planted("retry-failed-sync") =>
            {
                Self::FailedSync(format!("a sync has failed: {detail}"))
            }
            (_, Some(ffi::SQLITE_IOERR_DATA)) => {
                Self::Corrupt("a page does not match its checksum".to_owned())
            }
            (Some(ErrorCode::DiskFull), _) => Self::DiskFull(detail),
            (Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase), _) => {
                Self::Corrupt(detail)
            }
            (Some(_), _) => Self::Io(detail),
            // Not from SQLite: a column is not what the schema says.
            (None, _) => Self::Corrupt(detail),
        }
    }
}

#[allow(clippy::useless_conversion, reason = "the field's type depends on rusqlite's version")]
pub(crate) fn extended_code(error: &Error) -> Option<std::ffi::c_int> {
    error.sqlite_error().map(|error| error.extended_code.into())
}

/// Converts a failure to prepare or to step a query.
pub(super) fn query_error(error: Error, refused: &Refused, stop: &StopSignal) -> SqlError {
    // SQLite reports a refusal by the authorizer in several ways; the recorded reason is clearer.
    if let Some(what) = refused.lock().take() {
        return SqlError::NotAllowed(what);
    }
    match code(&error) {
        Some(ErrorCode::OperationInterrupted) => stop.error(),
        Some(ErrorCode::ReadOnly) => SqlError::NotAllowed("writing; SQL is read-only".to_owned()),
        // A retry would only take the resource from others again.
        Some(ErrorCode::DiskFull) => InvalidRequest::new(NO_TEMPORARY_SPACE).into(),
        Some(ErrorCode::OutOfMemory) => InvalidRequest::new(NO_SQL_MEMORY).into(),
        Some(code) if !is_of_the_store(code) => SqlError::InvalidSql(words(&error)),
        None => match error {
            // Older versions of rusqlite lack this variant, and return a statement without columns.
            empty if format!("{empty:?}") == "Empty" => {
                SqlError::InvalidSql("expected a SELECT statement".to_owned())
            }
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
pub fn store_error(error: Error) -> SqlError {
    use SqliteFailure::{Corrupt, DiskFull, FailedSync, Io};
    match error.into() {
        Corrupt(detail) => ReadError::Corrupt(detail).into(),
        FailedSync(detail) | DiskFull(detail) | Io(detail) => ReadError::Unavailable(detail).into(),
    }
}

/// Whether a failure is of the file or the machine, not of the query.
fn is_of_the_store(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::InternalMalfunction
            | ErrorCode::PermissionDenied
            | ErrorCode::DatabaseBusy
            | ErrorCode::DatabaseLocked
            | ErrorCode::SystemIoFailure
            | ErrorCode::DatabaseCorrupt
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
