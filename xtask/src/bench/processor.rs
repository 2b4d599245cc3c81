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

/// The processor time of all processes together, in ticks of the clock.
fn ticks(pids: &[u32]) -> Option<u64> {
    let read = |pid: &u32| std::fs::read_to_string(format!("/proc/{pid}/stat")).ok();
    pids.iter().map(|pid| parse_ticks(&read(pid)?)).sum()
}

/// User and system time: fields 14 and 15 of proc_pid_stat(5). The second field is the program's
/// name, which may hold anything.
fn parse_ticks(stat: &str) -> Option<u64> {
    let (_, fields) = stat.rsplit_once(')')?;
    let mut times = fields.split_whitespace().skip(11).map(str::parse::<u64>);
    Some(times.next()?.ok()? + times.next()?.ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_and_system_time_are_added_whatever_the_program_is_called() {
        let stat = "7 (a ) b) S 1 7 7 0 -1 4194560 900 0 0 0 250 50 0 0 20 0 9 0 100 1 2";
        assert_eq!(parse_ticks(stat), Some(300));
        assert_eq!(parse_ticks("7 (a) S 1"), None);
    }

    #[test]
    fn a_process_that_has_ended_has_no_figure() {
        assert!(Meter::start(&[u32::MAX]).cores().is_none());
    }
}
