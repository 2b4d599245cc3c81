//! `cargo xtask api`: fails if a change breaks programs written against a release.

mod names;

use std::path::PathBuf;
use std::process::Command;

use self::names::{PublicNames, public_names};
use crate::check::{Check, Verdict};
use crate::exec::{cargo, run as run_command};
use crate::failure::{Failure, Outcome};
use crate::releases::{LAST_RELEASE, RELEASES};
use crate::scope::git;
use crate::tidy::tree::Tree;
use crate::{tools, workspace};

/// Arguments of `cargo xtask api`.
#[derive(clap::Args)]
pub(crate) struct ApiArguments {
    /// Check only these crates.
    #[arg(value_name = "CRATE")]
    crates: Vec<String>,
    /// Only check that every released name still exists, which needs no build.
    #[arg(long, conflicts_with = "crates")]
    names: bool,
    /// Rewrite the list of public names, unless a released name is gone.
    #[arg(long, conflicts_with_all = ["crates", "names"])]
    update: bool,
}

/// The list of the names that the documentation shows.
pub(crate) const LIST: &str = "xtask/public-names.txt";

pub(crate) const API: Check = Check { id: "api", name: "public API", run: |_| api(&[]) };

pub(crate) fn run(arguments: &ApiArguments) -> Outcome {
    if arguments.update {
        // Otherwise the new list would hide the removal of a released name from the lints.
        check_names()?;
        let (root, failed) = (workspace::root(), |error| Failure::of(LIST, error));
        return std::fs::write(root.join(LIST), list(&Tree::load(&root)?)).map_err(failed);
    }
    if arguments.names { check_names() } else { api(&arguments.crates).map(drop) }
}

/// Returns the text of [`LIST`].
pub(crate) fn list(tree: &Tree) -> String {
    let shown = public_names(tree).into_iter().filter(|(_, is_shown)| *is_shown);
    shown.map(|(name, _)| name + "\n").collect()
}

/// Checks that every name that a release has documented exists, even if it is now hidden.
fn check_names() -> Outcome {
    let current = public_names(&Tree::load(&workspace::root())?);
    for release in RELEASES {
        let missing = missing(&public_names(&Tree::load(&extract(release)?)?), &current);
        if !missing.is_empty() {
            return Err(Failure::new(format!(
                "names of {release} are gone:\n{}",
                missing.join("\n")
            )));
        }
    }
    Ok(())
}

fn missing(released: &PublicNames, current: &PublicNames) -> Vec<String> {
    let gone =
        released.iter().filter(|(name, is_shown)| **is_shown && !current.contains_key(*name));
    gone.map(|(name, _)| name.clone()).collect()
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
    check_names()?;
    tools::install("cargo-semver-checks")?;
    // A minor release allows additions and deprecations, whatever the version numbers say.
    let mut command = cargo(["semver-checks", "--release-type", "minor"]);
    command.arg("--baseline-root").arg(extract(LAST_RELEASE)?).args(packages);
    // Otherwise the dependencies are built again for each crate and each of its two versions.
    command.env("CARGO_BUILD_BUILD_DIR", workspace::target().join("api"));
    run_command(&mut command).map(|()| Verdict::Passed)
}

/// Extracts a release and returns its directory.
fn extract(release: &str) -> Outcome<PathBuf> {
    let root = workspace::target().join(format!("api-{release}"));
    let failed = |error: std::io::Error| Failure::of(root.display().to_string(), error);
    std::fs::create_dir_all(&root).map_err(failed)?;
    let archive = root.join("release.tar");
    git(&["archive", "--output", &archive.to_string_lossy(), release])?;
    run_command(Command::new("tar").arg("-xf").arg(archive).arg("-C").arg(&root))?;
    Ok(root)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_may_move_or_be_hidden_but_not_go() {
        let released = "pub struct A; impl A { pub fn new() {} }";
        let released = public_names(&Tree::of([("crates/a/src/lib.rs", released)]));
        let after = |moved| {
            let old = ("crates/a/src/lib.rs", "#[doc(hidden)] pub use b::*;");
            missing(&released, &public_names(&Tree::of([old, ("crates/b/src/lib.rs", moved)])))
        };
        assert_eq!(after("pub struct A; impl A { pub fn new() {} }"), [""; 0]);
        assert_eq!(after("pub struct A;"), ["a::A::new"]);
        assert_eq!(after(""), ["a::A", "a::A::new"]);
    }
}
