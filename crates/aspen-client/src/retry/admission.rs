//! Admission of requests: a limit on those in flight, and a queue that sheds load.
//!
//! Requests wait in order, for up to their whole timeout, because a burst or a failover looks like
//! overload at first. [`backlog`] decides when it really is.

mod backlog;

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

use self::backlog::Backlog;
use crate::retry::deadline::Deadline;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Priority {
    Normal,
    /// Overtakes the queue, and is refused only at its deadline.
    Urgent,
}

/// Limits the total weight of the requests in flight. A weight is 1, or a number of bytes.
#[derive(Debug)]
pub(crate) struct Admission {
    room: Semaphore,
    /// The front of the queue. Only its holders wait for room, so urgent requests pass the rest.
    front: Semaphore,
    backlog: Mutex<Backlog>,
}

/// A request's share of the limit. Dropping it without [`Permit::finish`] abandons the request.
pub(crate) struct Permit<'a> {
    _room: SemaphorePermit<'a>,
    queued: Option<Queued<'a>>,
}

/// Reports the fate of a request that has had to wait.
struct Queued<'a> {
    backlog: &'a Mutex<Backlog>,
    weight: u32,
    deadline: Deadline,
    is_waiting: bool,
    is_served: bool,
}

impl Admission {
    pub(crate) fn new(capacity: usize, timeout: Duration) -> Self {
        let backlog = Mutex::new(Backlog::new(capacity, timeout));
        Self { room: Semaphore::new(capacity), front: Semaphore::new(capacity), backlog }
    }

    /// Waits for room. Returns `None` if the request cannot be served before its deadline.
    pub(crate) async fn enter(
        &self,
        weight: u32,
        priority: Priority,
        deadline: Deadline,
    ) -> Option<Permit<'_>> {
        if let Ok(_room) = self.room.try_acquire_many(weight) {
            return Some(Permit { _room, queued: None });
        }
        Box::pin(self.wait(weight, priority, deadline)).await
    }

    async fn wait(
        &self,
        weight: u32,
        priority: Priority,
        deadline: Deadline,
    ) -> Option<Permit<'_>> {
        if priority == Priority::Urgent {
            let _room = deadline.limit(self.room.acquire_many(weight)).await.ok()?.ok()?;
            return Some(Permit { _room, queued: None });
        }
        let backlog = &self.backlog;
        if !backlog.lock().join(weight) {
            return None;
        }
        let mut queued = Queued { backlog, weight, deadline, is_waiting: true, is_served: false };
        let acquiring = async {
            let _front = self.front.acquire_many(weight).await?;
            self.room.acquire_many(weight).await
        };
        let _room = deadline.limit(acquiring).await.ok()?.ok()?;
        if !backlog.lock().admit(weight, deadline.remaining()) {
            return None;
        }
        queued.is_waiting = false;
        Some(Permit { _room, queued: Some(queued) })
    }
}

impl Permit<'_> {
    /// Ends a request that has its result.
    pub(crate) fn finish(mut self) {
        if let Some(queued) = &mut self.queued {
            queued.is_served = !queued.deadline.has_passed();
        }
    }
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        let mut backlog = self.backlog.lock();
        if self.is_waiting {
            backlog.leave(self.weight);
        }
        backlog.record(self.weight, self.is_served);
    }
}

#[cfg(all(test, not(madsim)))]
mod tests;
