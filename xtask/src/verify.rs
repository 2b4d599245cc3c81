//! `cargo xtask verify`: the checks that need no test run and write no source file.

use crate::check::{DOCS, run_all};
use crate::failure::Outcome;
use crate::lint::LINTS;
use crate::scope::Scope;

/// Runs the checks, the quickest first.
pub(crate) fn run() -> Outcome {
    run_all(&[LINTS, &[DOCS]].concat(), &Scope::Workspace)
}
