//! `cargo xtask sim`: builds the simulator and runs it; CI runs its fixed seeds.

use crate::check::{Check, Verdict};
use crate::exec::{cargo, run as run_command};
use crate::failure::Outcome;
use crate::scope::Scope;
use crate::workspace;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

/// Arguments of `cargo xtask sim`.
#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct SimArguments {
    /// Build with full optimization, which pays off for thousands of seeds. Must come first.
    #[arg(long)]
    optimized: bool,
    /// Passed on to the simulator; `--help` lists what it takes.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    passed_on: Vec<OsString>,
}

/// The seeds that every test run includes. `cargo xtask sim` tries new ones.
const FIXED_SEEDS: [u64; 6] = [42, 123, 456, 789, 1_024, 2_048];

/// The packages of every simulating build. With fewer packages their dependencies would need fewer
/// features, and would be built again.
const PACKAGES: [&str; 6] = ["-p", "aspen-tests", "-p", "aspen-raft", "-p", "aspen-layers"];

/// The cargo profile of the simulator's slow tests, and of the simulator by default.
const PROFILE: &str = "sim";

/// The unoptimized profile of [`SIMULATION`].
const QUICK_PROFILE: &str = "sim-quick";

const TESTS: [&str; 4] = ["--test", "sim", "--test", "planted"];

/// The fixed seeds, and the simulator's tests that are not slow. No new seeds are tried here, so
/// that only a change can make it fail.
pub(crate) const SIMULATION: Check = Check { name: "simulation", run: simulation };

/// The simulator's slow tests: planted bugs, replayed hazards, costs and determinism.
pub(crate) const SLOW_SIMULATION: Check = Check { name: "slow simulations", run: slow_simulation };

/// Runs the simulator with these arguments.
pub(crate) fn run(arguments: &SimArguments) -> Outcome {
    let profile = if arguments.optimized { "sim-optimized" } else { PROFILE };
    build_simulator(profile)?;
    run_simulator(profile, &arguments.passed_on)
}

fn build_simulator(profile: &str) -> Outcome {
    run_command(simulating("build", profile).args(["--bin", "aspen-sim"]))
}

fn run_simulator(profile: &str, arguments: &[OsString]) -> Outcome {
    let program = target().join(profile).join("aspen-sim");
    run_command(Command::new(program).args(arguments).current_dir(workspace::root()))
}

fn simulation(scope: &Scope) -> Outcome<Verdict> {
    if !scope.includes("aspen-tests") {
        return Ok(Verdict::Skipped("nothing that it simulates has changed"));
    }
    run_command(simulating("test", QUICK_PROFILE).args(TESTS).args(["--", "--skip", "slow_"]))?;
    build_simulator(QUICK_PROFILE)?;
    for seed in FIXED_SEEDS {
        run_simulator(QUICK_PROFILE, &["--seed".into(), seed.to_string().into()])?;
    }
    Ok(Verdict::Passed)
}

fn slow_simulation(scope: &Scope) -> Outcome<Verdict> {
    if !scope.includes("aspen-tests") {
        return Ok(Verdict::Skipped("nothing that it simulates has changed"));
    }
    run_command(simulating("test", PROFILE).args(TESTS).arg("slow_")).map(|()| Verdict::Passed)
}

/// A build of the simulator's tests at the lowest priority. It stops when dropped. Its errors are
/// left to the next build to report.
pub(crate) struct BackgroundBuild(Option<Child>);

impl BackgroundBuild {
    pub(crate) fn start() -> Self {
        let (build, mut nice) = (simulating("test", QUICK_PROFILE), Command::new("nice"));
        for (name, value) in build.get_envs() {
            match value {
                Some(value) => nice.env(name, value),
                None => nice.env_remove(name),
            };
        }
        nice.args(["-n", "19"]).arg(build.get_program()).args(build.get_args());
        nice.args(TESTS).arg("--no-run").current_dir(workspace::root());
        Self(nice.stdout(Stdio::null()).stderr(Stdio::null()).spawn().ok())
    }

    /// Waits for the build, so that no compiler's work is lost.
    pub(crate) fn finish(mut self) {
        if let Some(mut child) = self.0.take() {
            let _ = child.wait();
        }
    }
}

impl Drop for BackgroundBuild {
    fn drop(&mut self) {
        if let Some(child) = &mut self.0 {
            let _ = (child.kill(), child.wait());
        }
    }
}

/// `cargo build` or `cargo test` for a simulating build. It has a target directory of its own,
/// since the flag changes every crate.
fn simulating(subcommand: &str, profile: &str) -> Command {
    let mut command = cargo([subcommand]);
    command.args(PACKAGES).args(["--profile", profile, "--target-dir"]).arg(target());
    command.env("RUSTFLAGS", "--cfg madsim");
    command
}

fn target() -> PathBuf {
    workspace::target().join("sim")
}
