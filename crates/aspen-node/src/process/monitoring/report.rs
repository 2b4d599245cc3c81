//! Report of a node's health, readiness and metrics.

#[cfg(test)]
mod tests;

use aspen_core::request::health::Ailment;
use aspen_core::{GroupMetrics, GroupRole, NodeId};
use serde::Serialize;

use super::http::{Response, Status};
use super::{Family, group_metrics, prometheus};
use crate::disk::guard::DiskLevel;
use crate::replicas::health::is_stall;

/// All are exported from the start, so that a healthy node reports 0 for each.
const CAUSES: [&str; 9] = [
    Ailment::LOG_STALLED,
    Ailment::APPLY_STALLED,
    Ailment::READ_STALLED,
    Ailment::FLUSH_FAILING,
    Ailment::SLOW_DISK,
    Ailment::STARVED,
    Ailment::DISK_FULL,
    Ailment::WRITES_SLOWED,
    Ailment::APPLY_LAG,
];

/// The state of a node at one moment.
pub(crate) struct Report {
    /// The program's version.
    pub(crate) version: &'static str,
    /// The commit that it was built from, if known.
    pub(crate) commit: Option<&'static str>,
    /// Every group here.
    pub(crate) groups: Vec<GroupSample>,
    /// How full the disk is, in percent.
    pub(crate) disk_used_percent: u8,
    /// The same compared with the limits.
    pub(crate) disk_level: DiskLevel,
    /// The problem of a small write to the disk, when there is one.
    pub(crate) write_problem: Option<String>,
    /// What is wrong with the node's storage or scheduling.
    pub(crate) ailments: Vec<Ailment>,
    /// Why the cluster does not accept the node as a member, when it does not.
    pub(crate) refusal: Option<String>,
    /// What a new node waits for before it is first ready.
    pub(crate) joining: Option<String>,
    /// Descriptions of the replicas that are closed because they are damaged.
    pub(crate) quarantined: Vec<String>,
    /// Metrics of the parts that have no group.
    pub(crate) node_metrics: Vec<Family>,
}

/// One group of a node.
pub(crate) struct GroupSample {
    /// The metrics of its consensus.
    pub(crate) metrics: GroupMetrics,
    /// Whether a resize has replaced it. It then gets no new voters, and only serves old reads.
    pub(crate) is_retired: bool,
    /// Whether it still has to apply what was committed a while ago.
    pub(crate) is_behind: bool,
    /// Whether a majority of the group answers, as far as this node knows.
    pub(crate) hears_majority: bool,
    /// Members whose log conflicts with this node's, and how.
    pub(crate) log_conflicts: Vec<(NodeId, String)>,
    /// Bytes of recent changes in memory.
    pub(crate) head_bytes: u64,
    /// Leases in force; 0 unless this node leads.
    pub(crate) leases: usize,
    /// Transactions over several shards that hold locks.
    pub(crate) prepared_transactions: usize,
}

#[derive(Serialize)]
struct Verdict {
    status: &'static str,
    disk_used_percent: u8,
    problems: Vec<String>,
    warnings: Vec<String>,
}

impl Report {
    /// Answers a path.
    pub(crate) fn answer(self, path: &str) -> Option<Response> {
        match path {
            "/health" => Some(self.verdict(self.health_problems())),
            "/ready" => Some(self.verdict(self.ready_problems())),
            "/metrics" => Some(Response {
                status: Status::Ok,
                content_type: prometheus::CONTENT_TYPE,
                body: self.metrics(),
            }),
            _ => None,
        }
    }

    fn verdict(&self, problems: Vec<String>) -> Response {
        let (status, word) =
            if problems.is_empty() { (Status::Ok, "ok") } else { (Status::Unavailable, "failing") };
        // These fail no check: all nodes may be equally slow, and clients still need one of them.
        let mild = self.ailments.iter().filter(|ailment| !ailment.is_severe);
        let warnings = mild.map(|ailment| ailment.detail.clone()).collect();
        let disk_used_percent = self.disk_used_percent;
        let verdict = Verdict { status: word, disk_used_percent, problems, warnings };
        let body = serde_json::to_string(&verdict).unwrap_or_default();
        Response { status, content_type: "application/json", body }
    }

    /// The problems that make a running node unhealthy.
    fn health_problems(&self) -> Vec<String> {
        let stalls = self.ailments.iter().filter(|ailment| is_stall(ailment));
        let mut problems: Vec<String> = stalls.map(|ailment| ailment.detail.clone()).collect();
        for group in self.groups.iter().filter(|group| !group.is_retired) {
            let GroupSample { metrics, hears_majority, .. } = group;
            // A replica remembers its last leader, even across a restart.
            if metrics.leader.is_none() {
                problems.push(format!("{} has no leader", metrics.group));
            } else if !hears_majority {
                problems.push(format!("{} does not hear from a majority", metrics.group));
            }
        }
        // Under a quota, the percentage says nothing, and the failed flush names the cause.
        let is_explained = self.ailments.iter().any(|it| it.cause == Ailment::FLUSH_FAILING);
        if self.disk_level == DiskLevel::Full && !is_explained {
            problems.push(format!("the disk is {} % full", self.disk_used_percent));
        }
        problems.extend(self.write_problem.clone());
        problems
    }

    /// The problems for which clients should not be sent here.
    fn ready_problems(&self) -> Vec<String> {
        let mut problems = self.health_problems();
        problems.extend(self.refusal.clone());
        problems.extend(self.joining.clone());
        problems.extend(self.quarantined.clone());
        if self.groups.is_empty() {
            problems.push("no groups are open".to_owned());
        }
        for group in self.groups.iter().filter(|group| !group.is_retired) {
            let GroupSample { metrics, is_behind, log_conflicts, .. } = group;
            // A leader whose log conflicts with that of a member serves; the member does not.
            let leader = log_conflicts.iter().find(|(node, _)| metrics.leader == Some(*node));
            if let Some((node, problem)) = leader {
                problems.push(format!("{} disagrees with node {node}: {problem}", metrics.group));
            }
            if metrics.role == GroupRole::Stopped {
                problems.push(format!("{} has stopped", metrics.group));
            }
            if *is_behind {
                problems.push(format!("{} is still applying", metrics.group));
            }
        }
        problems
    }

    fn ailing(&self) -> Family {
        let value = |cause: &str| {
            let applies = self.ailments.iter().any(|ailment| ailment.cause == cause);
            (vec![("cause", cause.to_owned())], u64::from(applies))
        };
        Family::gauges("aspen_ailing", "Whether this node is sick, by cause.", CAUSES.map(value))
    }

    fn metrics(self) -> String {
        let mut version = vec![("version", self.version.to_owned())];
        version.extend(self.commit.map(|commit| ("commit", commit.to_owned())));
        let help = "The version, and the commit if it is known, as labels.";
        let mut families = vec![Family::gauges("aspen_build_info", help, [(version, 1_u64)])];
        families.extend(group_metrics::families(&self.groups));
        families.push(self.ailing());
        families.extend(self.node_metrics);
        prometheus::text(families)
    }
}
