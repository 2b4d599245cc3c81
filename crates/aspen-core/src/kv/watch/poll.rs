//! The long polls by which clients watch the keys of a replica.
//!
//! A session of watches lives in the memory of one replica and may be lost at any time. The client
//! keeps the position of each watch, numbers its polls, and opens a new session with any
//! replica when a poll gets no answer; the new session starts from the client's positions. So no
//! change is lost or delivered twice, and a replica never waits for a slow client, which polls less
//! often.

use serde::{Deserialize, Serialize};

use super::{WatchError, WatchEvent, WatchFilter};
use crate::codec::bounded::bounded_by;
use crate::{Key, KeyRange, ReadError, Revision};

/// How many watches one poll may open. Sessions may hold more; it bounds a message.
pub const WATCH_SESSION_ADDS_MAX: usize = 10_000;

/// The maximum time that a poll may wait for changes, in milliseconds. A longer wait makes idle
/// watches cheaper; a shorter one detects a lost session sooner.
pub const WATCH_WAIT_MS_MAX: u64 = 60_000;

/// The maximum number of watches per session. A higher limit lets one client watch more individual
/// keys; each watch costs its replica about 300 bytes.
pub const WATCH_SESSION_WATCHES_MAX: usize = 100_000;

/// How many events an answer may hold, and how many positions of single watches.
const WATCH_EVENTS_MAX: usize = 100_000;

bounded_by!(adds_bound, WATCH_SESSION_ADDS_MAX);
bounded_by!(events_bound, WATCH_EVENTS_MAX);
bounded_by!(watches_bound, WATCH_SESSION_WATCHES_MAX);

/// A watch within its session, chosen by the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct WatchId(pub u64);

/// The position of a watch: how much has been delivered. Later positions are greater.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WatchPosition {
    /// Every change below this revision has been delivered.
    pub revision: Revision,
    /// How much of this revision has been delivered.
    pub told: Told,
}

/// How much of a revision has been delivered.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Told {
    /// The keys up to this one.
    Through(Key),
    /// All of it.
    All,
}

impl WatchPosition {
    /// Everything up to a revision, that one included.
    pub const fn through(revision: Revision) -> Self {
        Self { revision, told: Told::All }
    }

    /// Everything up to a change of a key.
    pub const fn at(revision: Revision, key: Key) -> Self {
        Self { revision, told: Told::Through(key) }
    }

    /// Returns the length of its key, or 0 at the end of a revision.
    pub fn len_bytes(&self) -> usize {
        match &self.told {
            Told::All => 0,
            Told::Through(key) => key.as_bytes().len(),
        }
    }

    /// The last revision of which everything has been delivered.
    pub fn complete(&self) -> Revision {
        match self.told {
            Told::All => self.revision,
            Told::Through(_) => Revision::new(self.revision.get().saturating_sub(1)),
        }
    }
}

/// One request of a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchPoll {
    /// The session, drawn at random by its client.
    pub session: u64,
    /// The poll's sequence number in its session. Poll 0 opens the session. A poll ends the
    /// previous one if that is still waiting, unless [`crate::request::watch::QueuePolls`] was
    /// sent.
    pub sequence: u64,
    /// Watches to begin.
    #[serde(with = "adds_bound")]
    pub add: Vec<WatchAdd>,
    /// Watches to end.
    #[serde(with = "watches_bound")]
    pub remove: Vec<WatchId>,
    /// How long to wait for changes when there are none, in milliseconds, at most
    /// [`WATCH_WAIT_MS_MAX`].
    pub wait_ms: u64,
}

/// A watch to begin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchAdd {
    /// Its id in the session, not used before.
    pub id: WatchId,
    /// The keys.
    pub range: KeyRange,
    /// Which kinds of changes.
    pub filter: WatchFilter,
    /// Whether each event includes the key's previous value.
    pub previous: bool,
    /// Changes up to this revision are skipped. `None` skips those made before the poll.
    pub after: Option<Revision>,
}

/// The answer to a poll.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchReply {
    /// Sets of watches that events name.
    #[serde(with = "events_bound")]
    pub sets: Vec<WatchSet>,
    /// What happened, for each watch in the order of revisions and keys.
    #[serde(with = "events_bound")]
    pub events: Vec<WatchedEvent>,
    /// The positions of watches that are not at the common one: new ones, and those whose changes
    /// come from history.
    #[serde(with = "events_bound")]
    pub alone: Vec<WatchProgress>,
    /// The common position of all others.
    pub through: WatchPosition,
    /// Watches that have ended.
    #[serde(with = "events_bound")]
    pub ended: Vec<(WatchId, WatchError)>,
}

/// Watches that receive the same events.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WatchSet(#[serde(with = "watches_bound")] pub Vec<WatchId>);

/// An event, with the watches that receive it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchedEvent {
    /// The index in [`WatchReply::sets`] of the watches that receive these events.
    pub set: u32,
    /// What happened.
    pub event: WatchEvent,
}

/// The position of one watch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchProgress {
    /// The watch.
    pub id: WatchId,
    /// Its position.
    pub position: WatchPosition,
    /// Whether it continues at the common position from here.
    pub joins: bool,
}

/// The error of a failed poll.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum WatchPollError {
    /// The replica does not know the session: open another.
    #[error("unknown session")]
    UnknownSession,
    /// The replica has no room for another session. If it only lacks room for a watch, it ends just
    /// that watch and reports it in [`WatchReply::ended`].
    #[error("too many watch sessions: the limit is {limit} ({name})")]
    TooMany {
        /// The limit's name.
        name: String,
        /// The limit.
        limit: u64,
    },
    /// The replica cannot read the changes.
    #[error(transparent)]
    Read(#[from] ReadError),
}
