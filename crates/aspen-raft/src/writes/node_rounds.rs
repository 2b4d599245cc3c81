//! Rounds in which the groups of a busy node start their small entries together.
//!
//! Left alone, each group takes the node's run queue for a slow network and starts further, nearly
//! empty entries. In rounds they fill up, and share a sync and one message to each peer. A round
//! ends when most of its entries have finished, or after a multiple of the scheduling delay. The
//! wait thus depends on the CPU, and not on the network, the disk or a stalled group.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The longest round, in scheduling delays. A write is scheduled more often than this anyway. More
/// makes fuller entries; fewer adds less latency on a node that is only moderately busy.
const ROUND_DELAYS: u32 = 8;

/// There are no rounds if they would be shorter than this.
const ROUND_TIME_MIN: Duration = Duration::from_millis(2);
const ROUND_TIME_MAX: Duration = Duration::from_millis(100);

/// A simulation has no scheduling delay, so it forces rounds of this length.
const SIMULATED_ROUND_TIME: Duration = Duration::from_millis(10);

/// How long a round accepts newcomers, such as the other writes of a client's batch.
const JOIN_TIME: Duration = Duration::from_micros(200);

#[derive(Debug)]
pub(crate) struct NodeRounds {
    delay_us: AtomicU64,
    current: Mutex<EntryRound>,
    changed: Notify,
}

#[derive(Debug)]
struct EntryRound {
    began: Instant,
    started: usize,
    unfinished: usize,
}

impl EntryRound {
    fn new(began: Instant) -> Self {
        Self { began, started: 0, unfinished: 0 }
    }

    fn is_mostly_finished(&self) -> bool {
        self.unfinished <= self.started / 4
    }
}

/// Counts an entry as unfinished until it is dropped.
pub(crate) struct RoundPlace<'a> {
    rounds: &'a NodeRounds,
    began: Instant,
}

impl NodeRounds {
    pub(crate) fn new() -> Self {
        let current = Mutex::new(EntryRound::new(runtime::now()));
        Self { delay_us: AtomicU64::new(0), current, changed: Notify::new() }
    }

    pub(crate) fn set_scheduling_delay(&self, delay: Duration) {
        self.delay_us.store(delay.as_micros() as u64, Relaxed);
    }

    /// Returns the longest time of a round, or `None` if the node is not busy.
    pub(crate) fn round_time(&self) -> Option<Duration> {
        let time = Duration::from_micros(self.delay_us.load(Relaxed)) * ROUND_DELAYS;
        (time >= ROUND_TIME_MIN).then_some(time.min(ROUND_TIME_MAX))
    }

    /// Waits for the first round after a proposal was queued, if the node is busy. Cancel-safe.
    pub(crate) async fn join(&self, queued_at: Instant) -> Option<RoundPlace<'_>> {
        loop {
            let forced = runtime::buggify("raft-node-busy").then_some(SIMULATED_ROUND_TIME);
            let round_time = forced.or(self.round_time())?;
            let changed = self.changed.notified();
            match self.try_join(queued_at, round_time) {
                Ok(place) => return Some(place),
                Err(remaining) => _ = runtime::timeout(remaining, changed).await,
            }
        }
    }

    fn try_join(
        &self,
        queued_at: Instant,
        round_time: Duration,
    ) -> Result<RoundPlace<'_>, Duration> {
        let (mut round, now) = (self.current.lock(), runtime::now());
        if queued_at > round.began + JOIN_TIME {
            let remaining = (round.began + round_time).saturating_duration_since(now);
            if !remaining.is_zero() && !round.is_mostly_finished() {
                return Err(remaining);
            }
            *round = EntryRound::new(now.max(queued_at));
            self.changed.notify_waiters();
        }
        round.started += 1;
        round.unfinished += 1;
        Ok(RoundPlace { rounds: self, began: round.began })
    }
}

impl Drop for RoundPlace<'_> {
    fn drop(&mut self) {
        let mut round = self.rounds.current.lock();
        if round.began == self.began {
            round.unfinished -= 1;
            if round.is_mostly_finished() {
                self.rounds.changed.notify_waiters();
            }
        }
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;
    use futures_util::future::join_all;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[tokio::test(start_paused = true)]
    async fn groups_start_together_once_most_of_the_last_round_has_finished() {
        let rounds = NodeRounds::new();
        rounds.set_scheduling_delay(5 * MS);
        let four = || join_all([(); 4].map(|()| rounds.join(runtime::now())));
        let mut first = four().now_or_never().unwrap();
        runtime::sleep(MS).await;
        let mut second = pin!(four());
        first.truncate(2);
        assert!(second.as_mut().now_or_never().is_none());
        first.truncate(1);
        assert!(second.now_or_never().unwrap().iter().all(Option::is_some));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_entry_delays_only_a_busy_node_and_only_for_one_round() {
        let rounds = NodeRounds::new();
        rounds.set_scheduling_delay(5 * MS);
        let _stalled = rounds.join(runtime::now()).await;
        runtime::sleep(MS).await;
        let next = runtime::timeout(41 * MS, rounds.join(runtime::now())).await.unwrap();
        assert!(next.is_some());
        runtime::sleep(MS).await;
        rounds.set_scheduling_delay(MS / 10);
        assert!(rounds.join(runtime::now()).now_or_never().unwrap().is_none());
    }
}
