//! Detection of overload from the length of a queue and the rate at which it is served.
//!
//! A queue is overloaded if it could not be served within the timeout even at its best recent rate,
//! or if many of its requests end without a result. Some requests must then fail, so the queue is
//! kept short until none has been refused for a while. Those that it accepts keep most of their
//! time, which also suits callers with shorter deadlines of their own.

use std::collections::VecDeque;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};

/// Divides the timeout into intervals: the shortest sample, and the wait in an overloaded queue.
const SAMPLES_PER_TIMEOUT: u32 = 20;

/// The rate is unknown until there are this many samples, because a burst starts slowly. An outage
/// is only one sample for as long as no request ends.
const RATE_SAMPLES: usize = 10;

/// Bounds the queue while its rate is unknown, for each second of the timeout.
const WAITING_PER_SECOND_MAX: f64 = 100_000.0;

/// A sample shows overload if it has more than one lost request for this many served ones.
const SERVED_PER_LOST_MIN: u64 = 4;

#[derive(Debug)]
pub(super) struct Backlog {
    capacity: f64,
    timeout: Duration,
    waiting: u64,
    waiting_weight: u64,
    sample: Sample,
    /// The weight served per second in the latest samples.
    rates: VecDeque<f64>,
    overloaded_until: Instant,
}

/// The weight of the queued requests that have ended since `began`.
#[derive(Debug)]
struct Sample {
    began: Instant,
    served: u64,
    lost: u64,
}

impl Sample {
    fn new(began: Instant) -> Self {
        Self { began, served: 0, lost: 0 }
    }
}

impl Backlog {
    pub(super) fn new(capacity: usize, timeout: Duration) -> Self {
        let now = runtime::now();
        Self {
            capacity: capacity as f64,
            timeout,
            waiting: 0,
            waiting_weight: 0,
            sample: Sample::new(now),
            rates: VecDeque::new(),
            overloaded_until: now,
        }
    }

    /// Adds a request to the queue. Returns false if it is refused.
    pub(super) fn join(&mut self, weight: u32) -> bool {
        let now = runtime::now();
        let is_overloaded = now < self.overloaded_until;
        if self.waiting == 0 && !is_overloaded {
            // Without a queue, the rate shows the demand rather than the capacity.
            self.rates.clear();
            self.sample = Sample::new(now);
        }
        let wait_max = if is_overloaded { self.interval() } else { self.timeout };
        let weight_max = self.rate().map(|rate| (rate * wait_max.as_secs_f64()).max(self.capacity));
        let waiting_max = WAITING_PER_SECOND_MAX * self.timeout.as_secs_f64().max(1.0);
        if self.waiting as f64 >= waiting_max
            || weight_max.is_some_and(|max| self.waiting_weight as f64 >= max)
        {
            self.note_overload(now);
            return false;
        }
        self.waiting += 1;
        self.waiting_weight += u64::from(weight);
        true
    }

    /// Takes a request from the queue. Returns false if it has too little time left to finish.
    pub(super) fn admit(&mut self, weight: u32, remaining: Duration) -> bool {
        let (now, timeout) = (runtime::now(), self.timeout.as_secs_f64());
        // By Little's law.
        let latency = self.rate().map_or(0.0, |rate| self.capacity / rate);
        let needed = if now < self.overloaded_until {
            (2.0 * latency).clamp(timeout / 10.0, timeout / 2.0)
        } else {
            latency.min(timeout / 10.0)
        };
        if remaining.as_secs_f64() <= needed {
            self.note_overload(now);
            return false;
        }
        self.leave(weight);
        true
    }

    pub(super) fn leave(&mut self, weight: u32) {
        self.waiting -= 1;
        self.waiting_weight -= u64::from(weight);
    }

    /// Records the end of a request that had joined the queue.
    pub(super) fn record(&mut self, weight: u32, is_served: bool) {
        let total = if is_served { &mut self.sample.served } else { &mut self.sample.lost };
        *total += u64::from(weight);
        let now = runtime::now();
        let elapsed = now.duration_since(self.sample.began);
        if elapsed <= self.interval() {
            return;
        }
        let Sample { served, lost, .. } = std::mem::replace(&mut self.sample, Sample::new(now));
        if lost * SERVED_PER_LOST_MIN > served {
            self.note_overload(now);
        }
        self.rates.truncate(RATE_SAMPLES - 1);
        self.rates.push_front(served as f64 / elapsed.as_secs_f64());
    }

    fn rate(&self) -> Option<f64> {
        (self.rates.len() == RATE_SAMPLES).then(|| self.rates.iter().copied().fold(0.0, f64::max))
    }

    fn interval(&self) -> Duration {
        self.timeout / SAMPLES_PER_TIMEOUT
    }

    fn note_overload(&mut self, now: Instant) {
        self.overloaded_until = now + self.interval();
    }
}
