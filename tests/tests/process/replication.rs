//! Changes of the replication factor while clients write.
//!
//! Invariants: every shard has exactly that many voters when the command returns, and every
//! acknowledged write is applied once.

use std::sync::Arc;

use aspen_tests::{ProcessCluster, shard_flags};
use serde_json::Value as Json;

use crate::kill_nodes::Writers;
use crate::shell::{aspen, output, with};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_the_replication_factor_goes_from_three_to_five_to_one() {
    let flags = |id| [shard_flags(id, 3), vec!["--replication".into(), "3".into()]].concat();
    let mut cluster = ProcessCluster::start_with(4, flags).await;
    let ticket = cluster.ticket();
    let run = |command: &str| output(&mut aspen(&ticket, command));
    with("only 4 can hold a replica", run("cluster replication 5").unwrap_err()).unwrap();
    let writer = run("ticket --rights write").unwrap();
    with("needs Admin", output(&mut aspen(&writer, "cluster replication 1")).unwrap_err()).unwrap();
    cluster.add(5);
    cluster.wait_converged().await;

    let client = Arc::new(cluster.client().await);
    let writers = Writers::start(&client);
    for factor in [5, 1, 3] {
        writers.more_writes(&cluster).await;
        let printed = run(&format!("cluster replication {factor} --json")).unwrap();
        let result: Json = serde_json::from_str(&printed).unwrap();
        assert!(result["replication"] == factor && result["shards_done"] == 3, "{result}");
        let status = client.status().await.unwrap();
        let shards = status.groups.iter().filter(|group| group.metrics.group.shard_id().is_some());
        let voters: Vec<usize> = shards.map(|group| group.metrics.voters.len()).collect();
        assert_eq!(voters, [factor; 3], "{status:?}");
        if factor == 1 {
            let holder = status.shards.as_ref().unwrap().shards[0].replicas[0];
            let remove = format!("cluster remove-node {holder}");
            with("holds the only replica of shard 0", run(&remove).unwrap_err()).unwrap();
            run(&format!("cluster drain-node {holder}")).unwrap();
            run(&remove).unwrap();
        }
    }
    writers.more_writes(&cluster).await;
    writers.check(&client).await;
    client.close().await;
}
