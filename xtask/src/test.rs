//! `cargo xtask test`: the tiers of tests, and the steps of a full run.
//!
//! Every tier builds the whole workspace with the same settings and selects its tests with a
//! filter, so that all tiers share their build artifacts.

use crate::check::{CLIENT_ONLY, Check, DENY, DOCS, FUZZ, PACKAGES, Verdict, both, run_all};
use crate::documented::DOCUMENTED;
use crate::exec::{self, cargo, is_installed};
use crate::failure::{Failure, Outcome};
use crate::full::{self, Selection};
use crate::http::{CONSOLE, HTTP};
use crate::lint::LINTS;
use crate::neighbours::{NEIGHBOURS, OLDEST_SQLITE};
use crate::python::{PYTHON, SLOW_PYTHON};
use crate::releases::EARLIER_RELEASES;
use crate::scope::Scope;
use crate::sim::{self, SIMULATION, SLOW_SIMULATION};
use crate::tools::TOOLS;
use crate::{repeat, rustdoc_filter, skips};
use clap::builder::{PossibleValue, PossibleValuesParser};

/// Arguments of `cargo xtask test`.
#[derive(clap::Args)]
pub(crate) struct TestArguments {
    /// Leave out real processes and the examples in the documentation.
    #[arg(long, group = "tier")]
    quick: bool,
    /// Run what CI adds to the default tests: slow and process tests, the simulator, and checks of
    /// the documentation and packages.
    #[arg(long, group = "tier")]
    extended: bool,
    /// Run everything, with the lints and the checks that compile tools or earlier releases. A
    /// skipped test fails the run.
    #[arg(long, group = "tier")]
    full: bool,
    /// Find flaky tests: run the default tests once, then repeat them beside a build. Those under a
    /// second run 20 times in all, and the others twice.
    #[arg(long, group = "tier")]
    repeat: bool,
    /// With --repeat: leave out the build, because the machine is already busy.
    #[arg(long)]
    no_load: bool,
    /// Run only the tests that the changes since the branch BASE can affect.
    #[arg(long, value_name = "BASE", num_args = 0..=1, default_missing_value = "main")]
    #[arg(conflicts_with = "full")]
    changed: Option<String>,
    /// With --full: run only these steps. The summary includes earlier runs on the same sources.
    #[arg(long = "step", value_name = "STEP", value_delimiter = ',', value_parser = step_ids())]
    steps: Vec<String>,
    /// With --full: leave out the steps that have already passed on the same sources.
    #[arg(long)]
    resume: bool,
}

const QUICK_TESTS: Check = Check { id: "quick", name: "quick tests", run: quick_tests };
const TESTS: Check = Check { id: "tests", name: "tests", run: default_tests };
const DOC_TESTS: Check =
    Check { id: "doctests", name: "examples in the documentation", run: doc_tests };
const EXTENDED_TESTS: Check =
    Check { id: "extended", name: "slow tests and process tests", run: extended_tests };
const IGNORED_TESTS: Check = Check { id: "soak", name: "the slowest tests", run: ignored_tests };
const REPEAT: Check =
    Check { id: "repeat", name: "repeated tests", run: |scope| repeated_tests(scope, true) };
const REPEAT_WITHOUT_LOAD: Check = Check { run: |scope| repeated_tests(scope, false), ..REPEAT };

const DEFAULT: &[Check] = &[TESTS, DOC_TESTS];
const EXTENDED: &[Check] = &[EXTENDED_TESTS, DOCUMENTED, HTTP, PYTHON, DOCS, PACKAGES, SIMULATION];

/// The targets with tests. Examples count only with `test = true`; clippy compiles the others.
pub(crate) const TARGETS: [&str; 2] = ["--workspace", "--tests"];

/// The tests that `--extended` runs in place of the default tier. One cluster under faults stays.
const EXTENDED_FILTER: &str = "(test(/(^|::)slow_/) or (package(aspen-tests) and \
    test(/(^|::)process_/) and not test(process_kill_each_node_under_load)))";

/// Tells the process tests that the programs are up to date, so that they need not ask cargo.
pub(crate) const PROGRAMS_BUILT: &str = "XTASK_PROGRAMS_BUILT";

fn full_steps() -> Vec<Check> {
    let last = [SLOW_SIMULATION, IGNORED_TESTS, SLOW_PYTHON, CONSOLE, CLIENT_ONLY, FUZZ, DENY];
    [&[TOOLS], LINTS, DEFAULT, &[EARLIER_RELEASES], EXTENDED, &[NEIGHBOURS, OLDEST_SQLITE], &last]
        .concat()
}

fn step_ids() -> PossibleValuesParser {
    full_steps().into_iter().map(|step| PossibleValue::new(step.id).help(step.name)).into()
}

/// Runs the tests that `arguments` select.
pub(crate) fn run(arguments: &TestArguments) -> Outcome {
    if arguments.no_load && !arguments.repeat {
        return Err(Failure::new("--no-load needs --repeat"));
    }
    if arguments.full {
        let selection = Selection { steps: &arguments.steps, resume: arguments.resume };
        return full::run(&full_steps(), &selection);
    }
    if arguments.resume || !arguments.steps.is_empty() {
        return Err(Failure::new("--step and --resume need --full"));
    }
    let scope = match &arguments.changed {
        Some(base) => Scope::changed_since(base)?,
        None => Scope::Workspace,
    };
    if arguments.repeat {
        return run_all(&[if arguments.no_load { REPEAT_WITHOUT_LOAD } else { REPEAT }], &scope);
    }
    if arguments.extended {
        // The other checks often wait for timers or use one core, which leaves time to simulate.
        sim::start_in_background(&scope);
        return run_all(EXTENDED, &scope);
    }
    run_all(if arguments.quick { &[QUICK_TESTS] } else { DEFAULT }, &scope)
}

fn quick_tests(scope: &Scope) -> Outcome<Verdict> {
    tests(
        scope,
        "not test(/(^|::)(slow|process)_/)",
        &[],
        &["--skip", "slow_", "--skip", "process_"],
    )
}

fn default_tests(scope: &Scope) -> Outcome<Verdict> {
    // A process test that was edited, or whose page was, is worth running at once.
    let edited = scope.edited_process_tests().map(|module| format!(" or test(/^{module}::/)"));
    let filter = format!("not {EXTENDED_FILTER}{}", edited.collect::<String>());
    let verdict = tests(scope, &filter, &[], &["--skip", "::slow_", "--skip", "::process_"]);
    if is_installed("cargo-nextest") || !scope.includes("aspen-tests") {
        return verdict;
    }
    // `cargo test` cannot make exceptions to `--skip`.
    let mut names = vec!["process_kill_each_node_under_load".to_owned()];
    names.extend(scope.edited_process_tests().map(|module| format!("{module}::process_")));
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    both(verdict, tests(scope, &filter, &[], &names))
}

fn extended_tests(scope: &Scope) -> Outcome<Verdict> {
    tests(scope, EXTENDED_FILTER, &[], &["::slow_", "::process_"])
}

fn repeated_tests(scope: &Scope, beside_build: bool) -> Outcome<Verdict> {
    if scope.is_empty() {
        return Ok(Verdict::Unaffected("no package has changed"));
    }
    let filter = scope.restrict(&format!("not {EXTENDED_FILTER}"));
    repeat::run(&filter, beside_build).map(|()| Verdict::Passed)
}

fn ignored_tests(scope: &Scope) -> Outcome<Verdict> {
    // The one that is left out is the body of a process that other tests start.
    let libtest = ["--ignored", "--skip", "crash::child::"];
    tests(scope, "not test(crash::child::)", &["--run-ignored", "only"], &libtest)
}

/// Runs the tests in `scope` that match a nextest `filter`. Without nextest, `libtest` selects
/// them by name.
fn tests(scope: &Scope, filter: &str, nextest: &[&str], libtest: &[&str]) -> Outcome<Verdict> {
    if scope.is_empty() {
        return Ok(Verdict::Unaffected("no package has changed"));
    }
    let mut command;
    if is_installed("cargo-nextest") {
        command = cargo(["nextest", "run", "--profile", profile()]);
        command.args(TARGETS).args(nextest).arg("--filterset").arg(scope.restrict(filter));
        if *scope != Scope::Workspace {
            command.args(["--no-tests", "pass"]);
        }
    } else {
        eprintln!("cargo-nextest is not installed: `cargo test` runs this tier in every package");
        command = cargo(["test", "--no-fail-fast"]);
        command.args(TARGETS).arg("--").args(libtest);
    }
    exec::run(skips::collect_from(&mut command)?.env(PROGRAMS_BUILT, "1")).map(|()| Verdict::Passed)
}

/// The profile for CI also writes a JUnit report.
fn profile() -> &'static str {
    if exec::is_ci() { "ci" } else { "default" }
}

fn doc_tests(scope: &Scope) -> Outcome<Verdict> {
    if scope.is_empty() {
        return Ok(Verdict::Unaffected("no package has changed"));
    }
    let mut command = cargo(["test", "--doc", "--workspace", "--no-fail-fast"]);
    if let Some(packages) = scope.packages() {
        rustdoc_filter::restrict(&mut command, &packages)?;
    }
    exec::run(&mut command).map(|()| Verdict::Passed)
}
