//! A stand-in for rustdoc that runs the doctests of some packages only.
//!
//! `cargo test --doc --package` would select other features, and so build dependencies again.
//! Instead, cargo tests the whole workspace with this program as its rustdoc.

use crate::failure::{Failure, Outcome};
use std::process::{Command, ExitCode};

/// The packages to test, separated by commas. Its presence makes this program act as rustdoc.
const PACKAGES: &str = "XTASK_DOCTEST_PACKAGES";

/// Makes a `cargo test --doc` command skip all other packages.
pub(crate) fn restrict(cargo: &mut Command, packages: &[&str]) -> Outcome {
    let xtask = std::env::current_exe().map_err(|error| Failure::of("locating xtask", error))?;
    cargo.env("RUSTDOC", xtask).env(PACKAGES, packages.join(","));
    Ok(())
}

/// Acts as rustdoc if cargo has started this program in that role.
pub(crate) fn intercept() -> Option<ExitCode> {
    let selected = std::env::var(PACKAGES).ok()?;
    let package = std::env::var("CARGO_PKG_NAME");
    if package.is_ok_and(|package| !selected.split(',').any(|name| name == package)) {
        return Some(ExitCode::SUCCESS);
    }
    match Command::new("rustdoc").args(std::env::args_os().skip(1)).status() {
        Ok(status) if status.success() => Some(ExitCode::SUCCESS),
        Ok(_) => Some(ExitCode::FAILURE),
        Err(error) => {
            eprintln!("error: cannot run rustdoc: {error}");
            Some(ExitCode::FAILURE)
        }
    }
}
