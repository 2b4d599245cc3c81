//! The stop signal of a query: its time limit has passed, or its caller is gone.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::memory::{MemoryAccount, RequestMemory};
use aspen_core::runtime::{self, Instant, watch};
use aspen_core::{ReadError, SqlError};
use futures_util::future::{Either, select};
use parking_lot::Mutex;

/// Tells a query to stop, by a deadline or when its caller is gone. The query's thread and its
/// tasks share it.
#[derive(Clone)]
pub struct StopSignal {
    deadline: Arc<Mutex<Instant>>,
    limit: Duration,
    /// Closed once the caller is gone.
    caller: watch::Receiver<()>,
    /// The account of the node, if a remote client has sent the query.
    account: Option<Arc<MemoryAccount>>,
    /// Whether the query runs on its caller's thread, and so must fail instead of waiting.
    pub(super) is_inline: bool,
}

impl StopSignal {
    /// The signal, and what the caller holds for as long as it waits.
    pub(super) fn after(limit: Duration) -> (Self, watch::Sender<()>) {
        let (waiting, caller) = watch::channel(());
        let deadline = Arc::new(Mutex::new(runtime::now() + limit));
        let account = RequestMemory::current().map(|memory| memory.account().clone());
        (Self { deadline, limit, caller, account, is_inline: false }, waiting)
    }

    pub(super) fn account(&self) -> Option<&Arc<MemoryAccount>> {
        self.account.as_ref()
    }

    /// Whether the query must end now.
    pub fn is_due(&self) -> bool {
        self.is_alone() || self.remaining().is_zero()
    }

    fn is_alone(&self) -> bool {
        self.caller.has_changed().is_err()
    }

    /// The time that is left.
    pub(super) fn remaining(&self) -> Duration {
        self.deadline.lock().saturating_duration_since(runtime::now())
    }

    /// Sets the time that is left. Returns false if it has already run out, because the query's
    /// tasks may have ended by then.
    pub(super) fn renew(&self, time: Duration) -> bool {
        let mut deadline = self.deadline.lock();
        let now = runtime::now();
        let is_running = now < *deadline;
        if is_running {
            *deadline = now + time;
        }
        is_running
    }

    /// Does something whose time, up to `at_most`, does not count.
    pub(super) fn uncounted<T>(&self, at_most: Duration, work: impl FnOnce() -> T) -> T {
        let remaining = self.remaining();
        *self.deadline.lock() = runtime::now() + at_most + remaining;
        let result = work();
        *self.deadline.lock() = runtime::now() + remaining;
        result
    }

    /// Runs a future to its end, or until the query must end: then there is no result.
    pub(super) async fn unless_due<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut caller = self.caller.clone();
        let due = async {
            // The deadline may move meanwhile.
            while runtime::timeout(self.remaining(), caller.changed()).await.is_err()
                && !self.is_due()
            {}
        };
        match select(pin!(due), pin!(work)).await {
            Either::Left(_) => None,
            Either::Right((result, _)) => Some(result),
        }
    }

    /// Waits until the deadline has passed for so long.
    pub(super) async fn passed_for(&self, grace: Duration) {
        loop {
            let end = *self.deadline.lock() + grace;
            if runtime::now() >= end {
                return;
            }
            runtime::sleep_until(end).await;
        }
    }

    /// The error of a query that was stopped.
    pub fn error(&self) -> SqlError {
        match self.is_alone() {
            true => ReadError::Timeout("the query was abandoned by its caller".to_owned()).into(),
            false => {
                let limit_ms = u64::try_from(self.limit.as_millis()).unwrap_or(u64::MAX);
                SqlError::TimedOut { limit_ms }
            }
        }
    }
}
