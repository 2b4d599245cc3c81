//! `cargo xtask deb`: the Debian package, by cargo-deb. `aspen-node`'s manifest lists its files.

use crate::dist::Payload;
use crate::exec::{self, cargo, require};
use crate::failure::Outcome;
use crate::workspace;
use std::ffi::OsString;
use std::path::PathBuf;

/// Arguments of `cargo xtask deb`.
#[derive(clap::Args)]
pub(crate) struct DebArguments {
    /// Package the programs in this directory, instead of building them.
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
    /// Passed on to cargo-deb, such as `--output` or `--maintainer`.
    #[arg(last = true)]
    passed_on: Vec<OsString>,
}

pub(crate) fn run(arguments: &DebArguments) -> Outcome {
    require_tools()?;
    package(&Payload::prepare(arguments.programs.as_deref())?, &arguments.passed_on)
}

pub(crate) fn require_tools() -> Outcome {
    require("cargo-deb", "`cargo install cargo-deb` adds it")?;
    // Without it, cargo-deb only warns, and the package does not depend on the C library.
    require("dpkg-shlibdeps", "install dpkg-dev")
}

/// Builds the package; cargo-deb prints its path.
pub(crate) fn package(payload: &Payload, passed_on: &[OsString]) -> Outcome {
    payload.stage(&workspace::root().join("target/deb-files"))?;
    exec::run(cargo(["deb", "-p", "aspen-node", "--no-build", "--no-strip"]).args(passed_on))
}
