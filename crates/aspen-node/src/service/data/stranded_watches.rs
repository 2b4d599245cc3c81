//! Watches of clients of version 0.1.0, which cannot follow keys into other shards.
//!
//! Such a client takes `Moved` for a passing failure and adds its watch to the same group again for
//! ever, so that its program would wait for changes in silence. A refusal as invalid ends the
//! watch.

use std::collections::BTreeMap;

use aspen_core::{EndpointKey, GroupId, InvalidRequest, ReadError, WatchId};
use parking_lot::Mutex;

/// How often in a row a watch may be added to a moved group. A client that understands adds it
/// again only when an answer was lost.
const MOVED_ADDS_MAX: u8 = 12;

/// How many clients are remembered; beyond that the count begins again.
const STRANDED_CLIENTS_MAX: usize = 100_000;

/// For each client and closed group: the watch that it has added last, and how often in a row.
#[derive(Default)]
pub(crate) struct StrandedWatches(Mutex<BTreeMap<(EndpointKey, GroupId), (WatchId, u8)>>);

impl StrandedWatches {
    /// Notes that a client adds a watch to a group whose keys have moved.
    pub(crate) fn add(&self, client: EndpointKey, group: GroupId, watch: WatchId) {
        let mut told = self.0.lock();
        if told.len() >= STRANDED_CLIENTS_MAX {
            told.clear();
        }
        let (last, times) = told.entry((client, group)).or_insert((watch, 0));
        *times = if *last == watch { times.saturating_add(1) } else { 1 };
        *last = watch;
    }

    /// Returns the error to send instead of `Moved`, if the client does not understand that.
    pub(crate) fn tell(&self, client: EndpointKey, group: GroupId) -> Option<ReadError> {
        let (_, times) = *self.0.lock().get(&(client, group))?;
        let detail = "the number of shards has changed, which watches of this client's version \
                      cannot follow; read the keys and watch again, or upgrade the client";
        (times > MOVED_ADDS_MAX).then(|| InvalidRequest::new(detail).into())
    }
}
