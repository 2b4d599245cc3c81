//! Checks of a running cluster.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::request::health::Ailment;
use aspen_core::{GroupId, GroupMetrics, GroupRole, NodeId, NodeReport, NodeState, NodeStatus};

use super::finding::Severity::{Critical, Note, Warning};
use super::finding::{Finding, judge_disk, judge_syncs};
use crate::cluster_sample::{ClusterSample, has_majority, is_online};
use crate::commands::cluster::upgrade::summary;
use crate::commands::cluster::view::ids;
use crate::commands::cluster::view::resize::{has_ended, sentence};

/// The entries that a member may lack at both looks.
const LAG_ENTRIES_TOLERATED: u64 = 1_000;

/// How far clocks may be apart, in milliseconds.
const CLOCKS_APART_MS_TOLERATED: u64 = 1_000;

/// From so many syncs between the looks on, these are judged instead of all since the start.
const RECENT_SYNCS_MIN: u64 = 20;

/// How many groups a finding names.
const GROUPS_NAMED_MAX: usize = 4;

/// The findings of two looks at a cluster.
pub(super) fn examine(earlier: &ClusterSample, sample: &ClusterSample) -> Vec<Finding> {
    let checks = [majorities, leaders, versions, upgrade, restore, resize, clocks, zones];
    let mut findings: Vec<Finding> = checks.iter().filter_map(|check| check(sample)).collect();
    findings.extend(voters(earlier, sample));
    findings.extend(sample.sick().map(sickness));
    findings.extend(super::growth::examine(sample));
    findings.extend(damage(sample));
    for node in &sample.status.nodes {
        let id = node.record.id;
        if node.state == NodeState::Offline {
            findings.push(offline(sample, node));
            continue;
        }
        findings.extend(
            node.disk_used_percent.and_then(|it| judge_disk(&format!("node {id}"), it.into())),
        );
        findings.extend(lag(earlier, sample, id));
        findings.extend(syncs(earlier, sample, id));
    }
    for report in &sample.reports {
        findings.extend(disconnected(sample, report));
        findings.extend(relayed(report));
    }
    let blocked = sample.status.placement.iter().flat_map(|placement| &placement.blocked);
    let action = "look up `stuck` among the error messages in docs/operations.md";
    findings.extend(blocked.map(|line| Warning.of("stuck", line, action)));
    findings
}

fn sickness((ailment, problem): (&Ailment, String)) -> Finding {
    let (check, action) = match ailment.cause.as_str() {
        Ailment::LOG_STALLED | Ailment::APPLY_STALLED | Ailment::READ_STALLED => (
            "stalled",
            "check that node's disk and kernel log, and replace the node if the disk stays stuck; \
             a restart does not help",
        ),
        Ailment::FLUSH_FAILING => (
            "flush_failing",
            "check that node's free space, disk quota and kernel log; it retries by itself",
        ),
        Ailment::SLOW_DISK => {
            ("slow_disk", "check whether the disk is throttled, failing or used by other programs")
        }
        Ailment::STARVED => ("starved", "check that node's CPU limit, its load and swapping"),
        Ailment::DISK_FULL => ("disk_full", "free up space or enlarge the disk"),
        Ailment::CERTIFICATE => ("certificate", "renew the file; no restart is needed"),
        Ailment::TABLE_FILLING => (
            "table_filling",
            "more are refused at the limit; keep fewer or for less time, or else raise the setting \
             that is named, or add shards or nodes if none is",
        ),
        Ailment::SNAPSHOT_BLOCKED => {
            ("snapshot_blocked", "the replica cannot catch up; free up space or enlarge the disk")
        }
        Ailment::COPIED_NODE => (
            "copied_node",
            "make sure that only one machine runs that node; see \"Copied directories\" in \
             docs/recovery.md",
        ),
        Ailment::APPLY_LAG => (
            "lag",
            "do not restart another node until it has caught up; if the lag grows, check its disk \
             and CPU, or write less",
        ),
        Ailment::WRITES_SLOWED => {
            let action = "this is normal during a bulk load; to write faster, use faster disks, \
                          or add nodes and shards";
            return Note.of("writes_slowed", problem, action);
        }
        _ => ("ailing", "read that node's log"),
    };
    let severity = if ailment.is_severe { Critical } else { Warning };
    severity.of(check, problem, action)
}

fn damage(sample: &ClusterSample) -> impl Iterator<Item = Finding> {
    let quarantined = sample.quarantined().map(|(node, quarantine)| {
        let problem =
            format!("node {node}: {} is damaged: {}", quarantine.group, quarantine.reason);
        match &quarantine.blocked_by {
            Some(obstacle) => Critical.of("quarantine", problem, obstacle),
            None => {
                Warning.of("quarantine", problem, "it is being rebuilt; check that node's disk")
            }
        }
    });
    let disputed = sample.disputed().map(|group| {
        let problem = format!("the replicas of {group} differ, and no majority agrees");
        let action = "start any of its nodes that are down; if it stays disputed, choose a side as \
                      \"Disputed groups\" in docs/recovery.md describes";
        Critical.of("disputed", problem, action)
    });
    quarantined.chain(disputed)
}

pub(super) fn etcd_alarm((member, kind): (u64, i32)) -> Finding {
    let (name, refused) = match kind {
        aspen_etcd::proto::AlarmType::NOSPACE => ("NOSPACE", "puts"),
        _ => ("CORRUPT", "reads and writes"),
    };
    let problem = format!("etcd's alarm {name} is raised for member {member}, so {refused} fail");
    Critical.of("etcd_alarm", problem, "fix the cause, then run `etcdctl alarm disarm`")
}

fn node(sample: &ClusterSample, id: NodeId) -> Option<&NodeStatus> {
    sample.status.nodes.iter().find(|node| node.record.id == id)
}

/// The names of the groups in use for which something holds; `None` when there are none. A group of
/// which no replica has answered has no metrics.
fn groups_where(
    sample: &ClusterSample,
    holds: impl Fn(Option<&GroupMetrics>) -> bool,
) -> Option<String> {
    let found = sample.groups_in_use().filter(|id| holds(sample.group(*id)));
    let names: Vec<String> = found.map(|id| id.to_string()).collect();
    match names.split_at_checked(GROUPS_NAMED_MAX) {
        Some((named, rest @ [_, ..])) => {
            Some(format!("{} and {} more", named.join(", "), rest.len()))
        }
        _ => (!names.is_empty()).then(|| names.join(", ")),
    }
}

fn majorities(sample: &ClusterSample) -> Option<Finding> {
    let answers = |group: &GroupMetrics| {
        // The node that gave the status may be cut off from voters that the group's node reaches.
        let report = sample.report(group.node);
        let is_connected = |id| report.is_some_and(|it| !it.disconnected_peers.contains(&id));
        has_majority(group, |id| is_online(&sample.status, id) || is_connected(id))
    };
    let groups = groups_where(sample, |group| !group.is_some_and(answers))?;
    let action = match sample.status.nodes.iter().all(|it| is_online(&sample.status, it.record.id))
        && sample.quarantined().next().is_some()
    {
        true => "all nodes are up; see their damaged replicas",
        false => "start the nodes that are down; if they are lost, see `aspen-node recover --help`",
    };
    Some(Critical.of("no_majority", format!("no majority is responding in {groups}"), action))
}

fn leaders(sample: &ClusterSample) -> Option<Finding> {
    let could_elect = |group: &GroupMetrics| {
        group.role != GroupRole::Leader && has_majority(group, |id| is_online(&sample.status, id))
    };
    let groups = groups_where(sample, |group| group.is_some_and(could_elect))?;
    let action = "an election takes a few seconds; if this persists, check the voters' logs";
    Some(Critical.of("no_leader", format!("no leader in {groups}"), action))
}

fn offline(sample: &ClusterSample, node: &NodeStatus) -> Finding {
    let (id, addresses) = (node.record.id, node.record.addresses.join(" "));
    let mut action = "start it; if it has moved, run `aspen cluster connect`; if it is running, \
                      check that the other nodes can reach it"
        .to_owned();
    // A removal needs the meta group's majority.
    if sample.group(GroupId::META).is_some_and(|meta| meta.leader.is_some()) {
        action += &format!("; if it is lost, `aspen cluster remove-node {id}`");
    }
    let place = if addresses.is_empty() { String::new() } else { format!(" at {addresses}") };
    Warning.of("offline", format!("node {id} does not answer{place}"), action)
}

fn versions(sample: &ClusterSample) -> Option<Finding> {
    let mut nodes: BTreeMap<String, Vec<NodeId>> = BTreeMap::new();
    for NodeStatus { record, version, .. } in &sample.status.nodes {
        let Some(version) = version else { continue };
        let build = if sample.report(record.id).is_some() { "" } else { " without reports" };
        nodes.entry(format!("{version}{build}")).or_default().push(record.id);
    }
    let each: Vec<String> =
        nodes.iter().map(|(it, nodes)| format!("{it} on {}", ids(nodes))).collect();
    let action = "finish the upgrade as `aspen cluster upgrade status` says";
    if each.len() > 1 {
        return Some(Warning.of(
            "mixed_versions",
            format!("versions differ: {}", each.join(", ")),
            action,
        ));
    }
    let problem = "no node returned a report, so syncs, clocks and network paths were not checked";
    sample.reports.is_empty().then(|| Note.of("no_reports", problem, "upgrade the nodes"))
}

fn upgrade(sample: &ClusterSample) -> Option<Finding> {
    let status = sample.upgrade.as_ref()?;
    let action = "see `aspen cluster upgrade status`";
    if !status.is_finished() {
        let severity = if status.is_finishing { Warning } else { Note };
        return Some(severity.of("upgrade_unfinished", summary(status), action));
    }
    let problem = format!("a node lacks an enabled capability: {}", status.waiting_for.first()?);
    Some(Warning.of("missing_capability", problem, action))
}

fn restore(sample: &ClusterSample) -> Option<Finding> {
    let action = "if it is not running, repeat its command, or run `aspen restore --give-up`";
    Some(Warning.of("restore_unfinished", sample.restore()?, action))
}

fn resize(sample: &ClusterSample) -> Option<Finding> {
    let status = sample.resize.as_ref()?;
    let problem = format!("resize {}: {}", sentence(status), status.problem.as_ref()?);
    Some(match has_ended(status) {
        true => Note.of("resize_cancelled", problem, "fix the cause, then resize again"),
        false => Warning.of("resize_stuck", problem, "fix the cause, or run `aspen shard cancel`"),
    })
}

fn clocks(sample: &ClusterSample) -> Option<Finding> {
    let slow = sample.reports.iter().min_by_key(|report| report.clock_offset_ms)?;
    let fast = sample.reports.iter().max_by_key(|report| report.clock_offset_ms)?;
    let (apart_ms, fast, slow) =
        (fast.clock_offset_ms.abs_diff(slow.clock_offset_ms), fast.node, slow.node);
    let problem = format!("the clock of node {fast} is {apart_ms} ms ahead of node {slow}'s");
    let action =
        "synchronize the clocks (NTP): the expiry of tickets, sessions and history depends on them";
    (apart_ms > CLOCKS_APART_MS_TOLERATED).then(|| Warning.of("clocks", problem, action))
}

fn zones(sample: &ClusterSample) -> Option<Finding> {
    let zone_of = |id| node(sample, id).and_then(|node| node.zone.as_ref());
    let zones: BTreeSet<&String> = sample.status.nodes.iter().flat_map(|node| &node.zone).collect();
    zones.into_iter().find_map(|zone| {
        let needs_it = |group: &GroupMetrics| {
            group.voters.len() >= 3 && !has_majority(group, |id| zone_of(id) != Some(zone))
        };
        let groups = groups_where(sample, |group| group.is_some_and(needs_it))?;
        let problem = format!("the loss of the zone {zone} would stop {groups}");
        Some(Warning.of("zones", problem, "spread the nodes evenly over at least three zones"))
    })
}

fn voters(earlier: &ClusterSample, sample: &ClusterSample) -> Option<Finding> {
    let is_small = |group: &GroupMetrics| group.voters.len() < 3;
    let groups = groups_where(sample, |group| group.is_some_and(is_small))?;
    let problem = format!("the loss of one node would stop {groups}");
    // A new node is a learner for a moment, and a gateway is one in etcd's group for good.
    let stays_learner = |id: &NodeId| {
        let is_learner = |it: &GroupMetrics| it.learners.contains(id);
        is_online(&sample.status, *id)
            && [earlier, sample].iter().all(|it| it.group(GroupId::META).is_some_and(is_learner))
    };
    let small = sample.groups().filter(|group| is_small(group));
    let learners: BTreeSet<_> = small.flat_map(|it| &it.learners).copied().collect();
    let learners: Vec<NodeId> = learners.into_iter().filter(stays_learner).collect();
    if learners.is_empty() {
        let action = "in production, use at least three nodes and a `replication` of 3 or 5";
        return Some(Note.of("few_voters", problem, action));
    }
    let problem = format!("{problem}, while these nodes are learners: {}", ids(&learners));
    Some(Warning.of("few_voters", problem, "promote one with `aspen cluster add-node ID`"))
}

fn lag(earlier: &ClusterSample, sample: &ClusterSample, id: NodeId) -> Option<Finding> {
    let (before, now) = (earlier.lag_entries(id), sample.lag_entries(id));
    let action = match now < before {
        true => "it is catching up; do not restart another node until it has caught up",
        false => "unless it is receiving a snapshot, check its disk and its link to the leader",
    };
    let problem = format!("node {id} is {now} log entries behind");
    (before.min(now) > LAG_ENTRIES_TOLERATED).then(|| Warning.of("lag", problem, action))
}

fn syncs(earlier: &ClusterSample, sample: &ClusterSample, id: NodeId) -> Option<Finding> {
    let recent = sample.report_since(earlier, id).map(|it| it.syncs).unwrap_or_default();
    // Few syncs mean little load, or a disk so slow that it manages no more.
    let all = (recent.count() < RECENT_SYNCS_MIN).then_some(sample.report(id)?.syncs);
    let p99 = recent.percentile(99).max(all.and_then(|all| all.percentile(99)))?;
    judge_syncs(&format!("node {id}"), p99)
}

fn disconnected(sample: &ClusterSample, report: &NodeReport) -> Option<Finding> {
    let peers = report.disconnected_peers.iter().copied();
    let running: Vec<NodeId> = peers.filter(|id| is_online(&sample.status, *id)).collect();
    let problem = format!("node {} cannot reach running nodes: {}", report.node, ids(&running));
    let action = "allow UDP traffic between them, and check their `advertise` setting";
    (!running.is_empty()).then(|| Warning.of("disconnected", problem, action))
}

fn relayed(report: &NodeReport) -> Option<Finding> {
    let peers = &report.relayed_peers;
    let problem = format!("node {} needs a relay to reach nodes: {}", report.node, ids(peers));
    let action =
        "the relay slows down writes; open the UDP port of `listen` to allow a direct path";
    (!peers.is_empty()).then(|| Warning.of("relayed", problem, action))
}
