//! Paths of the programs under test, which are built when first asked for.

use std::path::PathBuf;
use std::process::Command;
use std::sync::Once;

static BUILD: Once = Once::new();

/// The prefixes of the variables that describe the package under test.
const ABOUT_THE_TEST: [&str; 4] = ["CARGO_PKG_", "CARGO_MANIFEST_", "CARGO_CRATE_", "CARGO_BIN_"];

/// The path of a program of the workspace (`aspen-node` or `aspen`), built when this is first
/// called: a test binary of another package does not make cargo build them.
pub fn program(name: &str) -> PathBuf {
    let directory = profile_directory();
    // `cargo xtask test` has just built them, and nextest would ask cargo again for every test.
    if std::env::var_os("XTASK_PROGRAMS_BUILT").is_none() {
        BUILD.call_once(|| build(&directory));
    }
    let path = directory.join(name);
    assert!(path.exists(), "{} was not built", path.display());
    path
}

/// `target/<profile>`: the directory above the test binary that cargo locks.
fn profile_directory() -> PathBuf {
    let test = std::env::current_exe().unwrap();
    test.ancestors().find(|directory| directory.join(".cargo-lock").exists()).unwrap().to_owned()
}

/// The command `cargo`, as if it were typed outside of a test.
pub fn cargo() -> Command {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
    let mut command = Command::new(cargo);
    // The variables that cargo and its test runner set for the package would reach build scripts,
    // which would run again, and rebuild their dependents, whenever the two differ.
    for (name, _) in std::env::vars_os() {
        if ABOUT_THE_TEST.iter().any(|start| name.to_string_lossy().starts_with(start)) {
            command.env_remove(name);
        }
    }
    command
}

fn build(directory: &std::path::Path) {
    let mut command = cargo();
    // With a test among what is asked for, the programs have the features that they have in a test
    // run of the workspace, which has built them already.
    let programs = ["--bin", "aspen-node", "--bin", "aspen", "--test", "process"];
    command.args(["build", "--quiet", "--workspace"]).args(programs);
    if directory.ends_with("release") {
        command.arg("--release");
    }
    let status = command.status().unwrap();
    assert!(status.success(), "building the programs failed");
}
