//! The instructions that processes execute, as `perf stat` counts them.

use std::process::{Child, Command, Stdio};
use std::time::Instant;

/// Counts from its start until its input is closed.
pub(super) struct Counter {
    perf: Child,
    start: Instant,
}

impl Counter {
    /// `None` without `perf`.
    pub(super) fn start(pids: &[u32]) -> Option<Self> {
        let pids: Vec<String> = pids.iter().map(u32::to_string).collect();
        let mut perf = Command::new("perf");
        perf.args(["stat", "-x,", "-e", "instructions", "-p", &pids.join(","), "--", "cat"]);
        let perf = perf.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().ok()?;
        Some(Self { perf, start: Instant::now() })
    }

    /// `None` where the processor's counters cannot be read, as in many virtual machines.
    pub(super) fn per_s(self) -> Option<f64> {
        let seconds = self.start.elapsed().as_secs_f64();
        let output = self.perf.wait_with_output().ok()?;
        Some(parse(&String::from_utf8_lossy(&output.stderr))? / seconds)
    }
}

/// A processor with several kinds of cores has a line for each.
fn parse(output: &str) -> Option<f64> {
    let lines = output.lines().filter(|line| line.contains("instructions"));
    lines.filter_map(|line| line.split(',').next()?.parse().ok()).reduce(|sum: f64, it| sum + it)
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_what_was_counted_is_a_figure() {
        assert_eq!(super::parse("1200,,instructions:u,801,100.00,,\n"), Some(1_200.0));
        assert_eq!(super::parse("<not supported>,,instructions,0,100.00,,\n"), None);
    }
}
