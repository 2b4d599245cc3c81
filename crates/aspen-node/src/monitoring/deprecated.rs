//! Metrics of earlier versions, which others replace. They go with the next release.

use aspen_core::{GroupRole, LogIndex};
use aspen_storage::LogMetrics;

use super::{Family, GroupSample};

/// The value of a metric for a group.
type Reading = fn(&GroupSample) -> u64;

/// Those with a value for each group.
pub(super) fn group_families(groups: &[GroupSample]) -> Vec<Family> {
    let gauges: [(&str, &str, &str, Reading); 8] = [
        ("aspen_group_term", "The Raft term.", "aspen_raft_leader_changes_total", |g| {
            g.metrics.term.get()
        }),
        (
            "aspen_group_leader",
            "The leader's node id, 0 for none.",
            "aspen_raft_groups_without_leader",
            |g| g.metrics.leader.map_or(0, |node| node.get()),
        ),
        ("aspen_group_is_leader", "Whether this node leads.", "aspen_raft_groups_led", |g| {
            u64::from(g.metrics.role == GroupRole::Leader)
        }),
        ("aspen_group_last_log_index", "Last log entry.", "aspen_log_entries_total", |g| {
            index(g.metrics.last_log)
        }),
        (
            "aspen_group_committed_index",
            "Last entry known committed.",
            "aspen_raft_unapplied_entries",
            |g| index(g.metrics.committed),
        ),
        ("aspen_group_applied_index", "Last entry applied.", "aspen_raft_unapplied_entries", |g| {
            index(g.metrics.applied)
        }),
        (
            "aspen_group_revision",
            "Changes applied.",
            "aspen_raft_proposal_duration_seconds_count",
            |g| g.metrics.revision.get(),
        ),
        (
            "aspen_group_head_bytes",
            "Recent changes held in memory.",
            "aspen_state_head_bytes",
            |g| g.head_bytes,
        ),
    ];
    let gauge = |(name, help, instead, value)| {
        Family::gauges(name, help, per_group(groups, value)).deprecated(instead)
    };
    let mut families: Vec<Family> = gauges.into_iter().map(gauge).collect();
    let help = "Writes received for the group.";
    let proposals = per_group(groups, |group| group.proposals);
    let proposals = Family::counters("aspen_group_proposals", help, proposals);
    families.push(proposals.deprecated("aspen_raft_proposal_duration_seconds_count"));
    families
}

/// That of the disk.
pub(super) fn disk_family(disk_used_percent: u8) -> Family {
    let help = "Use of the disk under the data directory.";
    Family::gauge("aspen_disk_used_percent", help, u64::from(disk_used_percent))
        .deprecated("aspen_disk_free_bytes")
}

/// Those of the log.
pub(super) fn log_families(log: &LogMetrics) -> [Family; 2] {
    [
        Family::counter("aspen_log_commits", "Durable commits.", log.commits)
            .deprecated("aspen_log_sync_duration_seconds_count"),
        Family::counter(
            "aspen_log_commit_microseconds",
            "Time spent in commits.",
            log.commit_us_total,
        )
        .deprecated("aspen_log_sync_duration_seconds_sum"),
    ]
}

fn per_group(groups: &[GroupSample], value: Reading) -> Vec<(super::Labels, u64)> {
    let labels = |group: &GroupSample| vec![("group", group.metrics.group.to_string())];
    groups.iter().map(|group| (labels(group), value(group))).collect()
}

fn index(position: Option<LogIndex>) -> u64 {
    position.map_or(0, LogIndex::get)
}
