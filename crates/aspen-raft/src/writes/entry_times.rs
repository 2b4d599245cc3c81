//! Recent times of a group's entries, which decide whether the next waits for the one in flight.
//!
//! An entry costs as much CPU time as several puts, so on a fast link a partly filled one waits and
//! fills up. On a slow link or disk that would double a write's latency. An entry's time includes
//! queueing, so only the shortest of the recent ones tells the two apart.

use std::time::Duration;

use aspen_core::runtime::Instant;

use super::saturation::CpuShortage;

/// A link is fast if a round trip and a sync take no longer than this.
const FAST_ENTRY_TIME: Duration = Duration::from_millis(2);

/// How long a short entry counts. Under a steady load, few entries meet no queue.
const SHORTEST_LIFETIME: Duration = Duration::from_secs(10);

/// Up to this many proposals overlap. They have little to share, and waiting would leave the CPU
/// idle.
const OVERLAPPING_PROPOSALS_MAX: usize = 8;

/// So do this many calls, such as those of a single client, which fills its batches itself.
const OVERLAPPING_CALLS_MAX: usize = 4;

#[derive(Debug, Default)]
pub(super) struct EntryTimes {
    /// The shortest recent time, and until when it counts.
    shortest: Option<(Duration, Instant)>,
}

impl EntryTimes {
    pub(super) fn add(&mut self, took: Duration, now: Instant) {
        // Every fast entry renews the lifetime, not only the fastest.
        let took = took.max(FAST_ENTRY_TIME);
        if self.shortest.is_none_or(|(shortest, until)| took <= shortest || now >= until) {
            self.shortest = Some((took, now + SHORTEST_LIFETIME));
        }
    }

    /// Takes the group's unanswered calls, and the proposals in them.
    pub(super) fn should_wait(
        &self,
        calls: usize,
        proposals: usize,
        cpu: Option<CpuShortage>,
    ) -> bool {
        let is_crowded = calls > OVERLAPPING_CALLS_MAX && proposals > OVERLAPPING_PROPOSALS_MAX;
        let limit = FAST_ENTRY_TIME + cpu.map_or(Duration::ZERO, |cpu| cpu.entry_wait);
        (is_crowded || cpu.is_some_and(|cpu| cpu.is_shared))
            && self.shortest.is_some_and(|(shortest, _)| shortest <= limit)
    }
}

#[cfg(test)]
mod tests {
    use aspen_core::runtime;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn many_proposals_wait_until_the_link_has_been_slow_for_a_while() {
        let (mut times, now) = (EntryTimes::default(), runtime::now());
        assert!(!times.should_wait(16, 64, None));
        times.add(MS, now);
        times.add(30 * MS, now + MS);
        let waits = |(calls, proposals)| times.should_wait(calls, proposals, None);
        assert_eq!([(8, 8), (4, 64), (5, 9)].map(waits), [false, false, true]);
        times.add(30 * MS, now + SHORTEST_LIFETIME);
        assert!(!times.should_wait(16, 64, None));
    }

    #[test]
    fn a_busy_cpu_excuses_only_its_own_part_of_an_entrys_time() {
        let mut times = EntryTimes::default();
        times.add(30 * MS, runtime::now());
        let waits = |(ms, is_shared)| {
            times.should_wait(2, 2, Some(CpuShortage { entry_wait: ms * MS, is_shared }))
        };
        assert_eq!([(5, true), (28, true), (28, false)].map(waits), [false, true, false]);
    }
}
