//! `cargo xtask python`: the lints, type checks and tests of the Python package, on a debug build.

use std::env::consts::{DLL_PREFIX, DLL_SUFFIX};
use std::path::PathBuf;
use std::process::Command;

use crate::check::{Check, Verdict, summarize};
use crate::exec::{self, cargo};
use crate::failure::{Failure, Outcome};
use crate::scope::Scope;
use crate::skips::{self, SkipPolicy};
use crate::workspace;

/// Arguments of `cargo xtask python`.
#[derive(clap::Args)]
pub(crate) struct PythonArguments {
    /// Only regenerate the blocking API from the asynchronous one.
    #[arg(long, conflicts_with = "pytest")]
    generate: bool,
    /// Arguments for pytest, such as `-k watch`.
    #[arg(allow_hyphen_values = true)]
    pytest: Vec<String>,
}

const GENERATOR: &str = "generate_blocking.py";

pub(crate) const PYTHON: Check = Check { id: "python", name: "Python package", run: check };

pub(crate) const SLOW_PYTHON: Check = Check {
    id: "slow-python",
    name: "Python tests under faults",
    run: |_| lint_and_test(&["-m".into(), "full".into()]),
};

fn check(scope: &Scope) -> Outcome<Verdict> {
    if !scope.includes("aspen-python") {
        return Ok(Verdict::Unaffected("the changes do not affect it"));
    }
    lint_and_test(&[])
}

pub(crate) fn run(arguments: &PythonArguments) -> Outcome {
    if arguments.generate {
        prepare_environment()?;
        return exec::run(python().arg(GENERATOR));
    }
    let policy = SkipPolicy::from_environment();
    let (result, summary) = summarize(PYTHON.name, policy, || lint_and_test(&arguments.pytest));
    eprintln!("{summary}");
    result
}

fn lint_and_test(pytest_arguments: &[String]) -> Outcome<Verdict> {
    prepare_environment()?;
    if pytest_arguments.iter().any(|word| word == "full") {
        install("requirements-full.txt")?;
    }
    exec::run(python().args([GENERATOR, "--check"]))?;
    exec::run(&mut tool(&["ruff", "format", "--check"]))?;
    exec::run(&mut tool(&["ruff", "check"]))?;
    exec::run(&mut tool(&["mypy"]))?;
    build()?;
    exec::run(&mut tool(&["mypy.stubtest", "aspen_db._native"]))?;
    let report = workspace::target().join("python-junit.xml");
    let mut pytest = tool(&["pytest", &format!("--junit-xml={}", report.display())]);
    skips::run_with_report(pytest.args(pytest_arguments), &report).map(|()| Verdict::Passed)
}

fn package() -> PathBuf {
    workspace::root().join("crates/aspen-python")
}

/// Returns the interpreter of the virtual environment, which runs in the package's directory.
fn python() -> Command {
    let mut command = Command::new(workspace::target().join("python/bin/python"));
    command.current_dir(package());
    command.env("PYTHONPATH", package().join("python"));
    command.env("ASPEN_CLI", workspace::target().join("debug/aspen"));
    command.env("PIP_DISABLE_PIP_VERSION_CHECK", "1");
    command
}

fn tool(words: &[&str]) -> Command {
    let mut command = python();
    command.arg("-m").args(words);
    command
}

fn install(requirements: &str) -> Outcome {
    exec::run(&mut tool(&["pip", "install", "--quiet", "-r", requirements]))
}

/// Creates the virtual environment if needed, and installs the tools in it.
fn prepare_environment() -> Outcome {
    let directory = workspace::target().join("python");
    if !directory.join("bin/pip").exists() {
        exec::require(
            "python3",
            "install Python 3.11 or later, with its `venv` and `test` modules",
        )?;
        exec::run(Command::new("python3").args(["-m", "venv"]).arg(&directory))?;
    }
    install("requirements-dev.txt")
}

/// Builds the native module and the `aspen` command, and links the module into the package.
fn build() -> Outcome {
    // A test turns on the features of dev-dependencies, with which everything else is built.
    exec::run(&mut cargo(["build", "--workspace", "--lib", "--bin", "aspen", "--test", "facade"]))?;
    let library = workspace::target().join(format!("debug/{DLL_PREFIX}aspen_python{DLL_SUFFIX}"));
    let module = package().join("python/aspen_db/_native.abi3.so");
    let _ = std::fs::remove_file(&module);
    std::os::unix::fs::symlink(library, &module)
        .map_err(|error| Failure::of(module.display(), error))
}
