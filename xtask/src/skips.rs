//! The tests that could not run, and whether that fails their check.
//!
//! Each skip is a line in a file: the missing need, a tab, and the test's name and reason. Rust
//! tests append their own (`tests/src/skip.rs`). Those of other runners come from JUnit reports.

use crate::failure::{Failure, Outcome};
use crate::{exec, junit, workspace};
use std::collections::BTreeSet;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The needs that `.ci/install` cannot provide: platform features and earlier releases.
const OPTIONAL_IN_CI: [&str; 6] =
    ["disk-space", "glibc", "ipv6", "namespaces", "releases", "traffic-control"];

/// The skips that a run accepts.
#[derive(Clone, Copy)]
pub(crate) enum SkipPolicy {
    /// All of them.
    Local,
    /// Those in [`OPTIONAL_IN_CI`].
    Ci,
    /// None.
    Full,
}

impl SkipPolicy {
    pub(crate) fn from_environment() -> Self {
        if exec::is_ci() { Self::Ci } else { Self::Local }
    }

    /// Fails with the skips that this policy does not accept.
    pub(crate) fn judge(self, skips: &BTreeSet<SkippedTest>) -> Outcome {
        let is_refused = |skip: &&SkippedTest| match self {
            Self::Local => false,
            Self::Ci => !OPTIONAL_IN_CI.contains(&skip.need.as_str()),
            Self::Full => true,
        };
        let refused = Vec::from_iter(skips.iter().filter(is_refused).map(|skip| &*skip.text));
        if refused.is_empty() {
            return Ok(());
        }
        Err(Failure::of("this run may not skip these tests", refused.join("; ")))
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SkippedTest {
    need: String,
    /// The test's name and the reason.
    pub(crate) text: String,
}

/// The file for the check that this thread runs.
fn file() -> PathBuf {
    let (process, thread) = (std::process::id(), std::thread::current().id());
    workspace::target().join(format!("skips-{process}-{thread:?}"))
}

/// Makes the Rust tests that `command` runs report their skips to the current check.
pub(crate) fn collect_from(command: &mut Command) -> Outcome<&mut Command> {
    append("")?;
    Ok(command.env("XTASK_SKIPS", file()))
}

/// Runs tests that write a JUnit `report`, and adds their skips to the current check.
pub(crate) fn run_with_report(command: &mut Command, report: &Path) -> Outcome {
    let _ = std::fs::remove_file(report);
    let result = exec::run(command);
    let line = |case: junit::TestCase| {
        Some(format!("other\t{}::{}: {}\n", case.class, case.name, case.skipped?))
    };
    let lines = junit::read(report).map(|cases| cases.into_iter().filter_map(line));
    result.and(lines.and_then(|lines| append(&String::from_iter(lines))))
}

pub(crate) fn append(lines: &str) -> Outcome {
    std::fs::create_dir_all(workspace::target())
        .and_then(|()| std::fs::File::options().create(true).append(true).open(file()))
        .and_then(|mut file| file.write_all(lines.as_bytes()))
        .map_err(|error| Failure::of(file().display(), error))
}

/// Returns the skips that were reported since the last call.
pub(crate) fn take() -> Outcome<BTreeSet<SkippedTest>> {
    let skip = |line: &str| {
        let (need, text) = line.split_once('\t').unwrap_or(("other", line));
        SkippedTest { need: need.to_owned(), text: text.to_owned() }
    };
    let path = file();
    let text = std::fs::read_to_string(&path);
    match text.and_then(|text| std::fs::remove_file(&path).map(|()| text)) {
        Ok(text) => Ok(text.lines().map(skip).collect()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeSet::new()),
        Err(error) => Err(Failure::of(path.display(), error)),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    #[test]
    fn ci_accepts_only_the_listed_needs_and_a_full_run_accepts_none() {
        let accepted = |line| {
            append(line).unwrap();
            let skips = take().unwrap();
            [SkipPolicy::Local, SkipPolicy::Ci, SkipPolicy::Full]
                .map(|policy| policy.judge(&skips).is_ok())
        };
        assert_eq!(accepted("program\ta: no tmux\n"), [true, false, false]);
        assert_eq!(accepted("malformed\n"), [true, false, false]);
        assert_eq!(accepted("ipv6\ta: no IPv6\n"), [true, true, false]);
        assert_eq!(accepted(""), [true, true, true]);
    }

    #[test]
    fn a_report_gives_its_skips_and_is_not_reused() {
        let report = std::env::temp_dir().join(format!("xtask-junit-{}", std::process::id()));
        let xml = r#"<testcase classname="m" name="a"><skipped message="why"/></testcase>"#;
        let mut runner = Command::new("sh");
        runner.args(["-c", r#"echo "$0" > "$1"; exit 1"#, xml]).arg(&report);
        run_with_report(&mut runner, &report).unwrap_err();
        assert_eq!(take().unwrap().first().unwrap().text, "m::a: why");
        run_with_report(&mut Command::new("true"), &report).unwrap_err();
    }
}
