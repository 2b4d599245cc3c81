#![allow(clippy::unwrap_used, clippy::panic)]

use std::collections::BTreeMap;

use aspen_core::request::health::Ailment;
use aspen_core::{
    GroupId, GroupMetrics, GroupRole, LogIndex, NodeId, ReplicationProgress, Revision, Term,
};

use super::super::http::{Response, Status};
use super::{Family, GroupSample, Report};
use crate::disk::guard::DiskLevel;

fn report() -> Report {
    let metrics = GroupMetrics {
        group: GroupId::META,
        node: NodeId::new(1),
        role: GroupRole::Leader,
        term: Term::new(3),
        leader: Some(NodeId::new(1)),
        last_log: Some(LogIndex::new(9)),
        committed: Some(LogIndex::new(9)),
        applied: Some(LogIndex::new(9)),
        snapshot: None,
        purged: None,
        revision: Revision::new(4),
        voters: vec![NodeId::new(1)],
        learners: vec![],
        replication: BTreeMap::new(),
    };
    let group = GroupSample {
        metrics,
        is_retired: false,
        is_behind: false,
        hears_majority: true,
        log_conflicts: Vec::new(),
        head_bytes: 12,
        leases: 2,
        prepared_transactions: 3,
    };
    Report {
        version: "0.1.0",
        commit: None,
        groups: vec![group],
        disk_used_percent: 40,
        disk_level: DiskLevel::Normal,
        write_problem: None,
        ailments: Vec::new(),
        refusal: None,
        joining: None,
        quarantined: Vec::new(),
        node_metrics: vec![Family::counter("aspen_net_calls", "Calls.", 8)],
    }
}

/// Changes a report and answers a path from it.
fn answer(path: &str, change: impl FnOnce(&mut Report)) -> Response {
    let mut report = report();
    change(&mut report);
    report.answer(path).unwrap()
}

fn status(path: &str, change: impl FnOnce(&mut Report)) -> Status {
    answer(path, change).status
}

fn has_line(text: &str, line: &str) {
    assert!(text.lines().any(|found| found == line), "{line} is not in\n{text}");
}

#[test]
fn a_node_in_order_is_healthy_and_ready() {
    assert_eq!((status("/health", |_| ()), status("/ready", |_| ())), (Status::Ok, Status::Ok));
    assert!(answer("/health", |_| ()).body.contains("\"status\":\"ok\""));
    assert!(report().answer("/").is_none());
}

#[test]
fn a_retired_group_needs_neither_a_majority_nor_a_leader() {
    for leader in [None, Some(NodeId::new(1))] {
        let retire = |report: &mut Report| {
            let group = &mut report.groups[0];
            (group.is_retired, group.hears_majority, group.metrics.leader) = (true, false, leader);
            // A replica that left the group just before the resize never catches up.
            group.is_behind = true;
        };
        assert_eq!(status("/ready", retire), Status::Ok);
        has_line(&answer("/metrics", retire).body, "aspen_raft_groups_without_majority 0");
        has_line(&answer("/metrics", retire).body, "aspen_raft_groups_without_leader 0");
    }
}

#[test]
fn a_group_without_a_leader_is_a_problem() {
    let answer = answer("/health", |report| report.groups[0].metrics.leader = None);
    assert_eq!(answer.status, Status::Unavailable);
    assert!(answer.body.contains("meta has no leader"), "{}", answer.body);
}

#[test]
fn a_full_disk_is_a_problem() {
    let with = |level| status("/health", |report| report.disk_level = level);
    assert_eq!(with(DiskLevel::Full), Status::Unavailable);
    assert_eq!(with(DiskLevel::Warning), Status::Ok);
}

#[test]
fn a_disk_that_takes_no_write_is_a_problem() {
    let problem = "the disk cannot be written: read-only";
    let answer = answer("/health", |report| report.write_problem = Some(problem.to_owned()));
    assert_eq!(answer.status, Status::Unavailable);
    assert!(answer.body.contains(problem), "{}", answer.body);
}

#[test]
fn a_node_that_still_applies_is_healthy_but_not_ready() {
    let with = |path| status(path, |report| report.groups[0].is_behind = true);
    assert_eq!((with("/health"), with("/ready")), (Status::Ok, Status::Unavailable));
}

/// Under writes there is nearly always an entry that is committed and not applied yet.
#[test]
fn a_busy_node_is_ready() {
    let applied = Some(LogIndex::new(8));
    assert_eq!(status("/ready", |it| it.groups[0].metrics.applied = applied), Status::Ok);
}

#[test]
fn a_node_without_a_majority_is_neither_healthy_nor_ready() {
    for path in ["/health", "/ready"] {
        let Response { status, body, .. } =
            answer(path, |report| report.groups[0].hears_majority = false);
        assert_eq!(status, Status::Unavailable);
        assert!(body.contains(r#""problems":["meta does not hear from a majority"]"#), "{body}");
    }
}

#[test]
fn a_stall_is_a_problem_and_slowness_only_a_warning() {
    let cases = [
        (Ailment::LOG_STALLED, true, Status::Unavailable, r#""problems":["why"],"warnings":[]"#),
        (Ailment::SLOW_DISK, false, Status::Ok, r#""problems":[],"warnings":["why"]"#),
    ];
    for (cause, is_severe, expected, fields) in cases {
        let ail = |report: &mut Report| {
            report.ailments.push(Ailment::new(cause, is_severe, "why".to_owned()));
        };
        for Response { status, body, .. } in [answer("/health", ail), answer("/ready", ail)] {
            assert!(status == expected && body.contains(fields), "{status:?} {body}");
        }
        let metrics = answer("/metrics", ail).body;
        has_line(&metrics, &format!("aspen_ailing{{cause=\"{cause}\"}} 1"));
        has_line(&metrics, "aspen_ailing{cause=\"starved\"} 0");
    }
}

#[test]
fn a_node_that_its_cluster_has_removed_is_healthy_but_not_ready() {
    let removed = |report: &mut Report| report.refusal = Some("this node was removed".to_owned());
    assert_eq!(status("/health", removed), Status::Ok);
    let answer = answer("/ready", removed);
    assert_eq!(answer.status, Status::Unavailable);
    assert!(answer.body.contains("was removed"), "{}", answer.body);
}

#[test]
fn the_version_and_the_metrics_of_the_node_are_exported() {
    let body = answer("/metrics", |_| ()).body;
    has_line(&body, "aspen_build_info{version=\"0.1.0\"} 1");
    has_line(&body, "aspen_net_calls_total 8");
}

#[test]
fn groups_are_counted_together() {
    let body = answer("/metrics", |report| {
        let lag = |lag_entries| ReplicationProgress { matched: None, lag_entries };
        report.groups[0].metrics.replication = [(NodeId::new(2), lag(7))].into();
        let mut other = self::report().groups.remove(0);
        other.metrics.replication = [(NodeId::new(2), lag(9)), (NodeId::new(3), lag(0))].into();
        report.groups.push(other);
    });
    for line in [
        "aspen_raft_groups 2",
        "aspen_raft_groups_led 2",
        "aspen_raft_groups_without_leader 0",
        "aspen_raft_groups_without_majority 0",
        "aspen_raft_groups_stopped 0",
        "aspen_raft_unapplied_entries 0",
        "aspen_raft_follower_lag_entries{follower=\"2\"} 9",
        "aspen_raft_follower_lag_entries{follower=\"3\"} 0",
        "aspen_state_head_bytes 24",
        "aspen_leases 4",
        "aspen_prepared_transactions 6",
    ] {
        has_line(&body.body, line);
    }
}

#[test]
fn groups_in_trouble_are_counted() {
    let body = answer("/metrics", |report| {
        let group = &mut report.groups[0];
        group.hears_majority = false;
        group.metrics.leader = None;
        group.metrics.role = GroupRole::Stopped;
        group.metrics.applied = Some(LogIndex::new(4));
    });
    for line in [
        "aspen_raft_groups_led 0",
        "aspen_raft_groups_without_leader 1",
        "aspen_raft_groups_without_majority 1",
        "aspen_raft_groups_stopped 1",
        "aspen_raft_unapplied_entries 5",
        "aspen_prepared_transactions 0",
    ] {
        has_line(&body.body, line);
    }
}

/// A monitoring system must not be flooded by a node with many shards.
#[test]
fn more_groups_make_no_more_series() {
    let series = |groups: usize| {
        let body = answer("/metrics", |report| {
            report.groups = (0..groups).map(|_| self::report().groups.remove(0)).collect();
        });
        body.body.lines().count()
    };
    assert_eq!(series(257), series(1));
}
