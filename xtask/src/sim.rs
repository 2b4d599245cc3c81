//! `cargo xtask sim`: builds the simulator and runs it; CI runs its fixed seeds.

use crate::check::{Check, Verdict};
use crate::exec::{cargo, printable, run as run_command};
use crate::failure::{Failure, Outcome};
use crate::scope::Scope;
use crate::workspace;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;
use std::sync::LazyLock;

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
const FIXED_SEEDS: [u64; 7] = [43, 53, 127, 446, 792, 1_036, 2_045];

/// The packages of every simulating build. With fewer packages their dependencies would need fewer
/// features, and would be built again.
const PACKAGES: [&str; 6] = ["-p", "aspen-tests", "-p", "aspen-raft", "-p", "aspen-layers"];

/// The cargo profile of the simulator's slow tests, and of the simulator by default.
const PROFILE: &str = "sim";

/// The unoptimized profile of [`SIMULATION`].
const QUICK_PROFILE: &str = "sim-quick";

const TESTS: [&str; 4] = ["--test", "sim", "--test", "planted"];

/// The fixed seeds, and the simulator's tests that are not slow.
pub(crate) const SIMULATION: Check = Check { id: "sim", name: "simulations", run: simulation };

/// The result of [`SIMULATION`], which the first thread that asks for it computes.
static SIMULATED: LazyLock<Outcome> = LazyLock::new(simulate_nicely);

/// The simulator's slow tests: planted bugs, replayed hazards, costs and determinism.
pub(crate) const SLOW_SIMULATION: Check =
    Check { id: "slow-sim", name: "slow simulations", run: slow_simulation };

/// Returns whether a change can affect the simulator or its tests.
fn is_in(scope: &Scope) -> bool {
    PACKAGES.iter().any(|package| scope.includes(package))
}

/// Runs the simulator with these arguments.
pub(crate) fn run(arguments: &SimArguments) -> Outcome {
    let profile = if arguments.optimized { "sim-optimized" } else { PROFILE };
    run_command(simulating("build", profile).args(["--bin", "aspen-sim"]))?;
    run_command(simulator(profile).args(&arguments.passed_on))
}

fn simulator(profile: &str) -> Command {
    let mut command = Command::new(target().join(profile).join("aspen-sim"));
    command.current_dir(workspace::root());
    command
}

/// Starts [`SIMULATION`], so that the check only has to wait for the rest of it.
pub(crate) fn start_in_background(scope: &Scope) {
    if is_in(scope) {
        std::thread::spawn(|| LazyLock::force(&SIMULATED));
    }
}

fn simulation(scope: &Scope) -> Outcome<Verdict> {
    if !is_in(scope) {
        return Ok(Verdict::Unaffected("the changes do not affect it"));
    }
    SIMULATED.as_ref().map(|()| Verdict::Passed).map_err(|cause| Failure::new(cause.to_string()))
}

/// Runs at the lowest priority, and silently unless it fails. No new seeds are tried, so that only
/// a change can make this fail.
fn simulate_nicely() -> Outcome {
    run_nicely(simulating("test", QUICK_PROFILE).args(TESTS).args(["--", "--skip", "slow_"]))?;
    // Building the tests has built the simulator too.
    FIXED_SEEDS.iter().try_for_each(|seed| {
        run_nicely(simulator(QUICK_PROFILE).args(["--seed", &seed.to_string()]))
    })
}

fn slow_simulation(_: &Scope) -> Outcome<Verdict> {
    run_command(simulating("test", PROFILE).args(TESTS).arg("slow_")).map(|()| Verdict::Passed)
}

fn run_nicely(command: &Command) -> Outcome {
    let (line, mut nice) = (printable(command), Command::new("nice"));
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => nice.env(name, value),
            None => nice.env_remove(name),
        };
    }
    nice.args(["-n", "19"]).arg(command.get_program()).args(command.get_args());
    let output = nice.current_dir(workspace::root()).output();
    let output = output.map_err(|error| Failure::of(format!("`{line}`"), error))?;
    if output.status.success() {
        return Ok(());
    }
    let text = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
    Err(Failure::of(format!("`{line}` ended: {}", output.status), text))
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
