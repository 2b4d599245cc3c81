//! `cargo xtask test --repeat`: finds flaky tests by repeating them on a busy machine.

use crate::exec::{self, cargo};
use crate::failure::{Failure, Outcome};
use crate::junit::{self, TestCase};
use crate::test::{PROGRAMS_BUILT, TARGETS};
use crate::{skips, workspace};
use std::collections::BTreeMap;
use std::process::Stdio;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

/// The number of runs, the first included, of tests that take under a second and of the others.
const QUICK_RUNS: usize = 20;
const SLOW_RUNS: usize = 2;

/// Runs the tests that match a nextest `filter` once to time them, and then repeats them.
pub(crate) fn run(filter: &str, beside_build: bool) -> Outcome {
    exec::require("cargo-nextest", "`cargo install --locked cargo-nextest` adds it")?;
    let mut cases = run_tests(&[filter.to_owned()], 1)?;
    let groups = groups(&cases);
    let (stop, stopped) = mpsc::sync_channel(0);
    let build = beside_build.then(|| std::thread::spawn(move || build_until(&stopped)));
    let repeated =
        groups.iter().filter(|(filters, _)| !filters.is_empty()).try_for_each(|(filters, runs)| {
            run_tests(filters, runs - 1).map(|repeats| cases.extend(repeats))
        });
    drop(stop);
    let panicked = |_| Err(Failure::new("the build's thread panicked"));
    let built = build.map_or(Ok(()), |build| build.join().unwrap_or_else(panicked));

    let mut problems = failures(&cases);
    let tests: usize = groups.iter().map(|(filters, _)| filters.len()).sum();
    let total = format!("{} of {tests} tests failed in {} runs", problems.len(), cases.len());
    let planned: usize = groups.iter().map(|(filters, runs)| filters.len() * runs).sum();
    problems.extend((cases.len() != planned).then(|| format!("{planned} runs were planned")));
    problems.extend([repeated.err(), built.err()].iter().flatten().map(Failure::to_string));
    if problems.is_empty() {
        eprintln!("{total}");
        return Ok(());
    }
    Err(Failure::new(format!("{total}\n{}", problems.join("\n"))))
}

/// Returns the filters of the quick tests and of the others, each with their number of runs.
fn groups(cases: &[TestCase]) -> [(Vec<String>, usize); 2] {
    // One filter for all of them would exceed the size limit of an argument.
    let filter = |case: &TestCase| format!("binary_id(={}) & test(={})", case.class, case.name);
    let (quick, slow): (Vec<_>, Vec<_>) = cases.iter().partition(|case| case.seconds < 1.0);
    [(quick, QUICK_RUNS), (slow, SLOW_RUNS)]
        .map(|(cases, runs)| (cases.into_iter().map(filter).collect(), runs))
}

/// Runs the tests that match any of the filters `count` times. Failed tests are not an error.
fn run_tests(filters: &[String], count: usize) -> Outcome<Vec<TestCase>> {
    // nextest ignores `CARGO_TARGET_DIR` for its reports.
    let report = workspace::root().join("target/nextest/repeat/junit.xml");
    let _ = std::fs::remove_file(&report);
    let mut command = cargo(["nextest", "run", "--profile", "repeat"]);
    command.args(TARGETS).args(["--stress-count", &count.to_string()]).env(PROGRAMS_BUILT, "1");
    command.args(filters.iter().flat_map(|filter| ["--filterset", filter]));
    let status = skips::collect_from(&mut command)?.status();
    let status = status.map_err(|error| Failure::of("nextest", error))?;
    match junit::read(&report) {
        Ok(cases) if cases.iter().any(|case| case.failed) => Ok(cases),
        cases if status.success() => cases,
        _ => Err(Failure::new(format!("nextest ended: {status}"))),
    }
}

/// Returns a line for each test that failed at least once.
fn failures(cases: &[TestCase]) -> Vec<String> {
    let mut counts = BTreeMap::new();
    for case in cases {
        let (failed, runs) = counts.entry((&case.class, &case.name)).or_insert((0, 0));
        *failed += usize::from(case.failed);
        *runs += 1;
    }
    counts.retain(|_, (failed, _)| *failed > 0);
    let line = |((class, name), (failed, runs))| format!("{failed:>4} of {runs:<3}{class} {name}");
    counts.into_iter().map(line).collect()
}

/// Builds the workspace from scratch, over and over, until the channel is closed.
fn build_until(stopped: &Receiver<()>) -> Outcome {
    let directory = workspace::target().join("repeat-build");
    let failed = |error| Failure::of("the build beside the tests", error);
    loop {
        let _ = std::fs::remove_dir_all(&directory);
        let mut command = cargo(["build", "--quiet", "--workspace", "--target-dir"]);
        let mut build = command.arg(&directory).stdin(Stdio::null()).spawn().map_err(failed)?;
        while build.try_wait().map_err(failed)?.is_none() {
            if stopped.recv_timeout(Duration::from_millis(200)) != Err(RecvTimeoutError::Timeout) {
                // Compilers that are still running exit after their current crate.
                let _ = (build.kill(), build.wait(), std::fs::remove_dir_all(&directory));
                return Ok(());
            }
        }
        if !build.wait().map_err(failed)?.success() {
            return Err(Failure::new("the build beside the tests failed"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPORT: &str = r#"<testcase classname="x" name="a" time="0.9"/>
        <testcase classname="y" name="a" time="1.0"/>
        <testcase classname="x" name="a" time="0.1"><failure/></testcase>"#;

    #[test]
    fn tests_under_a_second_run_more_often() {
        let only = |binary| vec![format!("binary_id(={binary}) & test(=a)")];
        assert_eq!(groups(&junit::parse(REPORT)[..2]), [(only("x"), 20), (only("y"), 2)]);
    }

    #[test]
    fn failures_are_counted_by_binary_and_name() {
        assert_eq!(failures(&junit::parse(REPORT)), ["   1 of 2  x a"]);
    }
}
