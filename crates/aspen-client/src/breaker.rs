//! Circuit breaker for a shard that has stopped answering.

use std::sync::atomic::Ordering::Relaxed;

use aspen_core::runtime::{self, Instant};
use aspen_core::{ReadError, WriteError, WriteFailure};
use parking_lot::Mutex;

use crate::attempts::UNAVAILABLE_RETRY_TIME;
use crate::{Client, ShardClient};

/// How many requests keep trying during an outage. Their first answer ends it.
const OUTAGE_REQUESTS_MAX: usize = 4;

/// Counts one kind of a group's requests. It resets whenever none is pending.
#[derive(Debug, Default)]
pub(crate) struct Breaker(Mutex<Unanswered>);

#[derive(Debug, Default)]
struct Unanswered {
    requests: usize,
    since: Option<Instant>,
}

/// Counts a request until it is dropped.
pub(crate) struct BreakerPass<'a>(Option<&'a Breaker>);

impl Client {
    /// Makes most reads and writes of a shard fail at once with `Unavailable` after it has answered
    /// none for 8 seconds, until it answers again. Applies to all clones.
    ///
    /// Use this in a server that limits its concurrent requests. Those that wait for one failed
    /// shard could otherwise leave no room for the others.
    pub fn fail_fast_in_outages(&self) {
        self.shared.fails_fast.store(true, Relaxed);
    }
}

impl ShardClient {
    /// Admits a request, or returns the reason for its refusal.
    pub(crate) fn pass<'a>(&self, breaker: Option<&'a Breaker>) -> Result<BreakerPass<'a>, String> {
        let breaker = breaker.filter(|_| self.shared.fails_fast.load(Relaxed));
        if let Some(breaker) = breaker {
            let mut unanswered = breaker.0.lock();
            let silence = unanswered.since.get_or_insert_with(runtime::now).elapsed();
            if silence >= UNAVAILABLE_RETRY_TIME && unanswered.requests >= OUTAGE_REQUESTS_MAX {
                return Err(format!(
                    "{} has not answered for {} s",
                    self.group(),
                    silence.as_secs()
                ));
            }
            unanswered.requests += 1;
        }
        Ok(BreakerPass(breaker))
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
            breaker.0.lock().since = None;
        }
    }
}

impl Drop for BreakerPass<'_> {
    fn drop(&mut self) {
        let Some(breaker) = self.0 else { return };
        let mut unanswered = breaker.0.lock();
        unanswered.requests -= 1;
        if unanswered.requests == 0 {
            unanswered.since = None;
        }
    }
}
