//! The checks of `cargo xtask test` and `cargo xtask lint`.

use crate::exec::{cargo, output_within, run};
use crate::failure::{Failure, Outcome};
use crate::scope::Scope;
use crate::skips::{self, SkipPolicy};
use std::time::{Duration, Instant};

/// One named check. A task is a list of them.
#[derive(Clone, Copy)]
pub(crate) struct Check {
    /// Its name for `--step`.
    pub(crate) id: &'static str,
    /// The heading of its output, and its line in the summary.
    pub(crate) name: &'static str,
    /// Checks the packages in the scope; fails with what is wrong.
    pub(crate) run: fn(&Scope) -> Outcome<Verdict>,
}

/// The result of a check that did not fail.
pub(crate) enum Verdict {
    /// Everything is in order.
    Passed,
    /// `--changed` has left the check out, for this reason. A check that cannot run fails instead.
    Unaffected(&'static str),
}

pub(crate) const FORMAT: Check = Check { id: "format", name: "format", run: format };
pub(crate) const CLIPPY: Check =
    Check { id: "clippy", name: "clippy, examples and tests included", run: clippy };
pub(crate) const TIDY: Check = Check { id: "tidy", name: "tidy", run: tidy };
pub(crate) const DOCS: Check = Check { id: "docs", name: "documentation", run: docs };
pub(crate) const PACKAGES: Check = Check { id: "packages", name: "packages", run: packages };
pub(crate) const CLIENT_ONLY: Check =
    Check { id: "client-only", name: "client-only build", run: client_only };
pub(crate) const FUZZ: Check = Check { id: "fuzz", name: "fuzz targets compile", run: fuzz };
pub(crate) const DENY: Check =
    Check { id: "deny", name: "licenses and sources of dependencies", run: deny };

/// Runs all `checks` in order, a heading each, and ends with a summary; reports every failure.
pub(crate) fn run_all(checks: &[Check], scope: &Scope) -> Outcome {
    let (mut lines, mut failures) = (Vec::new(), Vec::new());
    for (index, check) in checks.iter().enumerate() {
        let policy = SkipPolicy::from_environment();
        let (result, summary) = run_one(check, index, checks.len(), scope, policy);
        lines.push(summary);
        if let Err(cause) = result {
            failures.push(format!("the check \"{}\" failed: {cause}", check.name));
        }
    }
    eprintln!("\n== summary ==\n{}", lines.join("\n"));
    if failures.is_empty() { Ok(()) } else { Err(Failure::new(failures.join("\n"))) }
}

/// Runs the check at `index` of `count` under its heading, and returns its result and summary.
pub(crate) fn run_one(
    check: &Check,
    index: usize,
    count: usize,
    scope: &Scope,
    policy: SkipPolicy,
) -> (Outcome, String) {
    eprintln!("\n== {}/{count} {} ==", index + 1, check.name);
    summarize(check.name, policy, || (check.run)(scope))
}

/// Runs a check, and returns its result and a summary that lists the tests that it skipped.
pub(crate) fn summarize(
    name: &str,
    policy: SkipPolicy,
    check: impl FnOnce() -> Outcome<Verdict>,
) -> (Outcome, String) {
    let start = Instant::now();
    // An interrupted run with the same process id may have left skips behind.
    let verdict = skips::take().and_then(|_| check());
    let mut list = String::new();
    let accepted = skips::take().and_then(|skips| {
        list.extend(skips.iter().map(|skip| format!("\n  skipped  {}", skip.text)));
        policy.judge(&skips)
    });
    let verdict = both(verdict, accepted);
    let line = match &verdict {
        Ok(Verdict::Passed) => format!("passed   {name} ({:.1} s)", start.elapsed().as_secs_f64()),
        Ok(Verdict::Unaffected(why)) => format!("skipped  {name}: {why}"),
        Err(_) => format!("FAILED   {name}"),
    };
    (verdict.map(drop), line + &list)
}

/// Returns the first verdict, or the failures of both parts of a check.
pub(crate) fn both<T>(first: Outcome<Verdict>, second: Outcome<T>) -> Outcome<Verdict> {
    match (first, second) {
        (Err(first), Err(second)) => Err(Failure::new(format!("{first}; {second}"))),
        (first, second) => second.and(first),
    }
}

fn format(_: &Scope) -> Outcome<Verdict> {
    run(&mut cargo(["fmt", "--all", "--check"]))?;
    // Outside the workspace, but part of the repository.
    run(&mut cargo(["fmt", "--check", "--manifest-path", "bench/peer-etcd/Cargo.toml"]))?;
    run(&mut cargo(["fmt", "--check", "--manifest-path", "bench/peer-hiqlite/Cargo.toml"]))?;
    run(&mut cargo(["fmt", "--check", "--manifest-path", "bench/testbed/Cargo.toml"]))?;
    Ok(Verdict::Passed)
}

fn clippy(_: &Scope) -> Outcome<Verdict> {
    let arguments = ["clippy", "--workspace", "--all-targets", "--", "-D", "warnings"];
    run(&mut cargo(arguments)).map(|()| Verdict::Passed)
}

fn tidy(_: &Scope) -> Outcome<Verdict> {
    crate::tidy::run().map(|()| Verdict::Passed)
}

fn docs(_: &Scope) -> Outcome<Verdict> {
    let mut command = cargo(["doc", "--no-deps", "--workspace", "--lib", "--bin", "xtask"]);
    // An example turns on the features of dev-dependencies, with which clippy has checked
    // everything already.
    command.args(["--example", "worker_pool"]);
    run(command.env("RUSTDOCFLAGS", "-Dwarnings")).map(|()| Verdict::Passed)
}

/// Whether cargo can package every crate: versions, pages and files are there.
fn packages(_: &Scope) -> Outcome<Verdict> {
    let arguments =
        ["package", "--workspace", "--no-verify", "--allow-dirty", "--exclude-lockfile"];
    run(cargo(arguments).arg("--quiet")).map(|()| Verdict::Passed)
}

/// Checks that `aspen-db` builds without its default features, and then without a node's libraries.
fn client_only(_: &Scope) -> Outcome<Verdict> {
    let client = ["-p", "aspen-db", "--no-default-features", "--features", "blocking"];
    let mut tree = cargo(["tree", "--edges", "normal", "--prefix", "none"]);
    let tree = output_within(tree.args(client), Duration::from_secs(60))?;
    let is_of_node = |line: &&str| line.starts_with("openraft") || line.contains("sqlite");
    if let Some(line) = tree.lines().find(is_of_node) {
        return Err(Failure::new(format!("a client-only build depends on {line}")));
    }
    run(cargo(["clippy"]).args(client).args(["--", "-D", "warnings"])).map(|()| Verdict::Passed)
}

/// Only running the targets needs a nightly compiler.
fn fuzz(_: &Scope) -> Outcome<Verdict> {
    let mut command = cargo(["check", "--locked", "--bins", "--manifest-path", "fuzz/Cargo.toml"]);
    run(command.arg("--target-dir").arg(crate::workspace::target())).map(|()| Verdict::Passed)
}

fn deny(_: &Scope) -> Outcome<Verdict> {
    crate::tools::install("cargo-deny")?;
    // Its warnings, above all of duplicate versions, are hundreds of lines; `cargo deny check`
    // alone prints them.
    let arguments = ["deny", "--log-level", "error", "check", "licenses", "bans", "sources"];
    run(&mut cargo(arguments)).map(|()| Verdict::Passed)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    const PASSES: Check = Check { id: "a", name: "passes", run: |_| Ok(Verdict::Passed) };
    const FAILS: Check = Check { id: "b", name: "fails", run: |_| Err(Failure::new("broken")) };

    #[test]
    fn every_failure_is_named() {
        let checks = [FAILS, PASSES, Check { name: "later", ..FAILS }, PASSES];
        let failure = run_all(&checks, &Scope::Workspace).unwrap_err().to_string();
        let expected = ["the check \"fails\" failed: broken", "the check \"later\" failed: broken"];
        assert_eq!(Vec::from_iter(failure.lines()), expected);
    }

    #[test]
    fn a_skip_is_listed_whether_or_not_it_is_accepted() {
        let check = || skips::append("program\ttop: no tmux\n").map(|()| Verdict::Passed);
        for (policy, word) in [(SkipPolicy::Local, "passed"), (SkipPolicy::Ci, "FAILED")] {
            let (result, summary) = summarize("tests", policy, check);
            assert_eq!(result.is_ok(), word == "passed");
            assert!(summary.starts_with(word) && summary.ends_with("\n  skipped  top: no tmux"));
        }
    }

    #[test]
    fn a_list_without_failures_passes() {
        run_all(&[PASSES, PASSES], &Scope::Workspace).unwrap();
    }
}
