//! Circuit breaker for a shard that has stopped answering.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{ReadError, WriteError, WriteFailure, wording};
use parking_lot::Mutex;

use crate::retry::attempts::UNAVAILABLE_RETRY_TIME;
use crate::{Client, ShardClient};

/// How many requests keep trying during an outage. Their first answer ends it.
const OUTAGE_REQUESTS_MAX: usize = 4;

/// While room is short, a request that has failed for this long opens its breaker.
const CROWDED_PATIENCE: Duration = Duration::from_secs(1);

/// How long room counts as short. It covers an attempt that runs into its timeout.
const CROWDED_TIME: Duration = Duration::from_secs(4);

/// Counts one kind of a group's requests. It resets whenever none is pending.
#[derive(Debug, Default)]
pub(crate) struct Breaker {
    unanswered: Mutex<Unanswered>,
    /// Whether silence alone is no sign of an outage.
    is_for_long_requests: bool,
}

#[derive(Debug, Default)]
struct Unanswered {
    requests: usize,
    since: Option<Instant>,
    is_open: bool,
}

impl Breaker {
    pub(crate) fn for_long_requests() -> Self {
        Self { is_for_long_requests: true, ..Self::default() }
    }
}

impl Unanswered {
    fn silence(&mut self) -> Duration {
        runtime::elapsed(*self.since.get_or_insert_with(runtime::now))
    }

    fn reset(&mut self) {
        (self.since, self.is_open) = (None, false);
    }
}

/// Counts a request until it is dropped.
pub(crate) struct BreakerPass<'a>(Option<&'a Breaker>);

impl Client {
    /// Makes most reads and writes of a shard fail at once with `Unavailable` after it has answered
    /// none for 8 seconds, until it answers again. Transactions then give up. Applies to all
    /// clones.
    ///
    /// Use this in a server that limits its concurrent requests. Those that wait for one failed
    /// shard could otherwise leave no room for the others.
    pub fn fail_fast_in_outages(&self) {
        self.shared.fails_fast.store(true, Relaxed);
    }

    /// Reports that a server that [fails fast](Client::fail_fast_in_outages) is short of room. For
    /// the next seconds, one second of failed attempts counts as an outage. Most requests that
    /// already wait for such a shard then fail too, unless they may have been applied.
    pub fn shed_stalled_requests(&self) {
        *self.shared.crowded_until.lock() = Some(runtime::now() + CROWDED_TIME);
    }
}

impl ShardClient {
    /// Admits a request, or returns the reason for its refusal.
    pub(crate) fn pass<'a>(&self, breaker: Option<&'a Breaker>) -> Result<BreakerPass<'a>, String> {
        let breaker = breaker.filter(|_| self.shared.fails_fast.load(Relaxed));
        if let Some(breaker) = breaker {
            let mut unanswered = breaker.unanswered.lock();
            let silence = unanswered.silence();
            let is_outage = unanswered.is_open
                || (silence >= UNAVAILABLE_RETRY_TIME && !breaker.is_for_long_requests);
            if is_outage && unanswered.requests >= OUTAGE_REQUESTS_MAX {
                return Err(wording::shed(self.group(), silence.as_secs()));
            }
            unanswered.requests += 1;
        }
        Ok(BreakerPass(breaker))
    }

    /// Notes a failed attempt of a request. Returns the reason if it should not be retried.
    pub(crate) fn check_retry(&self, breaker: &Breaker, began: Instant) -> Result<(), String> {
        let mut unanswered = breaker.unanswered.lock();
        if unanswered.requests <= OUTAGE_REQUESTS_MAX {
            return Ok(());
        }
        let silence = unanswered.silence();
        let crowded_until = *self.shared.crowded_until.lock();
        unanswered.is_open |= silence.min(runtime::elapsed(began)) >= CROWDED_PATIENCE
            && crowded_until.is_some_and(|until| runtime::now() < until);
        if unanswered.is_open {
            return Err(wording::shed(self.group(), silence.as_secs()));
        }
        Ok(())
    }
}

impl BreakerPass<'_> {
    pub(crate) fn end_read(self, error: Option<&ReadError>) {
        use ReadError::{Overloaded, Timeout, Unavailable};
        self.end(!matches!(error, Some(Overloaded(_) | Timeout(_) | Unavailable(_))));
    }

    pub(crate) fn end_write(self, error: Option<&WriteError>) {
        use WriteFailure::{Overloaded, Timeout, Unavailable};
        let failure = error.map(|error| &error.failure);
        self.end(!matches!(failure, Some(Overloaded(_) | Timeout(_) | Unavailable(_))));
    }

    fn end(self, is_answered: bool) {
        if let Some(breaker) = self.0.filter(|_| is_answered) {
            breaker.unanswered.lock().reset();
        }
    }
}

impl Drop for BreakerPass<'_> {
    fn drop(&mut self) {
        let Some(breaker) = self.0 else { return };
        let mut unanswered = breaker.unanswered.lock();
        unanswered.requests -= 1;
        if unanswered.requests == 0 {
            unanswered.reset();
        }
    }
}
