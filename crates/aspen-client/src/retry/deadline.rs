//! The instant until which a request may be retried.

use std::future::Future;
use std::time::Duration;

use aspen_core::runtime::progress::Progress;
use aspen_core::runtime::{self, Elapsed, Instant};

/// A deadline, and the timeout that it was made of (for messages).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline {
    at: Instant,
    total: Duration,
}

impl Deadline {
    pub(crate) fn after(total: Duration) -> Self {
        Self { at: runtime::now() + total, total }
    }

    pub(crate) fn remaining(&self) -> Duration {
        self.at.saturating_duration_since(runtime::now())
    }

    pub(crate) fn has_passed(&self) -> bool {
        self.remaining().is_zero()
    }

    /// Returns the progress of a new attempt. It extends the attempt up to this deadline, or as far
    /// as the caller's own [`Progress::scope`] allows.
    pub(crate) fn progress(&self) -> Progress {
        Progress::current().map_or_else(|| Progress::until(self.at), |whole| whole.part())
    }

    /// Starts over if the deadline passed more than `by` ago, and returns whether it did.
    pub(crate) fn restart_if_overdue(&mut self, by: Duration) -> bool {
        let is_overdue = runtime::now().saturating_duration_since(self.at) > by;
        if is_overdue {
            *self = Self::after(self.total);
        }
        is_overdue
    }

    /// Runs a future until the deadline.
    pub(crate) async fn limit<F: Future>(&self, future: F) -> Result<F::Output, Elapsed> {
        runtime::timeout(self.remaining(), future).await
    }

    /// The error text when the deadline has passed.
    pub(crate) fn describe(&self, last_failure: Option<&str>) -> String {
        let total_ms = self.total.as_millis();
        match last_failure {
            Some(failure) => format!("no answer within {total_ms} ms; last failure: {failure}"),
            None => format!("no answer within {total_ms} ms"),
        }
    }
}
