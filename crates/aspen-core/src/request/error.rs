//! The error of every [`Request`](super::Request).

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Applied, ErrorKind, NotLeader, ReadError, WriteError, WriteFailure};

/// A request that failed. [`RequestError::kind`] says what to do about it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestError {
    kind: ErrorKind,
    cause: Cause,
    applied: Applied,
    not_leader: Option<Box<NotLeader>>,
    message: String,
}

/// A number rather than an enum, so that clients can decode causes of later releases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Cause(u16);

impl Cause {
    const OTHER: Self = Self(0);
    const UNSUPPORTED: Self = Self(1);
    const NOT_ENABLED: Self = Self(2);
}

impl RequestError {
    /// Creates an error for a request that had no effect.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        let message = message.into();
        Self { kind, cause: Cause::OTHER, applied: Applied::No, not_leader: None, message }
    }

    /// Creates an error for a request that is wrong, or that the cluster refuses in its current
    /// state.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Invalid, message)
    }

    /// Creates the error for a request that the node's version does not know.
    pub fn unsupported() -> Self {
        let message = "a node runs an older version that does not support this request; `aspen \
                       cluster status` shows the versions. Upgrade all nodes";
        Self { cause: Cause::UNSUPPORTED, ..Self::new(ErrorKind::Unavailable, message) }
    }

    /// Creates the error for a request whose capability is not enabled yet.
    pub fn not_enabled(message: impl Into<String>) -> Self {
        Self { cause: Cause::NOT_ENABLED, ..Self::new(ErrorKind::Unavailable, message) }
    }

    /// Marks the request as one that may have taken effect.
    #[must_use]
    pub fn maybe_applied(self) -> Self {
        Self { applied: Applied::Maybe, ..self }
    }

    /// Returns the description, without the remark on whether the request took effect.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Returns what the caller should do.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Returns whether the request may have taken effect despite the error.
    pub fn may_have_happened(&self) -> bool {
        self.applied == Applied::Maybe
    }

    /// Returns whether the node is too old to know the request.
    pub fn is_unsupported(&self) -> bool {
        self.cause == Cause::UNSUPPORTED
    }

    /// Returns whether the request needs an upgrade to be finished first.
    pub fn is_not_enabled(&self) -> bool {
        self.cause == Cause::NOT_ENABLED
    }

    /// Returns the leader to ask instead, if the node does not lead the group.
    pub fn not_leader(&self) -> Option<&NotLeader> {
        self.not_leader.as_deref()
    }
}

impl fmt::Display for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        if self.may_have_happened() {
            f.write_str(" (the request may have taken effect)")?;
        }
        Ok(())
    }
}

impl std::error::Error for RequestError {}

impl From<NotLeader> for RequestError {
    fn from(hint: NotLeader) -> Self {
        let error = Self::new(ErrorKind::Refresh, hint.to_string());
        Self { not_leader: Some(Box::new(hint)), ..error }
    }
}

impl From<ReadError> for RequestError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::NotLeader(hint) => hint.into(),
            other => Self::new(other.kind(), other.to_string()),
        }
    }
}

impl From<WriteError> for RequestError {
    fn from(WriteError { failure, applied }: WriteError) -> Self {
        let error = match failure {
            WriteFailure::NotLeader(hint) => hint.into(),
            other => Self::new(other.kind(), other.to_string()),
        };
        Self { applied, ..error }
    }
}
