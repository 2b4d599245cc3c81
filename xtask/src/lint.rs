//! `cargo xtask lint`: formatting, clippy and the project's own lints.

use crate::check::{CLIPPY, Check, FORMAT, TIDY, run_all};
use crate::failure::Outcome;
use crate::scope::Scope;

/// The lints, the quickest first.
pub(crate) const LINTS: &[Check] = &[FORMAT, TIDY, CLIPPY];

pub(crate) fn run() -> Outcome {
    run_all(LINTS, &Scope::Workspace)
}
