//! Converts the libraries' errors to problems.

use aspen_client::txn::TransactionError;
use aspen_core::request::RequestError;
use aspen_core::{
    ClassifiedError, ControlError, ErrorKind, InvalidRequest, ReadError, Rejection, SqlError,
    WatchError, WriteError, WriteFailure,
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

impl Code {
    fn caused_by(self, error: &dyn ClassifiedError) -> Problem {
        self.because(error).uncertain(error.may_have_applied())
    }
}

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
        code.caused_by(&error)
    }
}

impl From<WriteError> for Problem {
    fn from(error: WriteError) -> Self {
        match &error.failure {
            WriteFailure::Rejected(Rejection::Conflict(conflict)) => {
                Code::Conflict.caused_by(&error).with(key_json(&conflict.key))
            }
            // Not a conflict, because reading again would not help.
            WriteFailure::Rejected(Rejection::NoSuchLease { .. }) => {
                Code::NotFound.caused_by(&error)
            }
            WriteFailure::Overloaded(_) => Code::Overloaded.caused_by(&error),
            _ => Code::from(error.kind()).caused_by(&error),
        }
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
        Code::from(error.kind()).caused_by(&error)
    }
}

impl From<WatchError> for Problem {
    fn from(error: WatchError) -> Self {
        let code = match error {
            WatchError::Compacted { .. } => Code::Compacted,
            WatchError::TooMany { .. } => Code::Overloaded,
            _ => error.kind().into(),
        };
        code.caused_by(&error)
    }
}

impl From<CoordinationError> for Problem {
    fn from(error: CoordinationError) -> Self {
        Code::from(error.kind()).caused_by(&error)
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
        code.caused_by(&error)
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
        code.caused_by(&error)
    }
}

impl From<SqlError> for Problem {
    fn from(error: SqlError) -> Self {
        let code =
            if SqlCursor::is_expired(&error) { Code::Compacted } else { error.kind().into() };
        code.caused_by(&error)
    }
}

impl From<ControlError> for Problem {
    fn from(error: ControlError) -> Self {
        Code::from(error.kind()).caused_by(&error)
    }
}

impl From<RequestError> for Problem {
    fn from(error: RequestError) -> Self {
        Code::from(error.kind()).caused_by(&error)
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

    #[test]
    fn administrative_requests_can_have_an_unknown_outcome() {
        assert!(Problem::from(ControlError::Timeout(String::new())).may_have_applied);
        assert!(!Problem::from(ControlError::Unavailable(String::new())).may_have_applied);
        let lost = RequestError::new(ErrorKind::Retry, "no reply".to_owned());
        assert!(!Problem::from(lost.clone()).may_have_applied);
        assert!(Problem::from(lost.maybe_applied()).may_have_applied);
    }
}
