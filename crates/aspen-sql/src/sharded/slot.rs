//! The link from a connection's virtual tables to the state of the query that runs on it.

use std::sync::Arc;

use parking_lot::Mutex;

/// Shared by its clones. It is empty while the connection is kept for a later query.
pub(super) struct Slot<T>(Arc<Mutex<Option<Arc<T>>>>);

impl<T> Slot<T> {
    pub(super) fn new(value: &Arc<T>) -> Self {
        Self(Arc::new(Mutex::new(Some(value.clone()))))
    }

    pub(super) fn set(&self, value: Option<&Arc<T>>) {
        *self.0.lock() = value.cloned();
    }

    pub(super) fn get(&self) -> rusqlite::Result<Arc<T>> {
        self.0
            .lock()
            .clone()
            .ok_or_else(|| rusqlite::Error::ModuleError("no query runs".to_owned()))
    }
}

impl<T> Clone for Slot<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}
