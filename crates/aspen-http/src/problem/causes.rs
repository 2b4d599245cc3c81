//! Converts the libraries' errors to problems.

use aspen_client::txn::TransactionError;
use aspen_core::request::RequestError;
use aspen_core::{
    Applied, ControlError, ErrorKind, InvalidRequest, ReadError, Rejection, SqlError, WatchError,
    WriteError, WriteFailure,
};
use aspen_layers::coordination::CoordinationError;
use aspen_layers::document::DocumentError;
use aspen_layers::query::QueryError;
use aspen_layers::sql::SqlCursor;
use aspen_layers::time_series::TimeSeriesError;
use aspen_text::fields::InputError;
use aspen_text::text::key_json;
use aspen_text::txn::RunError;

use super::{Code, Problem};

impl From<ErrorKind> for Code {
    fn from(kind: ErrorKind) -> Self {
        match kind {
            ErrorKind::Retry | ErrorKind::Refresh | ErrorKind::Unavailable => Self::Unavailable,
            ErrorKind::Conflict => Self::Conflict,
            ErrorKind::Invalid => Self::Invalid,
            ErrorKind::Denied => Self::Denied,
            ErrorKind::Corrupt | ErrorKind::Bug => Self::Internal,
        }
    }
}

impl From<InvalidRequest> for Problem {
    fn from(error: InvalidRequest) -> Self {
        Code::Invalid.because(error)
    }
}

impl From<InputError> for Problem {
    fn from(error: InputError) -> Self {
        Code::Invalid.because(error)
    }
}

impl From<ReadError> for Problem {
    fn from(error: ReadError) -> Self {
        let code = match error {
            ReadError::Compacted { .. } => Code::Compacted,
            ReadError::Overloaded(_) => Code::Overloaded,
            // Callers name no revisions. A replica lags, or this server has not seen a resize yet.
            ReadError::FutureRevision { .. } => Code::Unavailable,
            _ => error.kind().into(),
        };
        code.because(error)
    }
}

impl From<WriteError> for Problem {
    fn from(error: WriteError) -> Self {
        let problem = match &error.failure {
            WriteFailure::Rejected(Rejection::Conflict(conflict)) => {
                Code::Conflict.because(&error).with(key_json(&conflict.key))
            }
            // Not a conflict, because reading again would not help.
            WriteFailure::Rejected(Rejection::NoSuchLease { .. }) => Code::NotFound.because(&error),
            WriteFailure::Overloaded(_) => Code::Overloaded.because(&error),
            _ => Code::from(error.kind()).because(&error),
        };
        problem.uncertain(error.applied == Applied::Maybe)
    }
}

impl From<RunError> for Problem {
    fn from(error: RunError) -> Self {
        match error {
            RunError::NotANumber(detail) => Code::Invalid.because(detail),
            RunError::Read(error) => error.into(),
            RunError::Write(error) => error.into(),
        }
    }
}

impl From<TransactionError> for Problem {
    fn from(error: TransactionError) -> Self {
        Code::from(error.kind()).because(&error).uncertain(error.may_have_committed())
    }
}

impl From<WatchError> for Problem {
    fn from(error: WatchError) -> Self {
        let code = match error {
            WatchError::Compacted { .. } => Code::Compacted,
            WatchError::TooMany { .. } => Code::Overloaded,
            _ => error.kind().into(),
        };
        code.because(error)
    }
}

impl From<CoordinationError> for Problem {
    fn from(error: CoordinationError) -> Self {
        Code::from(error.kind()).because(&error).uncertain(error.may_have_applied())
    }
}

impl From<DocumentError> for Problem {
    fn from(error: DocumentError) -> Self {
        let code = match error {
            DocumentError::Missing { .. } | DocumentError::NoCollection { .. } => Code::NotFound,
            DocumentError::Exists { .. }
            | DocumentError::CollectionExists { .. }
            | DocumentError::NotUnique { .. } => Code::Exists,
            DocumentError::Query(QueryError::Compacted { .. }) => Code::Compacted,
            _ => error.kind().into(),
        };
        code.because(&error).uncertain(error.may_have_committed())
    }
}

impl From<TimeSeriesError> for Problem {
    fn from(error: TimeSeriesError) -> Self {
        let code = match error {
            TimeSeriesError::Missing { .. } => Code::NotFound,
            TimeSeriesError::Exists { .. } => Code::Exists,
            TimeSeriesError::Transaction(TransactionError::Compacted { .. }) => Code::Compacted,
            _ => error.kind().into(),
        };
        code.because(&error).uncertain(error.may_have_committed())
    }
}

impl From<SqlError> for Problem {
    fn from(error: SqlError) -> Self {
        let code =
            if error == SqlCursor::expired() { Code::Compacted } else { error.kind().into() };
        code.because(error)
    }
}

impl From<ControlError> for Problem {
    fn from(error: ControlError) -> Self {
        Code::from(error.kind()).because(error)
    }
}

impl From<RequestError> for Problem {
    fn from(error: RequestError) -> Self {
        Code::from(error.kind()).because(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_outcome_has_its_own_status_whatever_the_cause() {
        for (failure, status) in [
            (WriteFailure::Timeout(String::new()), 503),
            (WriteFailure::Denied(String::new()), 403),
            (WriteFailure::Overloaded(String::new()), 429),
        ] {
            assert_eq!(Problem::from(WriteError::not_applied(failure.clone())).status(), status);
            let unknown = Problem::from(WriteError::maybe_applied(failure)).into_json();
            assert_eq!(unknown["status"], 504);
            assert_eq!(unknown["may_have_applied"], true);
        }
    }
}
