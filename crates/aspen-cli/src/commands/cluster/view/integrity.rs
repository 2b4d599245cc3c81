//! Damaged replicas in `aspen cluster status`.

use serde_json::{Value as Json, json};

use crate::cluster_sample::ClusterSample;

pub(super) fn lines(sample: &ClusterSample) -> Vec<String> {
    let quarantined =
        sample.quarantined().map(|(node, it)| format!("quarantine: node {node}: {it}"));
    let disputed = sample
        .disputed()
        .map(|group| format!("disputed: the replicas of {group} differ, and no majority agrees"));
    quarantined.chain(disputed).collect()
}

pub(super) fn json(sample: &ClusterSample) -> Json {
    let quarantined = sample.quarantined().map(|(node, it)| {
        let repair = sample.repair_of(node, it.group);
        json!({
            "node": node.get(),
            "group": it.group.to_string(),
            "reason": it.reason,
            "blocked_by": it.blocked_by,
            "received_bytes": repair.map(|repair| repair.received_bytes),
            "total_bytes": repair.map(|repair| repair.total_bytes),
        })
    });
    json!({
        "quarantined": quarantined.collect::<Vec<_>>(),
        "disputed": sample.disputed().map(|group| group.to_string()).collect::<Vec<_>>(),
        "replicas_without_checksums": 0,
    })
}
