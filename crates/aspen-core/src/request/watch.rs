//! Requests about watch sessions.

use serde::{Deserialize, Serialize};

use crate::GroupId;

/// Lets a session's polls queue at the node, so that a change need not wait for the next poll to
/// arrive. Afterwards, a poll ends those before it only if it changes watches or does not wait.
///
/// The response is whether the node has the caller's session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueuePolls {
    /// The group that the session watches.
    pub group: GroupId,
    /// The session, as in [`crate::WatchPoll`].
    pub session: u64,
}
