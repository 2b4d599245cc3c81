//! Metrics of a continuous backup, in the text format that Prometheus collects from files.

use std::fmt::Write;
use std::fs;
use std::path::Path;

use crate::follow::layout::branch::Branch;
use crate::follow::layout::directory::FollowDirectory;
use crate::follow::{BackupPlan, FollowStatus};
use crate::{BackupError, ETCD_SHARD, Location};

/// The name of the file in the backup's directory.
pub(crate) const FILE: &str = "aspen_backup.prom";

/// Replaces the file.
pub(crate) fn write(directory: &Location, text: &str) -> Result<(), BackupError> {
    let path = directory.join(FILE);
    if path.is_remote() {
        let mut upload = path.create(false)?;
        let written = upload.write_all(text.as_bytes());
        return written.and_then(|()| upload.publish()).map_err(path.failed("write"));
    }
    let partial = path.path().with_file_name(format!(".{FILE}.partial"));
    let written = fs::write(&partial, text).and_then(|()| fs::rename(&partial, path.path()));
    written.map_err(path.failed("write"))
}

/// Returns the latest moment that was reported as restorable, in Unix milliseconds. Only this shows
/// that the newest segment is missing or was cut off between two frames.
pub(crate) fn last_time_ms(directory: &FollowDirectory) -> Option<u64> {
    let text = directory.path().join(FILE).read_text()?;
    let time =
        text.lines().find_map(|line| line.strip_prefix("aspen_backup_last_time_seconds "))?;
    let (seconds, milliseconds) = time.split_once('.').filter(|(_, rest)| rest.len() == 3)?;
    format!("{seconds}{milliseconds}").parse().ok()
}

/// Returns the metrics that a continuous backup last wrote to a directory, in Prometheus' text
/// format. It blocks.
pub fn last_metrics(directory: &Path) -> Option<String> {
    let branches = Branch::all(&Location::local(directory)).ok()?;
    branches.iter().rev().find_map(|branch| branch.path.join(FILE).read_text())
}

impl FollowStatus {
    /// Returns the status as metrics in Prometheus' text format.
    pub fn to_prometheus(&self) -> String {
        text(self)
    }
}

impl BackupPlan {
    /// Like [`FollowStatus::to_prometheus`], with whether the plan has a [problem](Self::problem).
    pub fn to_prometheus(&self, status: &FollowStatus) -> String {
        format!(
            "{}# HELP aspen_backup_failing Whether files cannot be read or removed.\n\
             # TYPE aspen_backup_failing gauge\naspen_backup_failing {}\n",
            text(status),
            u8::from(self.problem().is_some())
        )
    }
}

fn text(status: &FollowStatus) -> String {
    let mut text = String::new();
    let seconds = |milliseconds: u64| format!("{}.{:03}", milliseconds / 1000, milliseconds % 1000);
    for (name, kind, help, value) in [
        (
            "last_time_seconds",
            "gauge",
            "Latest moment that can be restored.",
            seconds(status.time_ms),
        ),
        ("lag_seconds", "gauge", "How long it took to record that moment.", seconds(status.lag_ms)),
        (
            "recorded_bytes_total",
            "counter",
            "Bytes of changes since the start.",
            status.recorded_bytes.to_string(),
        ),
        (
            "gaps_total",
            "counter",
            "Spans without restore points since the start.",
            status.gaps.to_string(),
        ),
    ] {
        // Writing to a text cannot fail.
        let _ = writeln!(text, "# HELP aspen_backup_{name} {help}");
        let _ = writeln!(text, "# TYPE aspen_backup_{name} {kind}");
        let _ = writeln!(text, "aspen_backup_{name} {value}");
    }
    let _ = writeln!(text, "# HELP aspen_backup_revision Revision of each shard at that moment.");
    let _ = writeln!(text, "# TYPE aspen_backup_revision gauge");
    for (shard, revision) in &status.revisions {
        let shard = if *shard == ETCD_SHARD { "etcd".to_owned() } else { shard.to_string() };
        let _ = writeln!(text, "aspen_backup_revision{{shard=\"{shard}\"}} {revision}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_is_what_prometheus_reads() {
        let status = FollowStatus {
            time_ms: 1_700_000_000_250,
            lag_ms: 30,
            revisions: [(aspen_core::ShardId::new(3), aspen_core::Revision::new(7))].into(),
            recorded_bytes: 9,
            gaps: 0,
        };
        let text = text(&status);
        for line in [
            "aspen_backup_last_time_seconds 1700000000.250",
            "aspen_backup_lag_seconds 0.030",
            "# TYPE aspen_backup_recorded_bytes_total counter",
            "aspen_backup_revision{shard=\"3\"} 7",
        ] {
            assert!(text.lines().any(|it| it == line), "{line} in {text}");
        }
    }
}
