//! Watches of clients of version 0.1.0, which cannot follow keys into other shards.
//!
//! Such a client takes `Moved` for a passing failure and adds its watch to the same group again for
//! ever, so that its program would wait for changes in silence. A refusal as invalid ends the
//! watch.

use std::collections::BTreeMap;

use aspen_core::{EndpointKey, GroupId, InvalidRequest, ReadError, WatchId};
use parking_lot::Mutex;

/// How often in a row a watch may be added again after `Moved`. A client that understands does
/// that only when the answer was lost.
const MOVED_ADDS_MAX: u8 = 12;

/// How many clients are remembered; beyond that the count begins again.
const STRANDED_CLIENTS_MAX: usize = 100_000;

/// For each client and closed group: the watch that it has added last.
#[derive(Default)]
pub(crate) struct StrandedWatches(Mutex<BTreeMap<(EndpointKey, GroupId), LastWatch>>);

struct LastWatch {
    id: WatchId,
    /// How many of its adds have ended with `Moved`. Other failures make every client add it again.
    moved_adds: u8,
    /// Whether the latest add is among them. Each of a session's queued polls gets the error.
    is_counted: bool,
}

impl StrandedWatches {
    /// Notes that a client adds a watch to a group whose keys have moved.
    pub(crate) fn add(&self, client: EndpointKey, group: GroupId, watch: WatchId) {
        let mut told = self.0.lock();
        if told.len() >= STRANDED_CLIENTS_MAX {
            told.clear();
        }
        let same = told.get(&(client, group)).filter(|last| last.id == watch);
        let moved_adds = same.map_or(0, |last| last.moved_adds);
        told.insert((client, group), LastWatch { id: watch, moved_adds, is_counted: false });
    }

    /// Returns the error to send instead of `Moved`, if the client does not understand that.
    pub(crate) fn tell(&self, client: EndpointKey, group: GroupId) -> Option<ReadError> {
        let mut told = self.0.lock();
        let last = told.get_mut(&(client, group))?;
        last.moved_adds = last.moved_adds.saturating_add(u8::from(!last.is_counted));
        last.is_counted = true;
        let detail = "the number of shards has changed, which watches of this client's version \
                      cannot follow; read the keys and watch again, or upgrade the client";
        (last.moved_adds > MOVED_ADDS_MAX).then(|| InvalidRequest::new(detail).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_client_that_ignores_moved_is_refused() {
        let watches = StrandedWatches::default();
        let (client, group) = (EndpointKey::new([1; 32]), GroupId::META);
        // The group has no quorum, so these end with other errors.
        (0..100).for_each(|_| watches.add(client, group, WatchId(1)));
        for _ in 0..MOVED_ADDS_MAX {
            watches.add(client, group, WatchId(1));
            (0..20).for_each(|_| assert_eq!(watches.tell(client, group), None));
        }
        watches.add(client, group, WatchId(1));
        assert!(matches!(watches.tell(client, group), Some(ReadError::Invalid(_))));
        watches.add(client, group, WatchId(2));
        assert_eq!(watches.tell(client, group), None);
    }
}
