//! The programs of a cluster, and their builds.

use super::build_progress::run_with_progress;
use crate::exec::{cargo, run};
use crate::failure::{Failure, Outcome};
use crate::workspace::target;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The build profile of the programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Profile {
    /// `Debug` with the features of the tests, which can then reuse the build.
    Trial,
    /// Optimized: what a user runs and what is worth measuring.
    Release,
    /// Optimized across crates too: what to install, after a longer build.
    Dist,
    /// Quick to build, with every debug assertion.
    Debug,
}

/// The paths of the built programs.
#[derive(Clone, Debug)]
pub(crate) struct Binaries {
    /// `aspen-node`, the server.
    pub(crate) node: PathBuf,
    /// `aspen`, the command line.
    pub(crate) cli: PathBuf,
}

impl Binaries {
    /// Builds both programs, with the build's output on the terminal.
    pub(crate) fn build(profile: Profile) -> Outcome<Self> {
        Self::build_by(run, profile, &target())
    }

    /// The same with optional features.
    pub(crate) fn build_with(features: &str, profile: Profile) -> Outcome<Self> {
        Self::build_by(|cargo| run(cargo.args(["--features", features])), profile, &target())
    }

    /// The same in another clone.
    pub(crate) fn build_clone(clone: &Path, profile: Profile) -> Outcome<Self> {
        Self::build_by(|cargo| run(cargo.current_dir(clone)), profile, &clone.join("target"))
    }

    fn build_by(
        run: impl Fn(&mut Command) -> Outcome,
        profile: Profile,
        target: &Path,
    ) -> Outcome<Self> {
        let (name, directory) = match profile {
            Profile::Release => ("release", "release"),
            Profile::Dist => ("dist", "dist"),
            Profile::Trial | Profile::Debug => ("dev", "debug"),
        };
        let mut command = cargo(["build", "--bin", "aspen", "--bin", "aspen-node"]);
        match profile {
            // A small example turns on the features of dev-dependencies.
            Profile::Trial => command.args(["--workspace", "--example", "four_stores"]),
            _ => command.args(["-p", "aspen-node", "-p", "aspen-cli"]),
        };
        run(command.args(["--profile", name, "--target-dir"]).arg(target))?;
        Ok(Self::in_directory(&target.join(directory)))
    }

    /// Builds both programs for somebody who waits for them, and prints the progress.
    pub(crate) fn build_for_launch(profile: Profile) -> Outcome<Self> {
        eprintln!("{}", announcement(profile));
        let built = Self::build_by(run_with_progress, profile, &target())?;
        match profile {
            Profile::Trial => built.linked_in(&target().join("release")),
            _ => Ok(built),
        }
    }

    /// The same programs under the paths that the documentation names. `cargo build --release`
    /// replaces them by its own.
    fn linked_in(&self, directory: &Path) -> Outcome<Self> {
        let linked = Self::in_directory(directory);
        std::fs::create_dir_all(directory)
            .and_then(|()| replace_by_link(&self.node, &linked.node))
            .and_then(|()| replace_by_link(&self.cli, &linked.cli))
            .map_err(|error| Failure::of(directory.display(), error))?;
        Ok(linked)
    }

    /// Returns the programs in `dir`, or names a missing one.
    pub(crate) fn prebuilt(dir: &Path) -> Outcome<Self> {
        let binaries = Self::in_directory(dir);
        match [&binaries.node, &binaries.cli].iter().find(|program| !program.is_file()) {
            Some(missing) => Err(Failure::new(format!("{} does not exist", missing.display()))),
            None => Ok(binaries),
        }
    }

    /// The programs in `directory`, which were built before.
    pub(crate) fn in_directory(directory: &Path) -> Self {
        Self { node: directory.join("aspen-node"), cli: directory.join("aspen") }
    }
}

/// The message before a build. Its duration is estimated later, from its progress.
fn announcement(profile: Profile) -> &'static str {
    match profile {
        Profile::Trial | Profile::Debug => {
            "building Aspen with little optimization; `--release` builds much faster programs"
        }
        Profile::Release | Profile::Dist => "building optimized programs",
    }
}

/// Replaces `link` by a hard link to the program, or by a copy where there are no hard links.
fn replace_by_link(program: &Path, link: &Path) -> std::io::Result<()> {
    match std::fs::remove_file(link) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    std::fs::hard_link(program, link).or_else(|_| std::fs::copy(program, link).map(drop))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    #[test]
    fn programs_for_a_trial_are_where_the_documentation_says() {
        let dir = std::env::temp_dir().join(format!("xtask-linked-{}", std::process::id()));
        let (trial, release) = (dir.join("trial"), dir.join("release"));
        std::fs::create_dir_all(&trial).unwrap();
        let built = Binaries::in_directory(&trial);
        for round in ["first", "second"] {
            // As cargo does it, which leaves the old file to processes that still run it.
            for program in [&built.node, &built.cli] {
                let _ = std::fs::remove_file(program);
                std::fs::write(program, round).unwrap();
            }
            let linked = built.linked_in(&release).unwrap();
            assert_eq!(std::fs::read_to_string(&linked.cli).unwrap(), round);
            assert_eq!(std::fs::read_to_string(&linked.node).unwrap(), round);
        }
        std::fs::remove_dir_all(dir).unwrap();
    }
}
