//! Measurement of how long a node's tasks wait for a CPU while many writes are in flight.

use std::sync::Weak;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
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

#[derive(Debug, Default)]
pub(crate) struct Saturation {
    /// The average scheduling delay.
    delay_us: AtomicU64,
    is_shared: AtomicBool,
}

/// A node's shortage of CPU time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CpuShortage {
    /// How long an entry waits for the CPU.
    pub(crate) entry_wait: Duration,
    /// Whether other groups can use the time that one leaves.
    pub(crate) is_shared: bool,
}

impl Saturation {
    pub(crate) fn shortage(&self) -> Option<CpuShortage> {
        if runtime::buggify("raft-node-busy") {
            return Some(CpuShortage { entry_wait: SIMULATED_ENTRY_WAIT, is_shared: true });
        }
        let entry_wait = Duration::from_micros(self.delay_us.load(Relaxed)) * DELAYS_PER_ENTRY;
        let is_shared = self.is_shared.load(Relaxed);
        (entry_wait >= ENTRY_WAIT_MIN).then_some(CpuShortage { entry_wait, is_shared })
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
        let proposals = host.groups().into_iter().map(|group| group.proposals_in_flight());
        let (total, most) =
            proposals.fold((0, 0), |(total, most), count| (total + count, count.max(most)));
        let is_sampled = total >= SHARING_PROPOSALS_MIN;
        host.saturation.is_shared.store(is_sampled && total - most >= total / 8, Relaxed);
        let delay = if is_sampled { late + run_queue_time().await } else { Duration::ZERO };
        average =
            (average * (AVERAGED_SAMPLES - 1) + delay.min(SAMPLED_DELAY_MAX)) / AVERAGED_SAMPLES;
        host.saturation.delay_us.store(average.as_micros() as u64, Relaxed);
    }
}

/// Returns how long the tasks that are ready take to run.
async fn run_queue_time() -> Duration {
    let began = runtime::now();
    tokio::task::yield_now().await;
    runtime::now().saturating_duration_since(began)
}
