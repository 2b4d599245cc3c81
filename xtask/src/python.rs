//! `cargo xtask python`: the lints, type checks and tests of the Python package, on a debug build.

use std::env::consts::{DLL_PREFIX, DLL_SUFFIX};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::check::{Check, Verdict, summarize};
use crate::exec::{self, cargo};
use crate::failure::{Failure, Outcome};
use crate::scope::Scope;
use crate::skips::{self, SkipPolicy};
use crate::workspace;

/// Arguments of `cargo xtask python`.
#[derive(clap::Args, Default)]
pub(crate) struct PythonArguments {
    /// Arguments for pytest, such as `-k watch`.
    #[arg(allow_hyphen_values = true)]
    pytest: Vec<String>,
}

pub(crate) const PYTHON: Check = Check { id: "python", name: "Python package", run: check };

pub(crate) const SLOW_PYTHON: Check = Check {
    id: "slow-python",
    name: "Python tests under faults",
    run: |_| lint_and_test(&PythonArguments { pytest: vec!["-m".into(), "full".into()] }),
};

fn check(scope: &Scope) -> Outcome<Verdict> {
    if !scope.includes("aspen-python") {
        return Ok(Verdict::Unaffected("the changes do not affect it"));
    }
    lint_and_test(&PythonArguments::default())
}

pub(crate) fn run(arguments: &PythonArguments) -> Outcome {
    let policy = SkipPolicy::from_environment();
    let (result, summary) = summarize(PYTHON.name, policy, || lint_and_test(arguments));
    eprintln!("{summary}");
    result
}

fn lint_and_test(arguments: &PythonArguments) -> Outcome<Verdict> {
    let package = workspace::root().join("crates/aspen-python");
    let python = environment()?;
    let tool = |words: &[&str]| {
        let mut command = Command::new(&python);
        command.arg("-m").args(words).current_dir(&package);
        command.env("PYTHONPATH", package.join("python"));
        command.env("ASPEN_CLI", workspace::target().join("debug/aspen"));
        command.env("PIP_DISABLE_PIP_VERSION_CHECK", "1");
        command
    };
    exec::run(&mut tool(&["pip", "install", "--quiet", "-r", "requirements-dev.txt"]))?;
    if arguments.pytest.iter().any(|word| word == "full") {
        exec::run(&mut tool(&["pip", "install", "--quiet", "-r", "requirements-full.txt"]))?;
    }
    exec::run(&mut tool(&["ruff", "format", "--check"]))?;
    exec::run(&mut tool(&["ruff", "check"]))?;
    exec::run(&mut tool(&["mypy"]))?;
    build(&package)?;
    exec::run(&mut tool(&["mypy.stubtest", "aspen_db._native"]))?;
    let report = workspace::target().join("python-junit.xml");
    let mut pytest = tool(&["pytest", &format!("--junit-xml={}", report.display())]);
    skips::run_with_report(pytest.args(&arguments.pytest), &report).map(|()| Verdict::Passed)
}

/// Creates a virtual environment if needed, and returns its interpreter.
fn environment() -> Outcome<PathBuf> {
    let directory = workspace::target().join("python");
    if !directory.join("bin/pip").exists() {
        exec::require(
            "python3",
            "install Python 3.11 or later, with its `venv` and `test` modules",
        )?;
        exec::run(Command::new("python3").args(["-m", "venv"]).arg(&directory))?;
    }
    Ok(directory.join("bin/python"))
}

/// Builds the native module and the `aspen` command, and links the module into the package.
fn build(package: &Path) -> Outcome {
    // A test turns on the features of dev-dependencies, with which everything else is built.
    exec::run(&mut cargo(["build", "--workspace", "--lib", "--bin", "aspen", "--test", "facade"]))?;
    let library = workspace::target().join(format!("debug/{DLL_PREFIX}aspen_python{DLL_SUFFIX}"));
    let module = package.join("python/aspen_db/_native.abi3.so");
    let _ = std::fs::remove_file(&module);
    std::os::unix::fs::symlink(library, &module)
        .map_err(|error| Failure::of(module.display(), error))
}
