//! The causes of conflict errors.

use std::time::Duration;

use aspen_core::{ErrorKind, ReadError, WatchError};
use aspen_layers::coordination::CoordinationError;
use aspen_layers::feed::FeedError;
#[cfg(feature = "documents")]
use aspen_layers::{document::DocumentError, query::QueryError};
use aspen_txn::TransactionError;
use bytes::Bytes;

use crate::Error;

/// The cause of an error of kind [`ErrorKind::Conflict`]; see [`Error::conflict`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Conflict {
    /// A document's id or unique value is taken.
    #[non_exhaustive]
    Duplicate {
        /// The id of the existing document.
        id: String,
        /// The unique index, or `None` if the id itself is taken.
        index: Option<String>,
    },
    /// Other transactions kept changing the data that this one read.
    #[non_exhaustive]
    Contention {
        /// The stored key that the last attempt lost on.
        key: Bytes,
        /// The number of attempts.
        attempts: u32,
    },
    /// A transaction's attempt took too long; see [`crate::Aspen::with_timeouts`].
    #[non_exhaustive]
    TransactionExpired {
        /// The time that an attempt may take.
        limit: Duration,
    },
    /// A snapshot, cursor or watch needs history that is no longer kept,
    /// or that of another cluster.
    HistoryExpired,
    /// A lock, a leadership or a received message was lost.
    LeaseLost,
}

impl Error {
    /// Returns the cause of a conflict. It is `None` for other kinds of error, and for rarer
    /// conflicts, such as a dropped collection.
    pub fn conflict(&self) -> Option<Conflict> {
        if self.kind() != ErrorKind::Conflict {
            return None;
        }
        #[cfg(feature = "documents")]
        if let Some(error) = self.downcast_ref() {
            return of_document(error);
        }
        if matches!(self.downcast_ref(), Some(ReadError::Compacted { .. }))
            || matches!(self.downcast_ref(), Some(WatchError::Compacted { .. }))
            || self.downcast_ref().is_some_and(FeedError::is_lost)
        {
            return Some(Conflict::HistoryExpired);
        }
        match self.downcast_ref() {
            Some(CoordinationError::LeaseLost) => Some(Conflict::LeaseLost),
            Some(CoordinationError::Transaction(error)) => of_transaction(error, 1),
            _ => of_transaction(self.downcast_ref()?, 1),
        }
    }
}

fn of_transaction(error: &TransactionError, attempts: u32) -> Option<Conflict> {
    match error {
        TransactionError::GaveUp { attempts, cause, .. } => {
            of_transaction(cause.as_ref()?, *attempts)
        }
        TransactionError::Conflict(conflict) => {
            Some(Conflict::Contention { key: conflict.key.clone().into_bytes(), attempts })
        }
        TransactionError::TooOld { age_ms_max } => {
            Some(Conflict::TransactionExpired { limit: Duration::from_millis(*age_ms_max) })
        }
        TransactionError::Compacted { .. } => Some(Conflict::HistoryExpired),
        _ => None,
    }
}

#[cfg(feature = "documents")]
fn of_document(error: &DocumentError) -> Option<Conflict> {
    match error {
        DocumentError::Exists { id } => {
            Some(Conflict::Duplicate { id: id.to_string(), index: None })
        }
        DocumentError::NotUnique { index, other, .. } => {
            Some(Conflict::Duplicate { id: other.clone(), index: Some(index.clone()) })
        }
        DocumentError::Query(QueryError::Compacted { .. }) => Some(Conflict::HistoryExpired),
        DocumentError::Transaction(error) => of_transaction(error, 1),
        _ => None,
    }
}
