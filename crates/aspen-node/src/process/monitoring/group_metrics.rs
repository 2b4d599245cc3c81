//! Metrics of a node's groups, all together: a label for each would make thousands of series.

use std::collections::BTreeMap;

use aspen_core::{GroupRole, LogIndex, NodeId};

use super::{Family, GroupSample};

/// The metrics.
pub(super) fn families(groups: &[GroupSample]) -> Vec<Family> {
    let count = |holds: fn(&GroupSample) -> bool| groups.iter().filter(|it| holds(it)).count();
    let has_stopped = |it: &GroupSample| it.metrics.role == GroupRole::Stopped;
    let led = || groups.iter().filter(|it| it.metrics.role == GroupRole::Leader);
    let head_bytes: u64 = groups.iter().map(|it| it.head_bytes).sum();
    let leases: usize = groups.iter().map(|it| it.leases).sum();
    let prepared: usize = led().map(|it| it.prepared_transactions).sum();
    vec![
        Family::gauge("aspen_raft_groups", "Groups with a replica on this node.", groups.len()),
        Family::gauge("aspen_raft_groups_led", "Groups that this node leads.", led().count()),
        Family::gauge(
            "aspen_raft_groups_without_leader",
            "Groups here that know no leader.",
            count(|it| !it.is_retired && it.metrics.leader.is_none()),
        ),
        Family::gauge(
            "aspen_raft_groups_without_majority",
            "Groups here that hear from no majority.",
            count(|it| !it.is_retired && !it.hears_majority),
        ),
        Family::gauge(
            "aspen_raft_groups_stopped",
            "Replicas here that have stopped after a failure.",
            count(has_stopped),
        ),
        Family::gauge(
            "aspen_raft_unapplied_entries",
            "Committed entries that are not applied here, of the group with the most.",
            groups.iter().map(unapplied_entries).max().unwrap_or(0),
        ),
        follower_lag(groups),
        Family::gauge(
            "aspen_state_head_bytes",
            "Recent changes that only memory and the log hold.",
            head_bytes,
        ),
        Family::gauge("aspen_leases", "Leases of the groups that this node leads.", leases),
        Family::gauge(
            "aspen_prepared_transactions",
            "Transactions over several shards that hold locks in groups that this node leads.",
            prepared,
        ),
    ]
}

fn unapplied_entries(group: &GroupSample) -> u64 {
    let end = |index: Option<LogIndex>| index.map_or(0, |index| index.get() + 1);
    end(group.metrics.committed).saturating_sub(end(group.metrics.applied))
}

fn follower_lag(groups: &[GroupSample]) -> Family {
    let mut lags: BTreeMap<NodeId, u64> = BTreeMap::new();
    for (follower, progress) in groups.iter().flat_map(|group| &group.metrics.replication) {
        let lag = lags.entry(*follower).or_default();
        *lag = progress.lag_entries.max(*lag);
    }
    let values = lags.into_iter().map(|(id, lag)| (vec![("follower", id.get().to_string())], lag));
    Family::gauges(
        "aspen_raft_follower_lag_entries",
        "Entries that a follower lacks, of the group led here in which it lacks the most.",
        values,
    )
}
