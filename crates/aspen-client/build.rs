//! Passes the commit that is being built to `src/version.rs`, if it is known.

use std::path::Path;
use std::process::Command;

/// Names the commit where the sources come without git's files, as in container builds.
const OVERRIDE: &str = "ASPEN_BUILD_COMMIT";

fn main() {
    println!("cargo::rerun-if-env-changed={OVERRIDE}");
    let commit = std::env::var(OVERRIDE).ok().or_else(|| is_release().then(checked_out_commit)?);
    if let Some(commit) = commit.filter(|commit| !commit.is_empty()) {
        println!("cargo::rustc-env=BUILD_COMMIT={commit}");
    }
}

/// Only release builds ask git, because every commit would rebuild this crate and its dependents.
fn is_release() -> bool {
    // Cargo reports "release" for every profile that inherits from it.
    std::env::var("PROFILE").is_ok_and(|profile| profile == "release")
        && std::env::var_os("CARGO_CFG_MADSIM").is_none()
}

fn checked_out_commit() -> Option<String> {
    // A vendored copy lies in another project's repository, whose commits say nothing about it.
    if git(&["rev-parse", "--show-prefix"])? != "crates/aspen-client/" {
        return None;
    }
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    for name in ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref()) {
        let path = git(&["rev-parse", "--git-path", name])?;
        // Cargo treats a missing file as changed in every build.
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "--short=7", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
