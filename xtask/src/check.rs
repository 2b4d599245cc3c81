//! The checks of `cargo xtask test` and `cargo xtask verify`.

use crate::exec::{cargo, is_installed, output_within, run};
use crate::failure::{Failure, Outcome};
use crate::scope::Scope;
use std::process::Command;
use std::time::{Duration, Instant};

/// One named check. A task is a list of them.
#[derive(Clone, Copy)]
pub(crate) struct Check {
    /// The heading of its output, and its line in the summary.
    pub(crate) name: &'static str,
    /// Checks the packages in the scope; fails with what is wrong.
    pub(crate) run: fn(&Scope) -> Outcome<Verdict>,
}

/// The result of a check that did not fail.
pub(crate) enum Verdict {
    /// Everything is in order.
    Passed,
    /// The check could not run; why, and what to install.
    Skipped(&'static str),
}

pub(crate) const FORMAT: Check = Check { name: "format", run: format };
pub(crate) const CLIPPY: Check = Check { name: "clippy, examples and tests included", run: clippy };
pub(crate) const TIDY: Check = Check { name: "tidy", run: tidy };
pub(crate) const DOCS: Check = Check { name: "documentation", run: docs };
pub(crate) const PACKAGES: Check = Check { name: "packages", run: packages };
pub(crate) const CLIENT_ONLY: Check = Check { name: "client-only build", run: client_only };
pub(crate) const DENY: Check = Check { name: "licenses and sources of dependencies", run: deny };

/// Runs `checks` in order, a heading each, and ends with a summary; stops at the first failure.
pub(crate) fn run_all(checks: &[Check], scope: &Scope) -> Outcome {
    let mut done = Vec::new();
    for (index, check) in checks.iter().enumerate() {
        eprintln!("\n== {}/{} {} ==", index + 1, checks.len(), check.name);
        let start = Instant::now();
        match (check.run)(scope) {
            Ok(verdict) => done.push(summary_line(check.name, &verdict, start.elapsed())),
            Err(cause) => return Err(stopped(&done, check.name, &cause)),
        }
    }
    eprintln!("\n== summary ==\n{}", done.join("\n"));
    Ok(())
}

fn summary_line(name: &str, verdict: &Verdict, took: Duration) -> String {
    match verdict {
        Verdict::Passed => format!("passed   {name} ({:.1} s)", took.as_secs_f64()),
        Verdict::Skipped(why) => format!("skipped  {name}: {why}"),
    }
}

fn stopped(done: &[String], name: &str, cause: &Failure) -> Failure {
    eprintln!("\n== summary ==");
    done.iter().for_each(|line| eprintln!("{line}"));
    eprintln!("FAILED   {name}");
    Failure::of(format!("the check \"{name}\" failed"), cause)
}

fn format(_: &Scope) -> Outcome<Verdict> {
    run(&mut cargo(["fmt", "--all", "--check"]))?;
    // Outside the workspace, but part of the repository.
    run(&mut cargo(["fmt", "--check", "--manifest-path", "bench/peer-etcd/Cargo.toml"]))?;
    run(&mut cargo(["fmt", "--check", "--manifest-path", "bench/testbed/Cargo.toml"]))?;
    Ok(Verdict::Passed)
}

fn clippy(scope: &Scope) -> Outcome<Verdict> {
    let mut command = cargo(["clippy"]);
    command.args(scope.arguments()).args(["--all-targets", "--", "-D", "warnings"]);
    run_if_any(scope, &mut command)
}

/// Runs `command`, which is about the packages in `scope`, unless there are none.
pub(crate) fn run_if_any(scope: &Scope, command: &mut Command) -> Outcome<Verdict> {
    if scope.is_empty() {
        return Ok(Verdict::Skipped("no package has changed"));
    }
    run(command).map(|()| Verdict::Passed)
}

fn tidy(_: &Scope) -> Outcome<Verdict> {
    crate::tidy::run().map(|()| Verdict::Passed)
}

fn docs(scope: &Scope) -> Outcome<Verdict> {
    let mut command = cargo(["doc", "--no-deps"]);
    run_if_any(scope, command.args(scope.arguments()).env("RUSTDOCFLAGS", "-Dwarnings"))
}

/// Whether cargo can package every crate: versions, pages and files are there.
fn packages(_: &Scope) -> Outcome<Verdict> {
    let arguments =
        ["package", "--workspace", "--no-verify", "--allow-dirty", "--exclude-lockfile"];
    run(cargo(arguments).arg("--quiet")).map(|()| Verdict::Passed)
}

/// Checks that `aspen-db` builds without its default features, and then without a node's libraries.
fn client_only(scope: &Scope) -> Outcome<Verdict> {
    if !scope.includes("aspen-db") {
        return Ok(Verdict::Skipped("aspen-db has not changed"));
    }
    let client = ["-p", "aspen-db", "--no-default-features", "--features", "blocking"];
    let mut tree = cargo(["tree", "--edges", "normal", "--prefix", "none"]);
    let tree = output_within(tree.args(client), Duration::from_secs(60))?;
    let is_of_node = |line: &&str| line.starts_with("openraft") || line.contains("sqlite");
    if let Some(line) = tree.lines().find(is_of_node) {
        return Err(Failure::new(format!("a client-only build depends on {line}")));
    }
    run(cargo(["clippy"]).args(client).args(["--", "-D", "warnings"])).map(|()| Verdict::Passed)
}

fn deny(_: &Scope) -> Outcome<Verdict> {
    if !is_installed("cargo-deny") {
        let why = "cargo-deny is not installed; `cargo install cargo-deny` adds it";
        eprintln!("skipped: {why}");
        return Ok(Verdict::Skipped(why));
    }
    // Its warnings, above all of duplicate versions, are hundreds of lines; `cargo deny check`
    // alone prints them.
    let arguments = ["deny", "--log-level", "error", "check", "licenses", "bans", "sources"];
    run(&mut cargo(arguments)).map(|()| Verdict::Passed)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    const PASSES: Check = Check { name: "passes", run: |_| Ok(Verdict::Passed) };
    const FAILS: Check = Check { name: "fails", run: |_| Err(Failure::new("broken")) };
    const UNREACHED: Check = Check { name: "unreached", run: |_| panic!("ran after a failure") };

    #[test]
    fn the_first_failure_ends_the_list_and_is_named() {
        let failure =
            run_all(&[PASSES, FAILS, UNREACHED], &Scope::Workspace).unwrap_err().to_string();
        assert_eq!(failure, "the check \"fails\" failed: broken");
    }

    #[test]
    fn a_list_without_failures_passes() {
        run_all(&[PASSES, PASSES], &Scope::Workspace).unwrap();
    }
}
