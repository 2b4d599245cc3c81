//! `cargo xtask api`: fails if a change breaks programs written against the last release.

use std::path::PathBuf;
use std::process::Command;

use crate::check::{Check, Verdict};
use crate::exec::{cargo, run as run_command};
use crate::failure::{Failure, Outcome};
use crate::releases::LAST_RELEASE;
use crate::scope::git;
use crate::{tools, workspace};

/// Arguments of `cargo xtask api`.
#[derive(clap::Args)]
pub(crate) struct ApiArguments {
    /// Check only these crates.
    #[arg(value_name = "CRATE")]
    crates: Vec<String>,
}

pub(crate) const API: Check = Check { id: "api", name: "public API", run: |_| api(&[]) };

pub(crate) fn run(arguments: &ApiArguments) -> Outcome {
    api(&arguments.crates).map(drop)
}

/// Checks `crates`, or all crates if none is named.
fn api(crates: &[String]) -> Outcome<Verdict> {
    // Crates that were added since the release have no baseline.
    let released = git(&["ls-tree", "--name-only", &format!("{LAST_RELEASE}:crates")])?;
    // The Python extension has no Rust API.
    let released: Vec<&str> = released.lines().filter(|name| *name != "aspen-python").collect();
    if let Some(name) = crates.iter().find(|name| !released.contains(&name.as_str())) {
        return Err(Failure::new(format!("the last release has no Rust library `{name}`")));
    }
    let is_wanted = |name: &&str| crates.is_empty() || crates.iter().any(|other| other == name);
    let packages = released.into_iter().filter(is_wanted).flat_map(|name| ["-p", name]);
    tools::install("cargo-semver-checks")?;
    // A minor release allows additions and deprecations, whatever the version numbers say.
    let mut command = cargo(["semver-checks", "--release-type", "minor"]);
    command.arg("--baseline-root").arg(extract_release()?).args(packages);
    // Otherwise the dependencies are built again for each crate and each of its two versions.
    command.env("CARGO_BUILD_BUILD_DIR", workspace::target().join("api"));
    run_command(&mut command).map(|()| Verdict::Passed)
}

/// Extracts the last release and returns its directory.
fn extract_release() -> Outcome<PathBuf> {
    let root = workspace::target().join(format!("api-{LAST_RELEASE}"));
    let failed = |error: std::io::Error| Failure::of(root.display().to_string(), error);
    std::fs::create_dir_all(&root).map_err(failed)?;
    let archive = root.join("release.tar");
    git(&["archive", "--output", &archive.to_string_lossy(), LAST_RELEASE])?;
    run_command(Command::new("tar").arg("-xf").arg(archive).arg("-C").arg(&root))?;
    Ok(root)
}
