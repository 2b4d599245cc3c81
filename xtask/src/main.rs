//! The task runner of the workspace: builds, checks, clusters and measurements.
//!
//! It is started as `cargo xtask <command>`. It uses plain threads and child processes, and knows
//! Aspen only from outside: by its source text, its command line and its files.
#![allow(
    clippy::disallowed_methods,
    reason = "the task runner is no part of the simulated system: it may read clocks and sleep"
)]

mod bench;
mod check;
mod cluster;
mod coverage;
mod deb;
mod dist;
mod documented;
mod exec;
mod failure;
mod fix;
mod full;
mod http;
mod install;
mod junit;
mod lint;
mod neighbours;
mod python;
mod releases;
mod repeat;
mod rustdoc_filter;
mod scope;
mod sim;
mod skips;
mod test;
mod tidy;
mod tools;
mod verify;
mod workspace;

use clap::{Parser, Subcommand};
use std::process::ExitCode;

/// Development tasks for the Aspen workspace.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct TaskArguments {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Run the tests, and report every failure.
    Test(test::TestArguments),
    /// Report the line coverage of a crate's own tests.
    Coverage(coverage::CoverageArguments),
    /// Build earlier releases from git history, for the upgrade tests.
    ///
    /// The archives go to $ASPEN_TEST_RELEASES, or to target/releases if it is not set.
    Releases(releases::ReleasesArguments),
    /// Check the formatting, and run clippy and tidy. Does not modify files.
    Lint,
    /// Lint, type-check and test the Python package. Part of `test --extended`.
    Python(python::PythonArguments),
    /// Check that the last release's documented programs compile. Part of `test --extended`.
    Documented,
    /// Lint and type-check the console, and test the HTTP API. Part of `test --extended`.
    Http,
    /// Run the lints and build the documentation. Does not modify files.
    Verify,
    /// Format the code and apply clippy's automatic fixes.
    Fix,
    /// Run the project's own lints: crate dependencies, dead files, sizes, limits and paths in
    /// docs.
    Tidy,
    /// Launch a local cluster, inspect it, and kill or restart its nodes.
    #[command(subcommand)]
    Cluster(cluster::Action),
    /// Run simulated clusters with fault injection. The same seed reproduces the same run.
    Sim(sim::SimArguments),
    /// Benchmark Aspen, and etcd or hiqlite for comparison, on this machine.
    Bench(Box<bench::BenchArguments>),
    /// Build the Debian package.
    Deb(deb::DebArguments),
    /// Build the files of a release: archives, the Debian package, the wheel and checksums.
    Dist(dist::DistArguments),
    /// Build and install the programs.
    Install(install::InstallArguments),
}

fn main() -> ExitCode {
    if let Some(status) = rustdoc_filter::intercept() {
        return status;
    }
    let result = match TaskArguments::parse().task {
        Task::Test(arguments) => test::run(&arguments),
        Task::Coverage(arguments) => coverage::run(&arguments),
        Task::Releases(arguments) => releases::run(&arguments),
        Task::Lint => lint::run(),
        Task::Python(arguments) => python::run(&arguments),
        Task::Documented => documented::run(),
        Task::Http => http::run(),
        Task::Verify => verify::run(),
        Task::Fix => fix::run(),
        Task::Tidy => tidy::run(),
        Task::Cluster(action) => cluster::run(action),
        Task::Sim(arguments) => sim::run(&arguments),
        Task::Deb(arguments) => deb::run(&arguments),
        Task::Dist(arguments) => dist::run(&arguments),
        Task::Install(arguments) => install::run(&arguments),
        Task::Bench(arguments) => bench::run(&arguments),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("error: {failure}");
            ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_consistent() {
        TaskArguments::command().debug_assert();
    }
}
