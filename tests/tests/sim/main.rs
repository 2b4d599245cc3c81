//! The simulation finds what is planted, and finds nothing where nothing is.
//!
//! Empty without `--cfg madsim`: `cargo xtask test --extended` sets that flag.
#![cfg(madsim)]
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test stops where it fails")]

mod costs;
mod determinism;
mod disk;
mod divergence;
mod draws;
mod etcd;
mod files;
mod liveness;
mod mistakes;
mod oracle;
mod planted;
mod scenarios;
mod set_back;
mod state_files;
