//! Sessions, by which a group recognises retried writes (Raft dissertation, section 6.3).

use serde::{Deserialize, Serialize};

use crate::ClientId;

/// How many unacknowledged results a session keeps. A client keeps fewer writes than this in
/// flight; it bounds what a session can cost every replica.
pub const SESSION_WINDOW_MAX: u64 = 1024;

/// The maximum number of sessions per group. At the limit, opening a session first drops the
/// expired ones, then evicts the longest-idle one if it has been idle for [`SESSION_IDLE_MS_MIN`];
/// otherwise it fails.
pub const SESSION_COUNT_MAX: usize = 10_000;

/// The idle time after which a session is dropped, in milliseconds of the group's replicated clock.
/// A longer time tolerates longer client outages; a shorter one frees memory sooner.
pub const SESSION_TTL_MS: u64 = 10 * 60 * 1000;

/// How long a session must have been unused before it may be ended to make room for others, in
/// milliseconds of the group's replicated clock.
///
/// It exceeds a client's default request deadline of 10 s, so the retries of a write in progress
/// still find their session. If a retry arrives later anyway (because of a longer deadline, or a
/// clock jump at a leader change), the client is told that the session has expired and reports that
/// the write may have happened. The write is never applied twice, because a session's id is never
/// reopened.
///
/// A higher value spares slow clients that error; a lower one serves more short-lived clients, each
/// of which leaves a session behind.
pub const SESSION_IDLE_MS_MIN: u64 = 15 * 1000;

const _: () = assert!(SESSION_IDLE_MS_MIN < SESSION_TTL_MS);

/// The maximum total number of results in a group's sessions; every replica holds them in memory.
/// At the limit, a write first evicts the longest-idle session if it has been idle for
/// [`SESSION_IDLE_MS_MIN`]. Otherwise the write is rejected without being applied, and may be
/// retried.
pub const SESSION_RESULTS_MAX: usize = 200_000;

const _: () = assert!(SESSION_RESULTS_MAX as u64 > 100 * SESSION_WINDOW_MAX);

/// Marks a write as the `sequence`-th of a client, so that the group applies it once and answers
/// every retry with the first result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionStamp {
    /// The client; its session must be open.
    pub client: ClientId,
    /// The number of the write: each new write takes the next one, a retry repeats its own.
    pub sequence: u64,
    /// The client has the results of all writes below this number: they may be dropped.
    pub settled_below: u64,
}
