//! Every read path beside cross-shard writers, on four shards.
//!
//! Invariant: all reads and writes are strictly serializable. This covers cross-shard SQL, which
//! the simulator cannot run.

use aspen_tests::check::take_counts;
use aspen_tests::{ProcessCluster, shard_flags, workload};

use crate::load::Load;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_reads_of_four_shards_are_strictly_serializable() {
    let cluster = ProcessCluster::start_with(3, |id| shard_flags(id, 4)).await;
    let client = cluster.client().await;
    let load = Load::start_all(&cluster, vec![workload::lists_with_sql(client.clone())], 1).await;
    // Each wait has its own timeout, so that a busy machine only makes the test slower.
    for _ in 0..12 {
        load.more_writes(50, &cluster).await;
    }
    load.finish(&cluster).await;
    client.close().await;
    let checked = take_counts();
    assert!(checked.values().any(|kinds| kinds.contains_key("SQL queries")), "{checked:?}");
}
