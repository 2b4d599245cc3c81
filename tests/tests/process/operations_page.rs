//! The commands of `docs/operations.md`, taken from the page and run against a cluster.

use std::sync::LazyLock;

use aspen_tests::ProcessCluster;

use crate::relays::relay;
use crate::shell::{aspen, eventually, output};

static PAGE: LazyLock<String> = LazyLock::new(|| {
    std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/operations.md")).unwrap()
});

/// The commands of `aspen` in the text and in its examples, in order.
fn commands() -> Vec<&'static str> {
    let lines = PAGE.split('`').flat_map(str::lines).filter_map(|it| it.strip_prefix("aspen "));
    lines.filter_map(|line| line.split('#').next()).map(str::trim).collect()
}

fn only_slow_syncs(report: String) -> Result<String, String> {
    let slow = report.matches("warning: syncs of").count();
    let is_all = slow == report.matches("warning:").count() && !report.contains("critical:");
    if slow > 0 && is_all { Ok(report) } else { Err(report) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_every_command_of_the_page_works() {
    let cluster = ProcessCluster::start_with(5, |_| vec!["--replication".into(), "3".into()]).await;
    let (_relay, url) = relay().await;
    let run = |command: &str| output(&mut aspen(&cluster.ticket(), command));
    assert!(commands().len() > 25);
    for command in commands() {
        let status = cluster.wait_for(|status| Ok(status.clone())).await;
        let held = &status.shards.as_ref().unwrap().shards[0].replicas;
        let spare =
            status.nodes.iter().map(|it| it.record.id).find(|id| !held.contains(id)).unwrap();
        let line = command
            .replace("ID@KEY@ADDRESS", &status.nodes[1].record.to_string())
            .replace("SHARD --from ID --to ID", &format!("0 --from {} --to {spare}", held[2]))
            .replace("--to ID", &format!("--to {}", held[1]))
            .replace("remove-node ID", "remove-node 5")
            .replace("ID", "4")
            .replace("resize N", "resize 2")
            .replace("replication N", "replication 3")
            .replace("show N", "show 0")
            .replace("URL", &format!("{url} node list"))
            .replace(['[', ']'], "");
        eventually(|| match command {
            // These need a resize that is under way, and one of an empty store is soon over.
            "shard pause" | "shard resume" | "shard cancel" => run(&line).inspect_err(|_| {
                let _ = run("shard resize 3 --detach")
                    .and(run("shard pause"))
                    .or_else(|_| run("shard resize 4 --detach"));
            }),
            // A build beside the tests can make the disk slow.
            "doctor" => run(&line).or_else(only_slow_syncs),
            _ => run(&line),
        });
    }
    // After a resize, `shard-0` named a group that was closed, and later gone.
    let term_and_follower = |status: &aspen_core::ClusterStatus| {
        let shard = &status.shards.as_ref().unwrap().shards[0];
        let group =
            &status.groups.iter().find(|it| it.metrics.group == shard.group).unwrap().metrics;
        Ok((group.term, *group.voters.iter().find(|it| Some(**it) != group.leader).unwrap()))
    };
    let (term, other) = cluster.wait_for(term_and_follower).await;
    eventually(|| run(&format!("cluster transfer --to {other}")));
    assert!(cluster.wait_for(term_and_follower).await.0 > term);
}
