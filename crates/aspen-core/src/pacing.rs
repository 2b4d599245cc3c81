//! Pacing of background work, so that clients hardly notice it.
//!
//! Every node counts the latencies of its clients. A [`Throttle`] polls those counts, and spaces
//! the steps of a copy at the highest rate that keeps them near their usual values.

mod controller;
mod latencies;

use std::num::NonZeroU32;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

use self::controller::Controller;
pub use self::latencies::{ClientLatencies, ClusterLatencies, FineHistogram};
use crate::KeyValueStore;
use crate::runtime::{self, Instant};

/// More steps delay the requests that meet one for a shorter time; fewer make the work cheaper.
const STEPS_PER_S: u64 = 50;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Longer than a node waits for another.
const POLL_TIMEOUT: Duration = Duration::from_millis(1_500);

/// How fast background work may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Rate {
    /// As fast as it can.
    Unlimited,
    /// At most so many millions of bytes per second.
    Fixed(NonZeroU32),
    /// As fast as the clients' latencies allow.
    Adaptive,
}

/// Whose latencies count. Nodes recognize the requests of resizes and backups by their form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clients {
    /// Those of every client.
    All,
    /// Not those of the client that asks, because its background work uses ordinary transactions.
    Others,
}

/// Spaces the steps of one piece of background work, over all of its tasks.
#[derive(Debug)]
pub struct Throttle(Mutex<Schedule>);

#[derive(Debug)]
struct Schedule {
    rate: Rate,
    /// The bytes per second that [`Rate::Adaptive`] allows at the moment.
    adaptive: Option<u64>,
    floor: u64,
    next_step: Instant,
    has_worked: bool,
}

impl Throttle {
    /// Returns a throttle that knows no latencies, so that only [`Rate::Fixed`] limits it.
    pub fn unlimited() -> Arc<Self> {
        let (rate, next_step) = (Rate::Adaptive, runtime::now());
        Arc::new(Self(Mutex::new(Schedule {
            rate,
            adaptive: None,
            floor: 0,
            next_step,
            has_worked: false,
        })))
    }

    /// Returns a throttle at [`Rate::Adaptive`]. It is unlimited if the store reports no latencies.
    pub async fn yielding_to(store: Arc<dyn KeyValueStore>, clients: Clients) -> Arc<Self> {
        let throttle = Self::unlimited();
        let (weak, controller) = (Arc::downgrade(&throttle), Controller::default());
        let mut poller =
            Poller { throttle: weak, store, clients, controller, polled: runtime::now() };
        if poller.poll().await != Ok(false) {
            runtime::spawn(poller.run());
        }
        throttle
    }

    /// Returns the rate that was last set.
    pub fn rate(&self) -> Rate {
        self.0.lock().rate
    }

    /// Changes the rate from the next step on.
    pub fn set(&self, rate: Rate) {
        self.0.lock().rate = rate;
    }

    /// Raises the lowest adaptive rate, in bytes per second.
    pub fn set_floor(&self, floor: u64) {
        self.0.lock().floor = floor;
    }

    /// Returns the current limit in bytes per second.
    pub fn bytes_per_s(&self) -> Option<u64> {
        let schedule = self.0.lock();
        match schedule.rate {
            Rate::Unlimited => None,
            Rate::Fixed(mb_per_s) => Some(u64::from(mb_per_s.get()) * 1_000_000),
            Rate::Adaptive => schedule.adaptive.map(|rate| rate.max(schedule.floor)),
        }
    }

    /// Returns how many bytes a step should carry at most.
    pub fn step_bytes(&self) -> usize {
        let bytes = self.bytes_per_s().and_then(|rate| usize::try_from(rate / STEPS_PER_S).ok());
        bytes.unwrap_or(usize::MAX)
    }

    /// Waits for the turn of a step. Time that went unused is not made up for.
    pub async fn wait(&self, bytes: usize) {
        if let Some(turn) = self.reserve(bytes) {
            runtime::sleep_until(turn).await;
        }
    }

    fn reserve(&self, bytes: usize) -> Option<Instant> {
        let micros = (bytes as u64).saturating_mul(1_000_000) / self.bytes_per_s()?;
        let mut schedule = self.0.lock();
        let turn = runtime::now().max(schedule.next_step);
        (schedule.next_step, schedule.has_worked) = (turn + Duration::from_micros(micros), true);
        Some(turn)
    }
}

struct Poller {
    throttle: Weak<Throttle>,
    store: Arc<dyn KeyValueStore>,
    clients: Clients,
    controller: Controller,
    polled: Instant,
}

impl Poller {
    /// Runs until the throttle is dropped. While polls fail, the rate stays as it is.
    async fn run(mut self) {
        loop {
            runtime::sleep(POLL_INTERVAL).await;
            if self.throttle.strong_count() == 0 {
                return;
            }
            let _ = self.poll().await;
        }
    }

    /// Returns whether the store reports latencies at all.
    async fn poll(&mut self) -> Result<bool, runtime::Elapsed> {
        let nodes = runtime::timeout(POLL_TIMEOUT, self.store.latencies(self.clients)).await?;
        let Some((nodes, throttle)) = nodes.zip(self.throttle.upgrade()) else { return Ok(false) };
        if nodes.is_empty() {
            return Ok(true);
        }
        let has_worked = std::mem::take(&mut throttle.0.lock().has_worked);
        let interval = runtime::elapsed(std::mem::replace(&mut self.polled, runtime::now()));
        let rate = self.controller.next_rate(nodes, interval, has_worked);
        tracing::debug!(bytes_per_s = rate, "background work is paced");
        throttle.0.lock().adaptive = rate;
        Ok(true)
    }
}
