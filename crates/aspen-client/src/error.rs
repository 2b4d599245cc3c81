//! Errors of opening a client.

use aspen_core::{ErrorKind, InvalidRequest};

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
