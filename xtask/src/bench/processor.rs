//! The processor time of the measured processes, and the wait until they are idle.

use crate::cluster::Interrupt;
use crate::failure::Outcome;
use std::time::{Duration, Instant};

/// Longer than any measured system gathers changes before it writes them to its database: 5 s.
const QUIET_FOR: Duration = Duration::from_secs(6);
/// The share of a core per process below which they count as idle, over [`SAMPLE_TIME`]. Nodes with
/// many shards have some work every second.
const QUIET_CORES: f64 = 0.05;
const SAMPLE_TIME: Duration = Duration::from_secs(1);
/// The longest wait for idle processes; then they are measured anyway.
const QUIET_WITHIN: Duration = Duration::from_secs(60);
/// The unit of proc_pid_stat(5): `USER_HZ`, the same on all of Linux' common platforms, however
/// often the kernel itself ticks.
const TICKS_PER_SECOND: f64 = 100.0;
/// The fields of proc_pid_stat(5) with the user time of a process, and of its children.
const OWN_TIME_FIELD: usize = 14;
const CHILD_TIME_FIELD: usize = 16;

/// Waits until the processes have finished the background work that loading caused, so that it does
/// not count in the first row.
pub(super) fn wait_until_quiet(pids: &[u32], interrupt: &Interrupt) -> Outcome {
    let start = Instant::now();
    let mut quiet_since = start;
    while quiet_since.elapsed() < QUIET_FOR && start.elapsed() < QUIET_WITHIN {
        interrupt.check()?;
        let meter = Meter::start(pids);
        std::thread::sleep(SAMPLE_TIME);
        if meter.cores().is_some_and(|cores| cores > QUIET_CORES * pids.len().max(3) as f64) {
            quiet_since = Instant::now();
        }
    }
    Ok(())
}

/// Measures the processor time of processes from its start on.
pub(super) struct Meter<'a> {
    pids: &'a [u32],
    start: Instant,
    ticks: Option<u64>,
}

impl<'a> Meter<'a> {
    pub(super) fn start(pids: &'a [u32]) -> Self {
        Self { pids, start: Instant::now(), ticks: ticks(pids) }
    }

    /// How many cores the processes have used on average; `None` on a system without `/proc`.
    pub(super) fn cores(&self) -> Option<f64> {
        let ticks = ticks(self.pids)?.checked_sub(self.ticks?)?;
        Some(ticks as f64 / TICKS_PER_SECOND / self.start.elapsed().as_secs_f64())
    }
}

/// Measures the processor time of the children that this process waits for, and of theirs.
pub(super) struct ChildMeter {
    start: Instant,
    ticks: Option<u64>,
}

impl ChildMeter {
    pub(super) fn start() -> Self {
        Self { start: Instant::now(), ticks: child_ticks() }
    }

    /// Like [`Meter::cores`]. A child counts once it has exited.
    pub(super) fn cores(&self) -> Option<f64> {
        let ticks = child_ticks()?.checked_sub(self.ticks?)?;
        Some(ticks as f64 / TICKS_PER_SECOND / self.start.elapsed().as_secs_f64())
    }
}

/// The processor time of all processes together, in ticks of the clock.
fn ticks(pids: &[u32]) -> Option<u64> {
    let read = |pid: &u32| std::fs::read_to_string(format!("/proc/{pid}/stat")).ok();
    pids.iter().map(|pid| parse_ticks(&read(pid)?, OWN_TIME_FIELD)).sum()
}

fn child_ticks() -> Option<u64> {
    parse_ticks(&std::fs::read_to_string("/proc/self/stat").ok()?, CHILD_TIME_FIELD)
}

/// Adds the user time in `field` and the system time after it. The second field is the program's
/// name, which may hold anything.
fn parse_ticks(stat: &str, field: usize) -> Option<u64> {
    let (_, fields) = stat.rsplit_once(')')?;
    let mut times = fields.split_whitespace().skip(field - 3).map(str::parse::<u64>);
    Some(times.next()?.ok()? + times.next()?.ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_and_system_time_are_added_whatever_the_program_is_called() {
        let stat = "7 (a ) b) S 1 7 7 0 -1 4194560 900 0 0 0 250 50 30 4 20 0 9 0 100 1 2";
        assert_eq!(parse_ticks(stat, OWN_TIME_FIELD), Some(300));
        assert_eq!(parse_ticks(stat, CHILD_TIME_FIELD), Some(34));
        assert_eq!(parse_ticks("7 (a) S 1", OWN_TIME_FIELD), None);
    }

    #[test]
    fn a_process_that_has_ended_has_no_figure() {
        assert!(Meter::start(&[u32::MAX]).cores().is_none());
    }
}
