#![allow(clippy::unwrap_used, clippy::panic)]

use std::fs;
use std::os::unix::fs::PermissionsExt;

use aspen_core::request::contention::ContendedKey;
use aspen_core::{GroupRole, NodeId, NodeState};

use super::*;
use crate::cluster_sample::example::{ail, healthy, latencies};

/// The checks that fail when both looks show a fault, and the exit code.
fn judge(fault: impl Fn(&mut ClusterSample)) -> (Vec<&'static str>, u8) {
    let mut looks = [healthy(10), healthy(11)];
    looks.iter_mut().for_each(fault);
    let findings = cluster::examine(&looks[0], &looks[1]);
    let checks = findings.iter().map(|finding| finding.check).collect();
    let outcome = report(findings, &mut Output::new(false, Box::new(std::io::sink())));
    (checks, outcome.map_or_else(|error| error.status().code(), |()| 0))
}

fn fall_behind(sample: &mut ClusterSample) {
    let followers = &mut sample.status.groups[0].metrics.replication;
    followers.get_mut(&NodeId::new(2)).unwrap().lag_entries = 5_000;
}

fn keep_a_learner(sample: &mut ClusterSample) {
    for group in sample.status.groups.iter_mut().map(|group| &mut group.metrics) {
        group.learners = group.voters.split_off(2);
    }
}

#[test]
fn a_group_whose_leader_reaches_a_majority_is_not_lost() {
    let findings = |is_cut_off: bool| {
        let fault = |sample: &mut ClusterSample| {
            sample.status.nodes[1..].iter_mut().for_each(|node| node.state = NodeState::Offline);
            sample.status.groups.iter_mut().for_each(|it| it.metrics.node = NodeId::new(1));
            let others = [2, 3].map(NodeId::new).into_iter().filter(|_| is_cut_off);
            sample.reports[0].disconnected_peers = others.collect();
        };
        judge(fault).0
    };
    assert_eq!(findings(false), ["offline", "offline"]);
    assert!(findings(true).contains(&"no_majority"));
}

fn multiply_shards(sample: &mut ClusterSample) {
    for map in sample.status.shards.iter_mut() {
        map.shards = map.shards.iter().cycle().take(25).cloned().collect();
    }
}

fn plan_growth(sample: &mut ClusterSample) {
    use aspen_core::request::growth::{GrowthPlan, GrowthPolicy, GrowthStatus};
    let plan = GrowthPlan { shards: 6, reason: String::new(), starts_in_ms: 1, obstacle: None };
    sample.auto_growth = Some(GrowthStatus { policy: GrowthPolicy::up_to(8), plan: Some(plan) });
}

#[test]
fn each_fault_of_a_cluster_has_its_finding_and_exit_code() {
    type Fault = fn(&mut ClusterSample);
    let faults: [(Fault, &str, u8); 25] = [
        (|it| it.status.nodes[2].state = NodeState::Offline, "offline", 6),
        (|it| it.status.groups[1].metrics.role = GroupRole::Candidate, "no_leader", 3),
        (|it| it.status.groups.truncate(2), "no_majority", 3),
        (|it| it.status.nodes[0].version = Some("1.3.0".into()), "mixed_versions", 6),
        (|it| it.reports.truncate(2), "mixed_versions", 6),
        (|it| it.reports[1].clock_offset_ms = -4_000, "clocks", 6),
        (|it| it.status.nodes[0].zone = Some("rack-2".into()), "zones", 6),
        (|it| it.status.nodes[0].disk_used_percent = Some(96), "disk", 3),
        (|it| it.reports[0].syncs = latencies(500, 200), "slow_syncs", 6),
        (|it| it.reports[0].relayed_peers.push(NodeId::new(2)), "relayed", 6),
        (|it| it.reports[0].disconnected_peers.push(NodeId::new(2)), "disconnected", 6),
        (fall_behind, "lag", 6),
        (|sample| ail(sample, "apply_stalled", true), "stalled", 3),
        (|sample| ail(sample, "slow_disk", false), "slow_disk", 6),
        (|sample| ail(sample, "apply_lag", false), "lag", 6),
        (|sample| ail(sample, "writes_slowed", false), "writes_slowed", 0),
        (|sample| ail(sample, "starved", false), "starved", 6),
        (|sample| ail(sample, "disk_full", true), "disk_full", 3),
        (|sample| ail(sample, "of_a_later_version", false), "ailing", 6),
        (|it| it.status.groups[1].metrics.voters.truncate(2), "few_voters", 0),
        (|it| it.reports[1].groups[0].state_bytes = 1 << 40, "growth", 0),
        (|sample| ail(sample, "copied_node", false), "copied_node", 6),
        (keep_a_learner, "few_voters", 6),
        (multiply_shards, "many_shards", 6),
        (plan_growth, "automatic_growth", 0),
    ];
    assert_eq!(judge(|_| {}), (vec![], 0));
    for (fault, check, code) in faults {
        assert_eq!(judge(fault), (vec![check], code));
    }
}

#[test]
fn only_a_hot_key_is_named_and_the_cluster_stays_healthy() {
    let key =
        |key: &'static [u8], conflicts, waits| ContendedKey { key: key.into(), conflicts, waits };
    let findings = contention::examine(&[key(b"hot\x1b[2J\xff", 100, 900), key(b"mild", 99, 900)]);
    let [finding] = &findings[..] else { panic!("{findings:?}") };
    assert_eq!(finding.check, "hot_key");
    let named = r#""hot\x1b[2J\xff" is hot: about 100 conflicts and 900 waits"#;
    assert!(finding.problem.contains(named), "{finding}");
    assert!(finding.action.contains(r#""Contention" in docs/guide/transactions.md"#), "{finding}");
    assert!(report(findings, &mut Output::new(false, Box::new(std::io::sink()))).is_ok());
    assert_eq!(contention::examine(&vec![key(b"hot", u64::MAX, 1); 20]).len(), 3);
}

#[test]
fn what_has_passed_is_no_finding() {
    let mut looks = [healthy(10), healthy(11)];
    fall_behind(&mut looks[0]);
    for report in looks.iter_mut().map(|look| &mut look.reports[0]) {
        report.syncs = [report.syncs, latencies(500, 900)].into_iter().sum();
    }
    assert!(cluster::examine(&looks[0], &looks[1]).is_empty());
}

#[test]
fn faults_of_a_directory_are_found_and_nothing_is_left_there() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let checks = || directory::examine(dir).unwrap().iter().map(|it| it.check).collect::<Vec<_>>();
    assert_eq!(checks()[0], "no_node");
    assert_eq!(fs::read_dir(dir).unwrap().count(), 0);
    fs::write(dir.join("secret.key"), "key").unwrap();
    fs::set_permissions(dir.join("secret.key"), fs::Permissions::from_mode(0o644)).unwrap();
    fs::write(dir.join("log.unsynced"), "").unwrap();
    assert_eq!(checks()[..3], ["files", "failed_sync", "secrets"]);
    assert!(directory::examine(&dir.join("missing")).is_err());
}
