//! The Python wheel, built by maturin.

use super::failed_at;
use super::licenses::Licenses;
use crate::exec::{cargo, require, run};
use crate::failure::{Failure, Outcome};
use crate::workspace;
use std::path::Path;
use std::process::Command;

/// Fails if maturin or the profile is missing, which would otherwise show after the long build.
pub(super) fn check_prerequisites(profile: &str) -> Outcome {
    require("maturin", "`pipx install maturin` adds it")?;
    let path = workspace::root().join("Cargo.toml");
    let text = std::fs::read_to_string(&path).map_err(failed_at(&path))?;
    let manifest: toml::Table = text.parse().map_err(|error| Failure::of(path.display(), error))?;
    if manifest.get("profile").and_then(|profiles| profiles.get(profile)).is_none() {
        return Err(Failure::new(format!(
            "--wheel-profile: Cargo.toml has no profile `{profile}`"
        )));
    }
    Ok(())
}

pub(super) fn build(profile: &str, licenses: &Licenses, output: &Path) -> Outcome {
    let package = workspace::root().join("crates/aspen-python");
    let mut maturin = Command::new("maturin");
    maturin.args(["build", "--profile", profile, "--out"]).arg(output).current_dir(&package);
    // Cargo reuses the programs' dependencies only with the same directory and environment.
    maturin.arg("--target-dir").arg(workspace::target());
    for (name, value) in cargo(["build"]).get_envs() {
        match value {
            Some(value) => maturin.env(name, value),
            None => maturin.env_remove(name),
        };
    }
    // `license-files` in `pyproject.toml` cannot name files outside the package.
    let built = licenses.write_to(&package).and_then(|()| run(&mut maturin));
    built.and(licenses.remove_from(&package))
}
