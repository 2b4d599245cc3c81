//! Metrics of the cluster's backup job. They have values only on nodes with a destination.

use std::sync::atomic::Ordering::Relaxed;

use aspen_core::runtime;

use super::prometheus::Family;
use crate::service::data::backup::BackupJobState;

pub(super) fn families(backup: &BackupJobState) -> [Family; 4] {
    let (job, now_ms) = (backup.job.lock().clone(), runtime::unix_time_ms());
    let since = |time_ms: u64| (Vec::new(), now_ms.saturating_sub(time_ms) as f64 / 1_000.0);
    [
        Family::counters(
            "aspen_backup_gaps",
            "Spans without restore points that the job has found on this node.",
            job.as_ref().map(|_| (Vec::new(), backup.gaps.load(Relaxed))),
        ),
        Family::gauges(
            "aspen_backup_failing",
            "Whether the job fails to write, read or remove backups.",
            job.as_ref().map(|job| (Vec::new(), f64::from(job.problem.is_some()))),
        ),
        Family::gauges(
            "aspen_backup_age_seconds",
            "Age of the latest restorable point.",
            job.as_ref().and_then(|job| job.restorable_ms).map(since),
        ),
        Family::gauges(
            "aspen_backup_overdue_seconds",
            "How long the next restorable point has been overdue.",
            job.map(|job| since(job.overdue_ms)),
        ),
    ]
}
