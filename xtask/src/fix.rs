//! `cargo xtask fix`: automatic fixes of formatting and lints.

use crate::exec::{cargo, run as run_command};
use crate::failure::Outcome;

/// Applies clippy's fixes first, since they may leave lines that need formatting.
pub(crate) fn run() -> Outcome {
    let clippy = ["clippy", "--workspace", "--all-targets", "--fix", "--allow-dirty"];
    run_command(cargo(clippy).arg("--allow-staged"))?;
    run_command(&mut cargo(["fmt", "--all"]))?;
    run_command(&mut cargo(["fmt", "--manifest-path", "bench/testbed/Cargo.toml"]))?;
    run_command(&mut cargo(["fmt", "--manifest-path", "bench/peer-hiqlite/Cargo.toml"]))?;
    run_command(&mut cargo(["fmt", "--manifest-path", "bench/peer-etcd/Cargo.toml"]))
}
