//! `cargo xtask http`: the checks of the HTTP API and the console, which need Node.js.

use crate::check::{Check, Verdict, run_all};
use crate::exec::{self, cargo, require};
use crate::failure::Outcome;
use crate::scope::Scope;
use crate::{skips, workspace};
use std::process::Command;

pub(crate) const HTTP: Check =
    Check { id: "http", name: "JavaScript lints and the HTTP API", run: api };
pub(crate) const CONSOLE: Check =
    Check { id: "console", name: "the console, generated clients and nginx", run: console };

pub(crate) fn run() -> Outcome {
    run_all(&[HTTP], &Scope::Workspace)
}

fn api(scope: &Scope) -> Outcome<Verdict> {
    if !scope.includes("aspen-cli") && !scope.includes("aspen-node") {
        return Ok(Verdict::Unaffected("the programs have not changed"));
    }
    install_packages()?;
    exec::run(in_crate("npm").args(["run", "lint"]))?;
    run_tests(&["api", "pages", "transactions", "commits", "access", "server"], "")
}

fn console(_: &Scope) -> Outcome<Verdict> {
    install_packages()?;
    run_tests(&["console", "openapi", "clients"], "chromium")?;
    // Exact numbers depend on a recent feature of JavaScript.
    run_tests(&["console"], "firefox")
}

fn install_packages() -> Outcome {
    require("npm", "install Node.js 26 or later")?;
    let options = ["--engine-strict", "--ignore-scripts", "--no-audit", "--no-fund"];
    exec::run(in_crate("npm").arg("ci").args(options))
}

fn run_tests(names: &[&str], browser: &str) -> Outcome<Verdict> {
    // The other tests build the programs in the same way, so this usually has nothing to do.
    exec::run(&mut cargo(["build", "--workspace", "--tests"]))?;
    let mut node = in_crate("node");
    node.args(["--test", "--test-concurrency=1", "--test-timeout=900000", "--test-reporter=spec"]);
    let report = workspace::target().join("http-junit.xml");
    node.args(["--test-reporter-destination=stdout", "--test-reporter=junit"]);
    node.arg("--test-reporter-destination").arg(&report);
    node.args(names.iter().map(|name| format!("tests/{name}.test.js")));
    node.env("ASPEN_BIN", workspace::target().join("debug")).env("ASPEN_TEST_BROWSER", browser);
    skips::run_with_report(&mut node, &report).map(|()| Verdict::Passed)
}

fn in_crate(program: &str) -> Command {
    let mut command = Command::new(program);
    command.current_dir(workspace::root().join("crates/aspen-http"));
    command
}
