//! Passes the commit that is being built to `src/version.rs`, if it is known.

use std::path::Path;
use std::process::Command;

/// Names the commit where the sources come without git's files, as in container builds.
const OVERRIDE: &str = "ASPEN_BUILD_COMMIT";

fn main() {
    println!("cargo::rerun-if-env-changed={OVERRIDE}");
    // The simulator reports no commit, so that committing does not rebuild it.
    if std::env::var_os("CARGO_CFG_MADSIM").is_some() {
        return;
    }
    let commit = std::env::var(OVERRIDE).ok().or_else(checked_out_commit);
    if let Some(commit) = commit.filter(|commit| !commit.is_empty()) {
        println!("cargo::rustc-env=BUILD_COMMIT={commit}");
    }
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
