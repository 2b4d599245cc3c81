//! The handles of the collections that a caller has queried lately.
//!
//! Only a handle that outlives its request collects and caches the statistics of its indexes.

use std::collections::VecDeque;

use aspen_layers::document::Collection;
use parking_lot::Mutex;

const QUERIED_COLLECTIONS_MAX: usize = 64;

/// The most recent is last.
#[derive(Default)]
pub(crate) struct QueriedCollections(Mutex<VecDeque<Collection>>);

impl QueriedCollections {
    /// Returns the lasting handle of a collection that has just been opened.
    pub(crate) fn reuse(&self, opened: Collection) -> Collection {
        let mut handles = self.0.lock();
        let place = handles.iter().position(|handle| handle.subspace() == opened.subspace());
        let earlier = place.and_then(|place| handles.remove(place));
        let handle = earlier.filter(|it| it.options() == opened.options()).unwrap_or(opened);
        if handles.len() == QUERIED_COLLECTIONS_MAX {
            handles.pop_front();
        }
        handles.push_back(handle.clone());
        handle
    }
}
