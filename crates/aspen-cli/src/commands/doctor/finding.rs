//! Findings of `aspen doctor`, and the judgements that clusters and directories share.

use std::fmt;
use std::time::Duration;

use serde::Serialize;

/// The 99th percentile of syncs from which a disk is slow. Every write waits for one.
const SLOW_SYNC: Duration = Duration::from_millis(50);

/// The same from which leaders are in danger.
const VERY_SLOW_SYNC: Duration = Duration::from_millis(500);

/// How urgent a finding is; the worst is the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Severity {
    Critical,
    Warning,
    Note,
}

/// Something that was seen, and what to do about it.
#[derive(Debug, Serialize)]
pub(super) struct Finding {
    pub(super) severity: Severity,
    /// A name for scripts.
    pub(super) check: &'static str,
    pub(super) problem: String,
    pub(super) action: String,
}

impl Severity {
    pub(super) fn of(
        self,
        check: &'static str,
        problem: impl ToString,
        action: impl ToString,
    ) -> Finding {
        Finding { severity: self, check, problem: problem.to_string(), action: action.to_string() }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let severity = format!("{:?}", self.severity).to_lowercase();
        write!(f, "{severity}: {}\n  {}", self.problem, self.action)
    }
}

pub(super) fn judge_syncs(subject: &str, p99: Duration) -> Option<Finding> {
    let severity = if p99 > VERY_SLOW_SYNC { Severity::Critical } else { Severity::Warning };
    let problem = format!("syncs of {subject} take up to {} ms (p99)", p99.as_millis());
    let action = "give the data directory a faster disk, or one that other programs do not use";
    (p99 > SLOW_SYNC).then(|| severity.of("slow_syncs", problem, action))
}

/// By the defaults of `disk_warn_percent` and `disk_refuse_percent`.
pub(super) fn judge_disk(subject: &str, used_percent: u64) -> Option<Finding> {
    let severity = match used_percent {
        ..80 => return None,
        80..95 => Severity::Warning,
        95.. => Severity::Critical,
    };
    let action = "free up space or enlarge the disk; puts are refused once usage reaches \
                  `disk_refuse_percent`";
    Some(severity.of("disk", format!("the disk of {subject} is {used_percent} % full"), action))
}
