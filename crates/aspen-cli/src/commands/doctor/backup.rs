//! Checks of the cluster's backup job, and of the directory of a continuous backup.

use std::io;
use std::path::Path;

use aspen_backup::{last_metrics, last_recorded_ms};
use aspen_core::runtime;

use super::finding::Finding;
use super::finding::Severity::{Critical, Note, Warning};
use crate::cluster_sample::ClusterSample;

/// How old the last moment may be. A healthy backup records one every second.
const STALLED_AFTER_MS: u64 = 60_000;

pub(super) fn job(sample: &ClusterSample) -> Option<Finding> {
    let (job, state) = (sample.backup.as_ref()?, format!("backup: {}", sample.backup_state()?));
    let action = format!("check the destination, and read the log of node {}", job.node);
    Some(if runtime::unix_time_ms() > job.overdue_ms {
        Critical.of("backup_overdue", state, action)
    } else if job.problem.is_some() {
        Warning.of("backup_failing", state, action)
    } else {
        Note.of("backup_age", state, "to verify the files, run `aspen backup inspect`")
    })
}

/// Returns a finding unless the backup has recorded a moment lately. Blocks on the disk.
pub(super) fn examine(directory: &Path) -> io::Result<Option<Finding>> {
    if directory.starts_with("s3:") {
        return Err(io::Error::other("for object storage, use `aspen backup inspect`"));
    }
    std::fs::read_dir(directory)?;
    let age_ms = last_recorded_ms(directory).map(|it| runtime::unix_time_ms().saturating_sub(it));
    // Version 0.1.2 records the etcd keyspace separately.
    let metrics = last_metrics(directory).unwrap_or_default();
    let is_separate = directory.join("has-etcd").exists() && !metrics.contains(r#"shard="etcd""#);
    let etcd = is_separate.then(|| directory.join("etcd"));
    let problem = match age_ms {
        Some(..=STALLED_AFTER_MS) => match etcd {
            Some(etcd) if etcd.is_dir() => return examine(&etcd),
            Some(etcd) => format!("{} is missing", etcd.display()),
            None if metrics.lines().any(|line| line == "aspen_backup_failing 1") => {
                let problem = format!("files in {} cannot be read or removed", directory.display());
                let action = "read the log of `aspen backup --follow`";
                return Ok(Some(Warning.of("backup_failing", problem, action)));
            }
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
