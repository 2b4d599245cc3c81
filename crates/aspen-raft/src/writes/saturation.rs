//! Measurement of how long a node's tasks wait for a CPU while many writes are in flight.

use std::sync::Weak;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use aspen_core::runtime;

use crate::host::RaftHost;
use crate::peers::shared_timer::SharedTimer;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

/// The number of samples that the moving average spans.
const AVERAGED_SAMPLES: u32 = 16;

/// A timer can be this late on an idle machine, because it rounds up to milliseconds twice.
const TIMER_SLACK: Duration = Duration::from_millis(2);

/// Limits the weight of a single pause of the process.
const SAMPLED_DELAY_MAX: Duration = Duration::from_millis(25);

/// Fewer proposals have too little to share, however busy the machine is.
const SHARING_PROPOSALS_MIN: usize = 32;

/// About how often an entry waits for the scheduler, on its leader and a follower.
const DELAYS_PER_ENTRY: u32 = 8;

/// A node whose entries wait less than this has CPU time to spare.
const ENTRY_WAIT_MIN: Duration = Duration::from_millis(2);

/// A simulation has no scheduling delay, so it forces this wait.
const SIMULATED_ENTRY_WAIT: Duration = Duration::from_millis(100);

/// A node's average scheduling delay, in microseconds.
#[derive(Debug, Default)]
pub(crate) struct Saturation(AtomicU64);

impl Saturation {
    /// Returns how long an entry waits for the CPU, if the node is short of it.
    pub(crate) fn entry_wait(&self) -> Option<Duration> {
        if runtime::buggify("raft-node-busy") {
            return Some(SIMULATED_ENTRY_WAIT);
        }
        let wait = Duration::from_micros(self.0.load(Relaxed)) * DELAYS_PER_ENTRY;
        (wait >= ENTRY_WAIT_MIN).then_some(wait)
    }
}

/// Updates the node's scheduling delay until the host is dropped. Without many writes, it wakes
/// only with the heartbeats.
pub(crate) async fn measure(host: Weak<RaftHost>, timer: SharedTimer, heartbeat: Duration) {
    let mut average = Duration::ZERO;
    loop {
        let due = if average.as_micros() == 0 {
            timer.next_tick(heartbeat)
        } else {
            runtime::now() + SAMPLE_INTERVAL
        };
        runtime::sleep_until(due).await;
        let late = runtime::now().saturating_duration_since(due + TIMER_SLACK);
        let Some(host) = host.upgrade() else { return };
        let proposals: usize = host.groups().iter().map(|it| it.proposals_in_flight()).sum();
        let is_sampled = proposals >= SHARING_PROPOSALS_MIN;
        let delay = if is_sampled { late + run_queue_time().await } else { Duration::ZERO };
        average =
            (average * (AVERAGED_SAMPLES - 1) + delay.min(SAMPLED_DELAY_MAX)) / AVERAGED_SAMPLES;
        host.saturation.0.store(average.as_micros() as u64, Relaxed);
    }
}

/// Returns how long the tasks that are ready take to run.
async fn run_queue_time() -> Duration {
    let began = runtime::now();
    tokio::task::yield_now().await;
    runtime::now().saturating_duration_since(began)
}
