#![allow(clippy::unwrap_used, clippy::panic)]

use aspen_core::{
    ClusterId, EndpointKey, GroupId, GroupStatus, NodeRecord, PlacementStatus, ReplicationProgress,
    ResizePhase, ResizeStatus, Revision, ShardId, ShardMap, ShardStatus, Term,
};

use super::*;
use crate::cluster_sample::example::{ail, healthy};
use crate::output::tests::Captured;

fn sample() -> ClusterStatus {
    let node = |id: u8, state| NodeStatus {
        record: NodeRecord {
            id: NodeId::new(u64::from(id)),
            endpoint: EndpointKey::new([id; 32]),
            addresses: vec![format!("127.0.0.1:{id}")],
        },
        state,
        version: Some("0.1.0".to_owned()),
        disk_used_percent: Some(40),
        zone: (id == 1).then(|| "cellar".to_owned()),
    };
    let progress = ReplicationProgress { matched: Some(LogIndex::new(7)), lag_entries: 2 };
    let metrics = GroupMetrics {
        group: GroupId::META,
        node: NodeId::new(1),
        role: GroupRole::Leader,
        term: Term::new(3),
        leader: Some(NodeId::new(1)),
        last_log: Some(LogIndex::new(9)),
        committed: None,
        applied: Some(LogIndex::new(8)),
        snapshot: None,
        purged: None,
        revision: Revision::new(5),
        voters: vec![NodeId::new(1), NodeId::new(2)],
        learners: Vec::new(),
        replication: [(NodeId::new(2), progress)].into(),
    };
    ClusterStatus {
        cluster: ClusterId::new([1; 16]),
        nodes: vec![node(1, NodeState::Online), node(2, NodeState::Offline)],
        groups: vec![GroupStatus { metrics }],
        placement: None,
        shards: Some(ShardMap {
            epoch: 4,
            shards: vec![ShardStatus {
                shard: ShardId::new(0),
                group: GroupId::META,
                replicas: vec![NodeId::new(1), NodeId::new(2)],
                is_active: true,
            }],
        }),
    }
}

#[test]
fn shards_tell_who_leads_them_and_where_they_are() {
    let json: Json =
        serde_json::from_str(&printed(true, |out| shards(&sample(), None, out))).unwrap();
    assert_eq!(json["shards"]["epoch"], 4);
    let listed = &json["shards"]["list"][0];
    assert_eq!((&listed["shard"], &listed["leader"]), (&json!(0), &json!(1)));
    assert_eq!((&listed["replicas"], &listed["state"]), (&json!([1, 2]), &json!("active")));
    let text = printed(false, |out| shards(&sample(), None, out));
    assert!(text.starts_with("1 shard, epoch 4"), "{text}");
    let one =
        printed(false, |out| shard(&sample(), ShardId::new(0), out).map(|found| assert!(found)));
    assert!(one.contains("1 2"), "{one}");
    let none =
        printed(false, |out| shard(&sample(), ShardId::new(1), out).map(|found| assert!(!found)));
    assert_eq!(none, "");
}

#[test]
fn a_change_of_the_number_of_shards_is_told_by_its_parts() {
    let resize = resize::tests::copying();
    let listed = |json| printed(json, |out| shards(&sample(), Some(&resize), out));
    let text = listed(false);
    for expected in ["2 to 5 shards: copying, 45 %", "1200 keys", "stuck: node 3 is full", "90 %"] {
        assert!(text.contains(expected), "{expected}:\n{text}");
    }
    let json: Json = serde_json::from_str(&listed(true)).unwrap();
    assert_eq!(json["resize"]["phase"], "copying");
    assert_eq!(json["resize"]["sources"][1]["copied_permille"], 900);
    let cancelled = ResizeStatus { phase: ResizePhase::Cancelled, ..resize.clone() };
    let text = printed(false, |out| shards(&sample(), Some(&cancelled), out));
    assert!(text.contains("cancelled: node 3 is full"), "{text}");
    let done = ResizeStatus { phase: ResizePhase::Done, ..resize };
    let text = printed(false, |out| shards(&sample(), Some(&done), out));
    assert!(!text.contains("shards:"), "{text}");
}

fn sampled(status: ClusterStatus) -> ClusterSample {
    ClusterSample {
        backup: None,
        status,
        reports: Vec::new(),
        upgrade: None,
        resize: None,
        auto_growth: None,
        transfers: Vec::new(),
        restoring: Vec::new(),
        integrity: Vec::new(),
        ailments: Vec::new(),
    }
}

fn printed(json: bool, print: impl FnOnce(&mut Output) -> Result<(), CliError>) -> String {
    let sink = Captured::default();
    print(&mut Output::new(json, Box::new(sink.clone()))).unwrap();
    sink.text()
}

#[test]
fn status_as_json_has_what_scripts_rely_on() {
    let json: Json =
        serde_json::from_str(&printed(true, |out| status(&sampled(sample()), out))).unwrap();
    assert_eq!(json["cluster_id"], "01".repeat(16));
    assert_eq!(json["nodes"][1]["state"], "offline");
    assert_eq!(json["nodes"][0]["address"], "127.0.0.1:1");
    assert_eq!(
        (&json["nodes"][0]["zone"], &json["nodes"][1]["zone"]),
        (&json!("cellar"), &json!(null))
    );
    let group = &json["groups"][0];
    assert_eq!(group["group"], "meta");
    assert_eq!((&group["leader"], &group["term"]), (&json!(1), &json!(3)));
    assert_eq!((&group["applied"], &group["revision"]), (&json!(8), &json!(5)));
    assert_eq!(group["voters"], json!([1, 2]));
    assert_eq!(group["replication"]["2"]["lag_entries"], 2);
}

#[test]
fn status_as_tables_shows_nodes_and_groups() {
    let text = printed(false, |out| status(&sampled(sample()), out));
    for expected in ["cluster 0101", "offline", "40 %", "cellar", "meta", "2:2"] {
        assert!(text.contains(expected), "{expected}:\n{text}");
    }
}

#[test]
fn status_names_a_sick_node_and_tells_a_healthy_one_from_one_without_a_report() {
    let mut sample = healthy(10);
    ail(&mut sample, "log_stalled", true);
    sample.ailments.pop();
    let text = printed(false, |out| status(&sample, out));
    assert!(text.contains("\nsick: node 2: it ails\n"), "{text}");
    let json: Json = serde_json::from_str(&printed(true, |out| status(&sample, out))).unwrap();
    let stalled = json!([{"cause": "log_stalled", "is_severe": true, "detail": "it ails"}]);
    let ailments = [0, 1, 2].map(|at| json["nodes"][at]["ailments"].clone());
    assert_eq!(ailments, [json!([]), stalled, Json::Null]);
}

#[test]
fn a_node_shows_its_part_and_a_missing_one_is_the_answer_no() {
    let text = printed(false, |out| node(&sample(), NodeId::new(1), out));
    assert!(text.contains("leader"), "{text}");
    let mut output = Output::new(false, Box::new(Captured::default()));
    let error = node(&sample(), NodeId::new(9), &mut output).unwrap_err();
    assert_eq!(error.status().code(), 3);
}

#[test]
fn what_placement_does_and_cannot_do_is_told() {
    let told = PlacementStatus {
        at_rest: false,
        done: (0..20).map(|step| format!("step {step}")).collect(),
        under_way: vec!["shard 1: node 4 joins".to_owned()],
        blocked: vec!["shard 2: no node can take a replica".to_owned()],
    };
    let sample = sampled(ClusterStatus { placement: Some(told), ..sample() });
    let text = printed(false, |out| status(&sample, out));
    assert!(text.contains("done: step 19") && !text.contains("done: step 11\n"), "{text}");
    assert!(text.contains("moving: shard 1: node 4 joins"), "{text}");
    assert!(text.contains("stuck: shard 2: no node can take"), "{text}");
    let json: Json = serde_json::from_str(&printed(true, |out| status(&sample, out))).unwrap();
    assert_eq!(json["placement"]["done"].as_array().unwrap().len(), 20);
    assert_eq!(json["placement"]["under_way"], json!(["shard 1: node 4 joins"]));
}
