//! `cargo xtask test`: the checks and tests that must pass before a change is shared.

use crate::api::API;
use crate::check::{
    CLIENT_ONLY, CLIPPY, Check, DENY, DOCS, FORMAT, PACKAGES, TIDY, Verdict, run_all, run_if_any,
};
use crate::exec::{self, cargo, is_installed};
use crate::failure::{Failure, Outcome};
use crate::scope::Scope;
use crate::sim::{self, SLOW_SIMULATION};
use crate::tools::TOOLS;

/// Arguments of `cargo xtask test`.
#[derive(clap::Args)]
pub(crate) struct TestArguments {
    /// Leave out slow tests, real processes and the examples in the documentation.
    #[arg(long, group = "tier")]
    quick: bool,
    /// Run what CI runs after the default checks: process tests, the simulator and documentation.
    #[arg(long, group = "tier")]
    extended: bool,
    /// Run everything, with the API check and the tests that need external programs. Never skips.
    #[arg(long, group = "tier")]
    full: bool,
    /// Look only at the packages changed since the branch BASE, and at those that depend on them.
    #[arg(long, value_name = "BASE", num_args = 0..=1, default_missing_value = "main")]
    changed: Option<String>,
}

const QUICK_TESTS: Check = Check { name: "quick tests", run: |scope| tests(scope, "quick", &[]) };
const TESTS: Check = Check { name: "tests", run: crate_tests };
const PROCESS_TESTS: Check = Check { name: "process tests and simulation", run: process_tests };
const IGNORED_TESTS: Check = Check { name: "soak and benchmark tests", run: ignored_tests };
const DOC_TESTS: Check = Check { name: "examples in the documentation", run: doc_tests };

const QUICK: &[Check] = &[FORMAT, CLIPPY, TIDY, QUICK_TESTS];
const DEFAULT: &[Check] = &[FORMAT, CLIPPY, TIDY, TESTS, DOC_TESTS];
const EXTENDED: &[Check] = &[PROCESS_TESTS, DOCS, PACKAGES, DENY];

/// The targets with tests. Examples count only with `test = true`; clippy compiles the others.
const WITH_TESTS: [&str; 3] = ["--lib", "--bins", "--tests"];

/// The tests of real clusters under faults, except for one that the default checks run.
const PROCESS_FILTER: &str = "package(aspen-tests) and test(/(^|::)process_/) and not test(process_kill_each_node_under_load)";

/// Runs the checks that `arguments` select.
pub(crate) fn run(arguments: &TestArguments) -> Outcome {
    let scope = match &arguments.changed {
        Some(base) => Scope::changed_since(base)?,
        None => Scope::Workspace,
    };
    // Incremental builds pay off only while editing.
    if !arguments.quick && arguments.changed.is_none() {
        exec::set_for_cargo("CARGO_INCREMENTAL", "0");
    }
    if arguments.full {
        // Tests fail instead of skipping when they see it.
        exec::set_for_cargo("ASPEN_TEST_FULL", "1");
        return run_all(
            &[&[TOOLS], DEFAULT, EXTENDED, &[SLOW_SIMULATION, IGNORED_TESTS, CLIENT_ONLY, API]]
                .concat(),
            &scope,
        );
    }
    let others = if arguments.extended { EXTENDED } else { DEFAULT };
    run_all(if arguments.quick { QUICK } else { others }, &scope)
}

/// The profile for CI reports every failure; the default one stops at the first.
fn profile() -> &'static str {
    if std::env::var("CI").is_ok_and(|value| value == "true") { "ci" } else { "default" }
}

fn crate_tests(scope: &Scope) -> Outcome<Verdict> {
    tests(scope, profile(), &["--filterset", &format!("not ({PROCESS_FILTER})")])
}

fn process_tests(scope: &Scope) -> Outcome<Verdict> {
    if !scope.includes("aspen-tests") {
        return Ok(Verdict::Skipped("nothing that they test has changed"));
    }
    // These tests run one at a time and mostly wait for timers, which leaves time to simulate.
    let simulation = std::thread::spawn(sim::check_in_background);
    let verdict = tests(scope, profile(), &["--filterset", PROCESS_FILTER]);
    eprintln!("waiting for the simulation");
    simulation.join().map_err(|_| Failure::new("the simulation's thread panicked"))??;
    verdict
}

fn ignored_tests(scope: &Scope) -> Outcome<Verdict> {
    // The one that is left out is the body of a process that other tests start.
    let filter = "not test(crash::child::)";
    tests(scope, profile(), &["--run-ignored", "only", "--no-tests", "pass", "--filterset", filter])
}

fn tests(scope: &Scope, profile: &str, selection: &[&str]) -> Outcome<Verdict> {
    let mut command = if is_installed("cargo-nextest") {
        cargo([&["nextest", "run", "--profile", profile], selection].concat())
    } else {
        eprintln!(
            "cargo-nextest is not installed: `cargo test` runs every test instead, in one process"
        );
        cargo(["test"])
    };
    run_if_any(scope, command.args(scope.arguments()).args(WITH_TESTS))
}

fn doc_tests(scope: &Scope) -> Outcome<Verdict> {
    // Cargo fails to test documentation when a program is the only package.
    let libraries = scope.without("xtask");
    run_if_any(&libraries, cargo(["test", "--doc"]).args(libraries.arguments()))
}
