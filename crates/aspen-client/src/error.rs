//! Errors of opening a client, and of using a closed one.

use aspen_core::{ErrorKind, InvalidRequest};

const CLOSED: &str = "the client is closed";

/// An error from [`crate::Client::connect`]. Nothing was sent to the cluster.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The ticket string is corrupt, truncated, or not an Aspen ticket.
    #[error("invalid ticket: {0}")]
    Ticket(String),
    /// The ticket names no node to connect to.
    #[error("the ticket names no peers; ask a running node for a new one (`aspen ticket`)")]
    NoPeers,
    /// An option is out of range.
    #[error("invalid client options: {0}")]
    Options(#[from] InvalidRequest),
    /// The local endpoint could not be opened.
    #[error("cannot open a network endpoint: {0}")]
    Bind(String),
}

impl ConnectError {
    /// Returns the kind of the error, which tells the caller how to react.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Ticket(_) | Self::NoPeers | Self::Options(_) => ErrorKind::Invalid,
            Self::Bind(_) => ErrorKind::Unavailable,
        }
    }
}

aspen_core::classify_error!(ConnectError, |_| false);

/// Returns the reason with which the requests of a closed client fail.
pub fn closed_reason() -> String {
    CLOSED.to_owned()
}

/// Recognizes [`closed_reason`], whichever errors wrap it.
pub fn has_closed_reason(error: &dyn std::error::Error) -> bool {
    error.to_string().ends_with(CLOSED)
}
