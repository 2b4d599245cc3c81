//! Waiting for a stopped node to close its SQLite files.
//!
//! A state's last connection closes only when the last reference to the node is dropped. It then
//! checkpoints and removes the write-ahead log, which by then must not be the next host's.

use std::fs;
use std::path::Path;
use std::time::Duration;

use aspen_core::runtime;

use crate::files::with_file;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(super) async fn closed(dir: &Path) {
    let any_open = |dir: &Path| Ok(entries(dir).any(|group| is_open(&group.path())));
    let mut was_open = true;
    while was_open {
        was_open = with_file(dir, any_open).await.unwrap_or(false);
        // Also after the last check: the database is closed just after its log is removed.
        runtime::sleep(POLL_INTERVAL).await;
    }
}

fn is_open(group: &Path) -> bool {
    // Closing leaves the files of these states untouched.
    let keeps_log = ["damaged", "state.unsynced"].iter().any(|mark| group.join(mark).exists());
    !keeps_log
        && entries(group).any(|file| file.file_name().as_encoded_bytes().ends_with(b".db-wal"))
}

fn entries(dir: &Path) -> impl Iterator<Item = fs::DirEntry> {
    fs::read_dir(dir).into_iter().flatten().flatten()
}
