//! `cargo xtask releases`: builds earlier releases from git history, for the upgrade tests.

use crate::bench::build_commit;
use crate::check::{Check, Verdict};
use crate::cluster::Profile;
use crate::failure::{Failure, Outcome};
use crate::scope::git;
use crate::{exec, workspace};
use std::path::Path;
use std::process::Command;

/// The commits of the releases whose programs the tests run, oldest first.
const RELEASES: &[&str] = &["68f65a33", "149acfec"];

pub(crate) const LAST_RELEASE: &str = RELEASES[RELEASES.len() - 1];

/// Arguments of `cargo xtask releases`.
#[derive(clap::Args)]
pub(crate) struct ReleasesArguments {
    /// The releases to build, unless their archives exist.
    #[arg(value_name = "COMMIT", value_parser = RELEASES.to_vec(), default_values = RELEASES)]
    commits: Vec<String>,
}

pub(crate) const EARLIER_RELEASES: Check = Check {
    id: "releases",
    name: "binaries of earlier releases",
    run: |_| RELEASES.iter().copied().try_for_each(provide).map(|()| Verdict::Passed),
};

pub(crate) fn run(arguments: &ReleasesArguments) -> Outcome {
    arguments.commits.iter().map(String::as_str).try_for_each(provide)
}

/// Puts a release where `tests/tests/process/upgrade.rs` looks for it.
fn provide(commit: &str) -> Outcome {
    let releases = std::env::var_os("ASPEN_TEST_RELEASES").unwrap_or("target/releases".into());
    let directory = workspace::root().join(releases).join(commit);
    let archive = directory.join("programs.tar.xz");
    if !archive.exists() {
        std::fs::create_dir_all(&directory)
            .map_err(|error| Failure::of(directory.display(), error))?;
        build(commit, &archive)?;
    }
    println!("{}", archive.display());
    Ok(())
}

/// Fails unless the repository has the commit of a release.
pub(crate) fn require_history(commit: &str) -> Outcome {
    git(&["cat-file", "-e", commit]).map(drop).map_err(|error| {
        let advice = "use a git clone, and run `git fetch --unshallow` if it is shallow";
        Failure::of(format!("the sources of release {commit} are missing; {advice}"), error)
    })
}

fn build(commit: &str, archive: &Path) -> Outcome {
    exec::require("xz", "on Debian, install xz-utils")?;
    require_history(commit)?;
    let programs = build_commit(commit, Profile::Release)?.node.with_file_name("");
    // An interrupted run must not leave an archive that looks complete.
    let partial = archive.with_extension("partial");
    let mut tar = Command::new("tar");
    exec::run(tar.arg("-cJf").arg(&partial).arg("-C").arg(programs).args(["aspen", "aspen-node"]))?;
    std::fs::rename(partial, archive).map_err(|error| Failure::of(archive.display(), error))
}
