//! Check of the directory of a continuous backup.

use std::io;
use std::path::Path;

use aspen_backup::last_recorded_ms;
use aspen_core::runtime;

use super::finding::Finding;
use super::finding::Severity::Critical;

/// How old the last moment may be. A healthy backup records one every second.
const STALLED_AFTER_MS: u64 = 60_000;

/// Returns a finding unless the backup has recorded a moment lately. Blocks on the disk.
pub(super) fn examine(directory: &Path) -> io::Result<Option<Finding>> {
    std::fs::read_dir(directory)?;
    let age_ms = last_recorded_ms(directory).map(|it| runtime::unix_time_ms().saturating_sub(it));
    let etcd = crate::commands::backup::follow::etcd_directory(directory);
    let problem = match age_ms {
        Some(..=STALLED_AFTER_MS) => match etcd {
            Some(etcd) if etcd.is_dir() => return examine(&etcd),
            Some(etcd) => format!("{} is missing", etcd.display()),
            None => return Ok(None),
        },
        Some(age_ms) => format!("the latest restore point is {} s old", age_ms / 1_000),
        None => format!("no restore point has been recorded in {}", directory.display()),
    };
    let action = "check that `aspen backup --follow` is running, and read its log";
    Ok(Some(Critical.of("backup_stalled", problem, action)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use aspen_backup::FollowStatus;

    use super::*;

    #[test]
    fn a_backup_without_a_recent_moment_is_stalled() {
        let directory = tempfile::tempdir().unwrap();
        assert!(examine(&directory.path().join("missing")).is_err());
        assert!(examine(directory.path()).unwrap().is_some());
        for (time_ms, is_stalled) in [(1_000, true), (runtime::unix_time_ms() + 3_600_000, false)] {
            let metrics = FollowStatus { time_ms, ..FollowStatus::default() }.to_prometheus();
            std::fs::write(directory.path().join("aspen_backup.prom"), metrics).unwrap();
            assert_eq!(examine(directory.path()).unwrap().is_some(), is_stalled);
        }
    }
}
