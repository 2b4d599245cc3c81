//! The progress of a long cargo build: the steps done, and an estimate of the time left.

use crate::exec::printable;
use crate::failure::{Failure, Outcome};
use std::io::{BufReader, IsTerminal, Read, Write};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The share of a first build's time that has passed when a share of its steps is done, in
/// thousandths: the last steps are the largest. Taken from the output of a first `cargo xtask
/// cluster launch`.
const TIME_AT_STEPS: [(u32, u32); 10] = [
    (0, 0),
    (200, 100),
    (450, 200),
    (600, 300),
    (780, 400),
    (810, 500),
    (905, 600),
    (975, 700),
    (992, 800),
    (1000, 1000),
];

/// Cargo has skipped finished steps by then, which say nothing about the pace.
const SKIPPING_ENDS_AFTER: Duration = Duration::from_secs(3);

/// How often the progress is printed where it cannot replace the line before.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

/// Runs a cargo build with its output on the terminal, and reports its progress.
pub(super) fn run_with_progress(command: &mut Command) -> Outcome {
    let line = printable(command);
    let terminal = std::io::stderr().is_terminal();
    command.env("CARGO_TERM_PROGRESS_WHEN", "always").env("CARGO_TERM_PROGRESS_WIDTH", "80");
    command.env("CARGO_TERM_COLOR", if terminal { "always" } else { "never" });
    let mut child = command
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| Failure::of(format!("`{line}`"), error))?;
    if let Some(output) = child.stderr.take() {
        report(output, Progress::new(Instant::now(), terminal));
    }
    let status = child.wait().map_err(|error| Failure::of(format!("`{line}`"), error))?;
    if status.success() { Ok(()) } else { Err(Failure::new(format!("`{line}` ended: {status}"))) }
}

/// Passes cargo's lines on, but replaces its progress, which ends with a carriage return.
fn report(output: impl Read, mut progress: Progress) {
    let mut text = Vec::new();
    for byte in BufReader::new(output).bytes().map_while(Result::ok) {
        match byte {
            b'\r' | b'\n' => {
                let piece = String::from_utf8_lossy(&text).into_owned();
                let reported = match steps(&piece) {
                    Some(steps) => progress.line(steps, Instant::now()),
                    None if byte == b'\n' => Some(format!("{piece}\n")),
                    None => None,
                };
                // The build goes on even if standard error is closed.
                let _ = write!(std::io::stderr(), "{}", reported.unwrap_or_default());
                text.clear();
            }
            _ => text.push(byte),
        }
    }
}

/// Steps done and steps in all, when `line` is cargo's progress: `Building [==> ] 12/516: serde`.
fn steps(line: &str) -> Option<(u32, u32)> {
    let (_, after) = line.split_once("Building")?.1.split_once("] ")?;
    let (done, all) = after.split([':', ' ']).next()?.split_once('/')?;
    Some((done.parse().ok()?, all.parse().ok()?))
}

/// The state of a build's progress.
struct Progress {
    terminal: bool,
    start: Instant,
    reported: Instant,
    /// The share of the time, in thousandths, that steps finished by earlier builds make up.
    skipped: u32,
}

impl Progress {
    fn new(start: Instant, terminal: bool) -> Self {
        Self { terminal, start, reported: start, skipped: 0 }
    }

    /// The line to print; `None` when one was just printed and cannot be replaced.
    fn line(&mut self, (done, all): (u32, u32), now: Instant) -> Option<String> {
        let elapsed = now - self.start;
        let reached = time_reached(done, all);
        if elapsed < SKIPPING_ENDS_AFTER {
            self.skipped = reached;
        }
        let left = match time_left(elapsed, self.skipped, reached) {
            Some(left) => format!(", about {} left", in_words(left)),
            None => String::new(),
        };
        let text = format!("building: step {done} of {all}{left}");
        if self.terminal {
            return Some(format!("\r\x1b[K{text}\r"));
        }
        if now - self.reported < REPORT_INTERVAL {
            return None;
        }
        self.reported = now;
        Some(format!("{text}\n"))
    }
}

/// The share of a build's time that has passed, in thousandths.
fn time_reached(done: u32, all: u32) -> u32 {
    let steps = (done.min(all) * 1000).checked_div(all).unwrap_or(0);
    let after = TIME_AT_STEPS.iter().position(|(at, _)| *at >= steps).unwrap_or(0).max(1);
    let ((from, low), (to, high)) = (TIME_AT_STEPS[after - 1], TIME_AT_STEPS[after]);
    low + (high - low) * (steps - from) / (to - from)
}

/// The time left at the pace so far; `None` while too little is done for an estimate.
fn time_left(elapsed: Duration, skipped: u32, reached: u32) -> Option<Duration> {
    let (done, left) = (reached.saturating_sub(skipped), 1000 - reached);
    (done >= 20).then(|| elapsed * left / done)
}

/// A duration as rough as the estimate: `40 s`, `7 min`.
fn in_words(duration: Duration) -> String {
    match duration.as_secs() {
        seconds @ 0..90 => format!("{} s", seconds.div_ceil(10) * 10),
        seconds => format!("{} min", (seconds + 30) / 60),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    #[test]
    fn cargos_progress_is_recognized_and_its_other_lines_are_not() {
        assert_eq!(steps("    Building [===>    ] 12/516: serde, syn(build)"), Some((12, 516)));
        assert_eq!(steps("\x1b[1m\x1b[36m    Building\x1b[0m [=> ] 1/2"), Some((1, 2)));
        assert_eq!(steps("   Compiling serde v1.0.229"), None);
        assert_eq!(steps("error: [E0425] Building failed"), None);
    }

    #[test]
    fn the_rest_is_estimated_at_the_pace_so_far() {
        assert_eq!((time_reached(0, 500), time_reached(225, 500)), (0, 200));
        assert_eq!((time_reached(500, 500), time_reached(0, 0)), (1000, 0));
        let minute = Duration::from_secs(60);
        assert_eq!(time_left(minute, 0, 200), Some(minute * 4));
        assert_eq!(time_left(minute, 0, 10), None);
        // Steps finished by earlier builds do not count towards the pace.
        assert_eq!(time_left(minute, 500, 750), Some(minute));
    }

    #[test]
    fn without_a_terminal_progress_is_printed_at_intervals() {
        let start = Instant::now();
        let mut progress = Progress::new(start, false);
        assert_eq!(progress.line((1, 500), start + Duration::from_secs(1)), None);
        let reported = progress.line((225, 500), start + Duration::from_secs(100)).unwrap();
        assert_eq!(reported, "building: step 225 of 500, about 7 min left\n");
        assert_eq!(progress.line((226, 500), start + Duration::from_secs(101)), None);
    }

    #[test]
    fn durations_are_as_rough_as_the_estimate() {
        assert_eq!(in_words(Duration::from_secs(32)), "40 s");
        assert_eq!(in_words(Duration::from_secs(400)), "7 min");
    }
}
