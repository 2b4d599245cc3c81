//! Errors of change feeds.

use aspen_core::{ErrorKind, WatchError};
use aspen_txn::TransactionError;

/// Why a feed could not start, or has ended.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum FeedError {
    /// The watch failed, for example because it fell behind the history.
    #[error(transparent)]
    Watch(#[from] WatchError),
    /// The position belongs to another feed.
    #[error(
        "the position is from another cluster, collection, table or prefix; start again from a \
         snapshot"
    )]
    ForeignPosition,
    /// The collection was dropped, or cannot be read.
    #[cfg(feature = "documents")]
    #[error(transparent)]
    Document(#[from] crate::document::DocumentError),
    /// A page of the initial copy could not be read.
    #[error(transparent)]
    Read(#[from] TransactionError),
}

impl FeedError {
    /// Returns the error's kind, which tells the caller how to react.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Watch(error) => error.kind(),
            Self::Read(error) => error.kind(),
            Self::ForeignPosition => ErrorKind::Conflict,
            #[cfg(feature = "documents")]
            Self::Document(error) => error.kind(),
        }
    }

    /// Returns whether the consumer must start again from a snapshot.
    pub fn is_lost(&self) -> bool {
        matches!(self, Self::ForeignPosition | Self::Watch(WatchError::Compacted { .. }))
    }
}

aspen_core::classify_error!(FeedError, |_| false);
