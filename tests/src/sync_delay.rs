//! Delays the syncs of a running node, through a library that is preloaded into it.
//!
//! Unlike `strace`, this needs no right to trace processes and slows no other system call.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

const SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/sync_delay.c");

/// In the cluster's directory.
const LIBRARY: &str = "sync-delay.so";

/// In a node's directory.
const DELAY_FILE: &str = "sync-delay";

/// Builds the library for a cluster, and returns whether this system can use it.
pub(crate) fn build(cluster: &Path) -> bool {
    if !cfg!(all(target_os = "linux", target_env = "gnu")) {
        crate::skip("glibc", "delaying syncs needs Linux with glibc");
        return false;
    }
    // Rust and the bundled SQLite need this compiler too.
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", SOURCE, "-o"]).arg(cluster.join(LIBRARY));
    assert!(compiler.status().unwrap().success(), "{compiler:?} failed");
    true
}

/// Makes a node load the library, if its cluster has it.
pub(crate) fn preload(command: &mut Command, node: &Path) {
    let library = node.with_file_name(LIBRARY);
    if library.exists() {
        command.env("LD_PRELOAD", library).env("SYNC_DELAY_FILE", node.join(DELAY_FILE));
    }
}

pub(crate) fn set(node: &Path, delay: Duration) {
    std::fs::write(node.join(DELAY_FILE), delay.as_millis().to_string()).unwrap();
}
