//! Watches of clients of version 0.1.0, which cannot follow keys into other shards.
//!
//! Such a client takes `Moved` for a passing failure and adds its watch to the same group again for
//! ever, so that its program would wait for changes in silence. A refusal as invalid ends the
//! watch.

use std::collections::BTreeMap;

use aspen_core::{EndpointKey, GroupId, InvalidRequest, ReadError, WatchId};
use parking_lot::Mutex;

/// How often in a row a watch is told of the move. A client that understands asks again only when
/// that answer was lost.
const MOVED_ANSWERS_MAX: u8 = 12;

/// How many clients are remembered; beyond that the count begins again.
const STRANDED_CLIENTS_MAX: usize = 100_000;

/// For each client and closed group: the watch that it has added last, and how often it was told of
/// the move since it added another.
#[derive(Default)]
pub(super) struct StrandedWatches(Mutex<BTreeMap<(EndpointKey, GroupId), (WatchId, u8)>>);

impl StrandedWatches {
    /// Notes that a client adds a watch to a group whose keys have moved.
    pub(super) fn add(&self, client: EndpointKey, group: GroupId, watch: WatchId) {
        let mut told = self.0.lock();
        if told.len() >= STRANDED_CLIENTS_MAX {
            told.clear();
        }
        if told.get(&(client, group)).is_none_or(|(last, _)| *last != watch) {
            told.insert((client, group), (watch, 0));
        }
    }

    /// Counts an answer that tells of the move; returns the error to send instead, if it is time.
    pub(super) fn tell(&self, client: EndpointKey, group: GroupId) -> Option<ReadError> {
        let mut told = self.0.lock();
        let (_, times) = told.get_mut(&(client, group))?;
        *times = times.saturating_add(1);
        let detail = "the number of shards has changed, which watches of this client's version \
                      cannot follow; read the keys and watch again, or upgrade the client";
        (*times > MOVED_ANSWERS_MAX).then(|| InvalidRequest::new(detail).into())
    }
}
