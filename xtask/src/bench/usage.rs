//! The memory, disk space and descriptors that the measured nodes use.

use serde::Serialize;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

/// The highest samples of a period.
#[derive(Default, Serialize)]
pub(super) struct PeakUsage {
    /// The anonymous memory of one node, which leaves out mapped files.
    pub(super) heap_mib: u64,
    pub(super) descriptors: usize,
    /// The average over the nodes.
    pub(super) disk_mib: u64,
    /// The largest write-ahead log of SQLite.
    pub(super) wal_mib: u64,
}

impl PeakUsage {
    /// Samples the nodes, whose files are below `dir`, while `work` runs.
    pub(super) fn during<T>(pids: &[u32], dir: &Path, work: impl FnOnce() -> T) -> (T, Self) {
        let mut peak = Self::default();
        let result = std::thread::scope(|scope| {
            let (_working, done) = mpsc::channel::<()>();
            let peak = &mut peak;
            scope.spawn(move || {
                while done.recv_timeout(SAMPLE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    peak.sample(pids, dir);
                }
            });
            work()
        });
        peak.sample(pids, dir);
        (result, peak)
    }

    fn sample(&mut self, pids: &[u32], dir: &Path) {
        for pid in pids {
            self.heap_mib =
                self.heap_mib.max(proc_field(*pid, "status", "RssAnon:").unwrap_or(0) >> 10);
            let open = std::fs::read_dir(format!("/proc/{pid}/fd")).map_or(0, Iterator::count);
            self.descriptors = self.descriptors.max(open);
        }
        let bytes = self.sample_files(dir) / pids.len().max(1) as u64;
        self.disk_mib = self.disk_mib.max(bytes >> 20);
    }

    /// Returns the allocated bytes. Files that vanish meanwhile are skipped.
    fn sample_files(&mut self, dir: &Path) -> u64 {
        let mut bytes = 0;
        for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
            let Ok(file) = entry.metadata() else { continue };
            bytes +=
                if file.is_dir() { self.sample_files(&entry.path()) } else { file.blocks() * 512 };
            if entry.file_name().as_encoded_bytes().ends_with(b"-wal") {
                self.wal_mib = self.wal_mib.max(file.len() >> 20);
            }
        }
        bytes
    }
}

/// Returns the bytes that the processes have written to storage.
pub(super) fn written_bytes(pids: &[u32]) -> Option<u64> {
    pids.iter().map(|pid| proc_field(*pid, "io", "write_bytes:")).sum()
}

fn proc_field(pid: u32, file: &str, name: &str) -> Option<u64> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/{file}")).ok()?;
    text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok())
}
