//! Detection of runs of versions before 0.1.2, which leave no record of their own.
//!
//! Every version rewrites the lock file when it opens a directory. If that file's modification time
//! is not the one recorded here, an older version may have run. A copied directory looks the same,
//! which only postpones the automatic finish of an upgrade.

use std::path::Path;
use std::time::SystemTime;

use aspen_core::runtime;
use serde::{Deserialize, Serialize};

use super::lock::DirLock;
use super::write_atomically;

#[derive(Serialize, Deserialize)]
struct LastRun {
    upgraded_ms: u64,
    lock_modified: SystemTime,
}

/// Records this run. Returns the time since which no older version has opened the directory, in
/// Unix milliseconds.
pub(super) fn record(dir: &Path, lock: &DirLock) -> u64 {
    let path = dir.join("last-run.json");
    let last: Option<LastRun> =
        std::fs::read(&path).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
    let last = last.filter(|last| Some(last.lock_modified) == lock.modified_before);
    let upgraded_ms = last.map_or_else(runtime::unix_time_ms, |last| last.upgraded_ms);
    let run = lock.modified.map(|lock_modified| LastRun { upgraded_ms, lock_modified });
    if let Some(json) = run.and_then(|run| serde_json::to_vec(&run).ok())
        && let Err(error) = write_atomically(&path, &json)
    {
        // A node must start on a full disk.
        tracing::debug!(%error, "failed to record this run");
    }
    upgraded_ms
}
