//! Watches of clients of version 0.1.0, which cannot follow keys into other shards.
//!
//! Such a client takes `Moved` for a passing failure and asks the same group again for ever, so
//! that its program would wait for changes in silence. A refusal as invalid ends the watch.

use std::collections::BTreeMap;

use aspen_core::{EndpointKey, GroupId, InvalidRequest, Moved, ReadError, WatchId};
use parking_lot::Mutex;

/// How often a watch is told of the move. A client that understands asks again only when an answer
/// was lost.
const MOVED_ANSWERS_MAX: u8 = 12;

/// How many watches are remembered; beyond that the count begins again.
const STRANDED_WATCHES_MAX: usize = 100_000;

/// The client, the group, and the first watch of a session.
type WatchName = (EndpointKey, GroupId, WatchId);

/// How often each watch was told that its keys have moved.
#[derive(Default)]
pub(super) struct StrandedWatches(Mutex<BTreeMap<WatchName, u8>>);

impl StrandedWatches {
    /// The answer to a watch whose keys have moved.
    pub(super) fn answer(&self, watch: WatchName, moved: Moved) -> ReadError {
        let mut told = self.0.lock();
        if told.len() >= STRANDED_WATCHES_MAX {
            told.clear();
        }
        let times = told.entry(watch).or_default();
        *times = times.saturating_add(1);
        if *times <= MOVED_ANSWERS_MAX {
            return ReadError::Moved(moved);
        }
        let detail = "the number of shards has changed, which watches of this client's version \
                      cannot follow; read the keys and watch again, or upgrade the client";
        InvalidRequest::new(detail).into()
    }
}
