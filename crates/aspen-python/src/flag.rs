//! A flag that is set once, and can be awaited.

use std::sync::atomic::{AtomicBool, Ordering};

use aspen_db::raw::core::runtime;
use tokio::sync::Notify;

#[derive(Default)]
pub(crate) struct Flag {
    is_set: AtomicBool,
    changed: Notify,
}

impl Flag {
    pub(crate) fn set(&self) {
        self.is_set.store(true, Ordering::SeqCst);
        self.changed.notify_waiters();
    }

    pub(crate) fn is_set(&self) -> bool {
        self.is_set.load(Ordering::SeqCst)
    }

    pub(crate) async fn wait(&self) {
        runtime::wait_until(&self.changed, || self.is_set()).await;
    }

    /// Runs `work`, or returns `None` if the flag is set while it waits.
    pub(crate) async fn unless_set<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            result = work => Some(result),
            () = self.wait() => None,
        }
    }
}
