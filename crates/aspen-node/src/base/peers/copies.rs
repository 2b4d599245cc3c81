//! Reports of processes that share a node's identity.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::NodeId;
use aspen_core::runtime::{self, Instant};
use parking_lot::Mutex;

/// A node whose address changes this often within [`PERIOD`] runs twice.
const CHANGES_OF_A_CLONE: usize = 4;
const PERIOD: Duration = Duration::from_secs(30);

/// The latest changes of each node's address that this leader has registered. Clones of a running
/// machine have the same incarnation, but keep overwriting each other's address.
#[derive(Default)]
pub(crate) struct AddressChanges(Mutex<BTreeMap<NodeId, Vec<Instant>>>);

impl AddressChanges {
    pub(crate) fn note(&self, node: NodeId) {
        let mut all = self.0.lock();
        let times = all.entry(node).or_default();
        times.insert(0, runtime::now());
        times.truncate(CHANGES_OF_A_CLONE);
    }

    pub(crate) fn clones(&self) -> Vec<NodeId> {
        let is_frequent = |times: &Vec<Instant>| {
            times.get(CHANGES_OF_A_CLONE - 1).is_some_and(|at| runtime::elapsed(*at) < PERIOD)
        };
        self.0.lock().iter().filter(|(_, times)| is_frequent(times)).map(|(id, _)| *id).collect()
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_an_address_that_keeps_changing_is_reported() {
        let (changes, node) = (AddressChanges::default(), NodeId::new(3));
        for _ in 0..CHANGES_OF_A_CLONE {
            assert_eq!(changes.clones(), []);
            changes.note(node);
        }
        assert_eq!(changes.clones(), [node]);
        runtime::sleep(PERIOD).await;
        assert_eq!(changes.clones(), []);
    }
}
