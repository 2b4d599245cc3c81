//! etcd's errors. Clients match them by their text, so every byte counts.

use std::borrow::Cow;

use aspen_core::runtime::memory::Exhausted;
use aspen_core::{
    ClassifiedError, InvalidRequest, ReadError, Rejection, WriteError, WriteFailure, wording,
};

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// A gRPC status code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the names and numbers are gRPC's")]
pub enum Code {
    Canceled = 1,
    Unknown = 2,
    InvalidArgument = 3,
    DeadlineExceeded = 4,
    NotFound = 5,
    PermissionDenied = 7,
    ResourceExhausted = 8,
    FailedPrecondition = 9,
    OutOfRange = 11,
    Unimplemented = 12,
    Internal = 13,
    Unavailable = 14,
    DataLoss = 15,
    Unauthenticated = 16,
}

/// The failure of a request. A write may have happened only after [`Error::TIMED_OUT`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    code: Code,
    message: Cow<'static, str>,
}

macro_rules! errors {
    ($($name:ident = $code:ident, $text:literal;)+) => {
        impl Error {$(
            #[doc = concat!("`etcdserver: ", $text, "`")]
            pub const $name: Self =
                Self { code: Code::$code, message: Cow::Borrowed(concat!("etcdserver: ", $text)) };
        )+}
    };
}

errors! {
    COMPACTED = OutOfRange, "mvcc: required revision has been compacted";
    FUTURE_REVISION = OutOfRange, "mvcc: required revision is a future revision";
    TTL_TOO_LARGE = OutOfRange, "too large lease TTL";
    LEASE_NOT_FOUND = NotFound, "requested lease not found";
    LEASE_EXISTS = FailedPrecondition, "lease already exists";
    AUTH_NOT_ENABLED = FailedPrecondition, "authentication is not enabled";
    BAD_TRANSFEREE = FailedPrecondition, "bad leader transferee";
    EMPTY_KEY = InvalidArgument, "key is not provided";
    DUPLICATE_KEY = InvalidArgument, "duplicate key given in txn request";
    TOO_MANY_OPERATIONS = InvalidArgument, "too many operations in txn request";
    TOO_LARGE = InvalidArgument, "request is too large";
    INVALID_SORT = InvalidArgument, "invalid sort option";
    KEY_NOT_FOUND = InvalidArgument, "key not found";
    VALUE_PROVIDED = InvalidArgument, "value is provided";
    LEASE_PROVIDED = InvalidArgument, "lease is provided";
    NO_SPACE = ResourceExhausted, "mvcc: database space exceeded";
    TOO_MANY_REQUESTS = ResourceExhausted, "too many requests";
    NO_LEADER = Unavailable, "no leader";
    NOT_LEADER = FailedPrecondition, "not leader";
    STOPPED = Unavailable, "server stopped";
    TIMED_OUT = Unavailable, "request timed out";
    CORRUPT = DataLoss, "corrupt cluster";
    PERMISSION_DENIED = PermissionDenied, "permission denied";
    INVALID_TOKEN = Unauthenticated, "invalid auth token";
    AUTH_FAILED = InvalidArgument, "authentication failed, invalid user ID or password";
    EMPTY_USER = InvalidArgument, "user name is empty";
    EMPTY_ROLE = InvalidArgument, "role name is empty";
    NO_PERMISSION_GIVEN = InvalidArgument, "permission not given";
    INVALID_AUTH_CHANGE = InvalidArgument, "invalid auth management";
    NO_ROOT_USER = FailedPrecondition, "root user does not exist";
    NO_ROOT_ROLE = FailedPrecondition, "root user does not have root role";
    USER_EXISTS = FailedPrecondition, "user name already exists";
    USER_NOT_FOUND = FailedPrecondition, "user name not found";
    ROLE_EXISTS = FailedPrecondition, "role name already exists";
    ROLE_NOT_FOUND = FailedPrecondition, "role name not found";
    ROLE_NOT_GRANTED = FailedPrecondition, "role is not granted to the user";
    PERMISSION_NOT_GRANTED = FailedPrecondition, "permission is not granted to the role";
}

impl Error {
    /// Creates an error that etcd has no text for.
    pub fn new(code: Code, message: impl ToString) -> Self {
        Self { code, message: message.to_string().into() }
    }

    /// Returns the gRPC status code.
    pub fn code(&self) -> Code {
        self.code
    }

    pub(crate) fn invalid(message: impl ToString) -> Self {
        Self::new(Code::InvalidArgument, message)
    }
}

pub(crate) fn require(holds: bool, error: Error) -> Result<()> {
    if holds { Ok(()) } else { Err(error) }
}

impl From<Exhausted> for Error {
    fn from(_: Exhausted) -> Self {
        Self::TOO_MANY_REQUESTS
    }
}

impl From<InvalidRequest> for Error {
    fn from(error: InvalidRequest) -> Self {
        Self::invalid(error)
    }
}

impl From<ReadError> for Error {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Compacted { .. } => Self::COMPACTED,
            ReadError::Overloaded(_) => Self::TOO_MANY_REQUESTS,
            ReadError::Timeout(_) => Self::TIMED_OUT,
            ReadError::NotLeader(_) => Self::NO_LEADER,
            ReadError::Invalid(error) => error.into(),
            ReadError::Bug(_) => Self::new(Code::Internal, error),
            // Another gateway may succeed. The gateway checks revisions itself, so one is in the
            // future here only if the replica was rebuilt.
            _ => Self::new(Code::Unavailable, error),
        }
    }
}

impl From<WriteError> for Error {
    fn from(error: WriteError) -> Self {
        match error.failure {
            _ if error.may_have_applied() => Self::TIMED_OUT,
            WriteFailure::Rejected(rejection) => rejection.into(),
            WriteFailure::Overloaded(_) => Self::TOO_MANY_REQUESTS,
            WriteFailure::DiskFull(_) => Self::NO_SPACE,
            WriteFailure::Invalid(error) => error.into(),
            WriteFailure::Bug(detail) => Self::new(Code::Internal, detail),
            _ => Self::TIMED_OUT,
        }
    }
}

impl From<Rejection> for Error {
    fn from(rejection: Rejection) -> Self {
        match rejection {
            Rejection::Compacted { .. } => Self::COMPACTED,
            Rejection::FutureRevision { .. } => Self::FUTURE_REVISION,
            Rejection::NoSuchLease { .. } => Self::LEASE_NOT_FOUND,
            Rejection::LeaseExists { .. } => Self::LEASE_EXISTS,
            _ if wording::is_key_not_found(&rejection) => Self::KEY_NOT_FOUND,
            _ if wording::is_permission_denied(&rejection) => Self::PERMISSION_DENIED,
            _ if wording::is_restoring(&rejection) => Self::new(Code::Unavailable, rejection),
            Rejection::Invalid(detail) => Self::invalid(detail),
            Rejection::TooManyLeases { .. } | Rejection::TooManyLeaseKeys { .. } => {
                Self::new(Code::ResourceExhausted, rejection)
            }
            _ => Self::new(Code::Unavailable, rejection),
        }
    }
}
