//! Errors, and their Python exceptions.

use aspen_db::{Conflict, Error, ErrorKind};
use pyo3::import_exception;
use pyo3::prelude::*;

macro_rules! exceptions {
    ($($name:ident),+) => {
        $(import_exception!(aspen_db.errors, $name);)+

        /// On first use, an import would panic if the interpreter is exiting.
        pub(crate) fn import_exceptions(py: Python<'_>) {
            $(py.get_type::<$name>();)+
        }
    };
}

exceptions!(
    ClosedError,
    ConflictError,
    ContentionError,
    CorruptError,
    DeniedError,
    DuplicateError,
    ForkError,
    HistoryExpiredError,
    InternalError,
    InvalidError,
    LeaseLostError,
    OutcomeUnknownError,
    TransactionExpiredError,
    UnavailableError
);

pub(crate) type Result<T, E = Failure> = std::result::Result<T, E>;

/// An error that needs no interpreter until it is raised.
pub(crate) enum Failure {
    Database(Error),
    /// Names the object that is closed.
    Closed(&'static str),
    Forked,
    Panicked(String),
    Python(PyErr),
}

impl Failure {
    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::Database(Error::custom(message.into()))
    }
}

impl<E: Into<Error>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::Database(error.into())
    }
}

impl From<Failure> for PyErr {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Database(error) => exception(&error),
            Failure::Closed(what) => ClosedError::new_err(format!("the {what} is closed")),
            Failure::Forked => ForkError::new_err(
                "this handle was opened before a fork; open the database again in this process",
            ),
            Failure::Panicked(message) => InternalError::new_err(message),
            Failure::Python(error) => error,
        }
    }
}

pub(crate) fn exception(error: &Error) -> PyErr {
    let message = error.to_string().replace("`Builder::", "`");
    if error.may_have_applied() {
        return OutcomeUnknownError::new_err(message);
    }
    match error.kind() {
        ErrorKind::Retry | ErrorKind::Refresh | ErrorKind::Unavailable => {
            UnavailableError::new_err(message)
        }
        ErrorKind::Conflict => conflict(error, message),
        ErrorKind::Invalid => InvalidError::new_err(message),
        ErrorKind::Denied => DeniedError::new_err(message),
        ErrorKind::Corrupt => CorruptError::new_err(message),
        ErrorKind::Bug => InternalError::new_err(message),
    }
}

fn conflict(error: &Error, message: String) -> PyErr {
    match error.conflict() {
        Some(Conflict::Duplicate { id, index, .. }) => {
            with_field(with_field(DuplicateError::new_err(message), "id", id), "index", index)
        }
        Some(Conflict::Contention { key, attempts, .. }) => {
            let exception = with_field(ContentionError::new_err(message), "key", &key[..]);
            with_field(exception, "attempts", attempts)
        }
        Some(Conflict::TransactionExpired { limit, .. }) => {
            with_field(TransactionExpiredError::new_err(message), "limit", limit.as_secs_f64())
        }
        Some(Conflict::HistoryExpired) => HistoryExpiredError::new_err(message),
        Some(Conflict::LeaseLost) => LeaseLostError::new_err(message),
        _ => ConflictError::new_err(message),
    }
}

fn with_field(exception: PyErr, name: &str, value: impl for<'py> IntoPyObject<'py>) -> PyErr {
    // Exceptions are created only on threads that are already attached.
    Python::attach(|py| exception.value(py).setattr(name, value)).err().unwrap_or(exception)
}
