//! Watches: requests for the changes of keys, and their promises.
//!
//! What every watch promises, whatever serves it (etcd's nine properties):
//!
//! * *filtered*: only changes of its range, of the kinds it asks for;
//! * *ordered*: by revision, and within a revision by key;
//! * *unique*: no change twice;
//! * *atomic*: all changes that a transaction made to its range come in one
//!   [`WatchUpdate::Events`], also those of several shards;
//! * *resumable*: from any [`Position`] that is not compacted;
//! * *reliable*: every change from the first revision asked for, across changes of leader and lost
//!   connections, or an error that says what is missing;
//! * *bookmarkable*: [`WatchUpdate::Progress`] names a revision up to which all has been delivered;
//! * *is-create*: [`WatchEvent::is_create`] tells a new key from a changed one;
//! * *previous value*: on request, the state before the change, unless it is compacted.

mod event;
mod poll;
mod shared_slice;
mod stream;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use crate::{ClusterId, ErrorKind, InvalidRequest, KeyRange, Moved, Position, Revision};

pub use event::{WatchBatch, WatchChange, WatchEvent, WatchEvents, WatchUpdate};
pub use poll::{
    Told, WATCH_SESSION_ADDS_MAX, WATCH_SESSION_WATCHES_MAX, WATCH_WAIT_MS_MAX, WatchAdd, WatchId,
    WatchPoll, WatchPollError, WatchPosition, WatchProgress, WatchReply, WatchSet, WatchedEvent,
};
pub use shared_slice::{IntoIter as SharedSliceIter, SharedSlice};
pub use stream::{WatchSource, WatchStream};

/// The kinds of changes that a watch delivers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum WatchFilter {
    /// All of them.
    #[default]
    All,
    /// Keys that are set.
    Puts,
    /// Keys that are removed.
    Deletes,
}

impl WatchFilter {
    /// Whether changes of this kind are delivered.
    pub fn admits(self, is_delete: bool) -> bool {
        match self {
            Self::All => true,
            Self::Puts => !is_delete,
            Self::Deletes => is_delete,
        }
    }
}

/// What to watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchRequest {
    /// The keys.
    pub range: KeyRange,
    /// The first revision to deliver changes from, which may be in the future. `None` delivers the
    /// changes made after the call.
    pub from: Option<Revision>,
    /// Which kinds of changes.
    pub filter: WatchFilter,
    /// Whether events include the previous state. This costs one historical read per event.
    pub previous: bool,
    /// Whether to send progress when nothing in the range changes, about once a second.
    pub progress: bool,
}

impl WatchRequest {
    /// Creates a request for the changes in a range that are made after the call.
    pub fn new(range: KeyRange) -> Self {
        let filter = WatchFilter::All;
        Self { range, from: None, filter, previous: false, progress: false }
    }

    /// Starts the watch at `revision`, inclusive.
    pub fn from(self, revision: Revision) -> Self {
        Self { from: Some(revision), ..self }
    }

    /// Includes the previous state in each event.
    pub fn with_previous(self) -> Self {
        Self { previous: true, ..self }
    }

    /// Enables progress updates.
    pub fn with_progress(self) -> Self {
        Self { progress: true, ..self }
    }

    /// Checks the request.
    ///
    /// # Errors
    /// Fails if the range is empty, or if the start revision is 0, since revisions start at 1.
    pub fn validate(&self) -> Result<(), InvalidRequest> {
        if self.range.is_empty() {
            return Err(InvalidRequest::new("range: the end must be greater than the start"));
        }
        if self.from == Some(Revision::ZERO) {
            return Err(InvalidRequest::new("from: revisions begin at 1"));
        }
        Ok(())
    }
}

/// Why a watch ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum WatchError {
    /// Changes that the watch had not yet delivered have been compacted. Read the state again and
    /// watch from there.
    #[error("{}", describe_compacted(*.requested, *.oldest))]
    Compacted {
        /// The first revision that was yet to be delivered.
        requested: Revision,
        /// The first revision that can be watched from.
        oldest: Revision,
    },
    /// The request is wrong.
    #[error("invalid request: {0}")]
    Invalid(#[from] InvalidRequest),
    /// The caller lacks permission.
    #[error("denied: {0}")]
    Denied(String),
    /// The store is closed.
    #[error("closed: {0}")]
    Closed(String),
    /// No node reported the current revision in time, so the watch was not started.
    #[error("unavailable: {0}")]
    Unavailable(String),
    /// Too many watches are open.
    #[error("too many watches: the limit is {limit} ({name})")]
    TooMany {
        /// The limit's name.
        name: String,
        /// The limit.
        limit: u64,
    },
    /// A broken invariant.
    #[error("bug: {0}")]
    Bug(String),
    /// Stored bytes failed a check.
    #[error("corrupt: {0}")]
    Corrupt(String),
    /// The watched shard was replaced in a resize. All of its changes were delivered; later changes
    /// are in the shards that now own the keys. Watches of a whole store continue there
    /// automatically.
    #[error("the keys have moved to other shards as of epoch {}", .0.epoch)]
    Moved(Moved),
}

fn describe_compacted(requested: Revision, oldest: Revision) -> String {
    if requested >= Revision::OF_SEVERAL_SHARDS {
        return "the changes after the watch's position are compacted".to_owned();
    }
    format!("revision {requested} is compacted; the oldest revision to watch from is {oldest}")
}

impl WatchError {
    /// Returns the error's kind, which tells the caller how to react.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Compacted { .. } => ErrorKind::Conflict,
            Self::Invalid(_) => ErrorKind::Invalid,
            Self::Denied(_) => ErrorKind::Denied,
            Self::Closed(_) | Self::Unavailable(_) => ErrorKind::Unavailable,
            Self::TooMany { .. } => ErrorKind::Retry,
            Self::Bug(_) => ErrorKind::Bug,
            Self::Corrupt(_) => ErrorKind::Corrupt,
            Self::Moved(_) => ErrorKind::Refresh,
        }
    }
}

/// A store whose changes can be watched.
#[async_trait]
pub trait Watch: Send + Sync {
    /// Starts a watch. It delivers every change made after this call returns or, if `from` is set,
    /// every change from that revision on.
    ///
    /// # Errors
    /// See [`WatchError`]. Without `from`, a node must be reachable to provide the start revision.
    /// Once that is known, an unreachable cluster is not an error: the stream waits for it.
    async fn watch(&self, request: WatchRequest) -> Result<WatchStream, WatchError>;

    /// Returns the cluster that this store's positions belong to, if it has one.
    fn cluster_id(&self) -> Option<ClusterId> {
        None
    }

    /// Begins to watch after a position: that of an earlier stream of the same range
    /// ([`WatchStream::position`]), or that of a snapshot.
    ///
    /// # Errors
    /// As [`Watch::watch`]; `Invalid` when the position is not one of this store's.
    async fn watch_after(
        &self,
        request: WatchRequest,
        position: &Position,
    ) -> Result<WatchStream, WatchError> {
        match position {
            Position::Sole(revision) => self.watch(request.from(revision.next())).await,
            Position::OfShards(_) => {
                let detail =
                    format!("position {position}: the store has one shard; use a plain revision");
                Err(InvalidRequest::new(detail).into())
            }
        }
    }
}
