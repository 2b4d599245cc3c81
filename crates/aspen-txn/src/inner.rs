//! The shared state of a transaction's clones: its reads, overlaid with its pending writes.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::{Key, Value};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};

use crate::TransactionError;
use crate::attachments::Attachments;
use crate::calls::RecentWrites;
use crate::read_set::ReadSet;
use crate::stored_reads::StoredReads;
use crate::write_set::WriteSet;
use crate::write_turn::WriteTurn;

/// The state that all clones of a transaction share.
pub(crate) struct Inner {
    stored: StoredReads,
    /// `None` once the transaction is over.
    state: Mutex<Option<State>>,
    /// The last read that failed.
    failed_read: Mutex<Option<TransactionError>>,
    pub(crate) attachments: Attachments,
    /// Held by the call that writes; see [`crate::calls`].
    pub(crate) turn: WriteTurn,
    /// Held by the next exclusive call, so that the others are not woken for every turn.
    pub(crate) next_exclusive: tokio::sync::Mutex<()>,
}

/// The reads and writes that the commit needs.
#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) reads: ReadSet,
    /// A write copies them if a read still needs the earlier ones.
    pub(crate) writes: Arc<WriteSet>,
    pub(crate) recent: RecentWrites,
    pub(crate) avoids_read_locks: bool,
    /// See [`crate::guesses`].
    pub(crate) guesses: BTreeMap<Key, Option<Value>>,
    pub(crate) may_guess: bool,
}

/// Whether reads are checked at the commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Isolation {
    /// They are checked.
    Serializable,
    /// They are not.
    Snapshot,
}

impl Inner {
    /// The state of a transaction that has read and written nothing.
    pub(crate) fn new(stored: StoredReads) -> Self {
        Self {
            stored,
            state: Mutex::new(Some(State::default())),
            failed_read: Mutex::new(None),
            attachments: Attachments::default(),
            turn: WriteTurn::default(),
            next_exclusive: tokio::sync::Mutex::default(),
        }
    }

    /// Ends the transaction; returns what it read and wrote.
    ///
    /// # Errors
    /// When it was already over.
    pub(crate) fn close(&self) -> Result<State, TransactionError> {
        self.state.lock().take().ok_or(TransactionError::Finished)
    }

    /// The last read that failed.
    pub(crate) fn failed_read(&self) -> Option<TransactionError> {
        self.failed_read.lock().clone()
    }

    /// The reads of the store.
    pub(crate) fn stored(&self) -> &StoredReads {
        &self.stored
    }

    /// The state, unless the transaction is over.
    pub(crate) fn open(&self) -> Result<MappedMutexGuard<'_, State>, TransactionError> {
        MutexGuard::try_map(self.state.lock(), Option::as_mut)
            .map_err(|_| TransactionError::Finished)
    }

    /// Keeps the error of a read that failed.
    pub(crate) fn note_failed_read<T>(
        &self,
        result: Result<T, TransactionError>,
    ) -> Result<T, TransactionError> {
        if let Err(error) = &result {
            *self.failed_read.lock() = Some(error.clone());
        }
        result
    }
}
