//! Measurement of how long a node's tasks wait for a CPU while many writes go to several groups.

use std::sync::Weak;
use std::time::Duration;

use aspen_core::{GroupId, runtime};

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

/// Updates the scheduling delay of the node's rounds until the host is dropped. Without such
/// writes, it wakes only with the heartbeats.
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
        let groups = host.groups().into_iter().filter(|group| group.id() != GroupId::META);
        let is_sampled = can_share(groups.map(|group| group.proposals_in_flight()));
        let delay = if is_sampled { late + run_queue_time().await } else { Duration::ZERO };
        average =
            (average * (AVERAGED_SAMPLES - 1) + delay.min(SAMPLED_DELAY_MAX)) / AVERAGED_SAMPLES;
        host.rounds.set_scheduling_delay(average);
    }
}

/// Takes the number of proposals in flight in each group.
fn can_share(proposals: impl Iterator<Item = usize>) -> bool {
    let (total, most) =
        proposals.fold((0, 0), |(total, most), count| (total + count, count.max(most)));
    // A group with nearly all of the writes fills its entries by itself.
    total >= SHARING_PROPOSALS_MIN && total - most >= total / 8
}

/// Returns how long the tasks that are ready take to run.
async fn run_queue_time() -> Duration {
    let began = runtime::now();
    tokio::task::yield_now().await;
    runtime::now().saturating_duration_since(began)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_many_writes_to_several_groups_are_paced() {
        let loads: [&[usize]; 5] = [&[384], &[384, 0, 2], &[2; 10], &[40, 20], &[1; 64]];
        let paced = loads.map(|load| can_share(load.iter().copied()));
        assert_eq!(paced, [false, false, false, true, true]);
    }
}
