//! Node that joins over a slow link while clients write.
//!
//! Invariant: it becomes a voter that has everything, although more is written than the log keeps
//! while its snapshot travels.

use std::time::Duration;

use aspen_client::Client;
use aspen_core::{Key, KeyValueStore, Value, runtime};
use aspen_tests::ProcessCluster;

use crate::isolation::{Links, isolated};

const LINK_BYTES_PER_S: u64 = 1_000_000;

/// Much less than what is written while the snapshot travels.
const LOG_BYTES_KEPT: &str = "250000";

/// Random bytes, which cannot be compressed.
fn noise(len_bytes: usize) -> Value {
    let words = (0..len_bytes / 8).flat_map(|_| runtime::random_u64().to_le_bytes());
    Value::new(words.collect::<Vec<u8>>()).unwrap()
}

async fn write(client: &Client, name: &str, len_bytes: usize) {
    client.set(Key::try_from(name).unwrap(), noise(len_bytes)).await.unwrap();
}

#[test]
#[ignore = "slow; `cargo xtask test --full` runs it"]
fn process_a_node_joins_over_a_link_of_a_megabyte_a_second() {
    isolated("slow_link::process_a_node_joins_over_a_link_of_a_megabyte_a_second", async {
        let links = Links::new(4);
        if !links.throttle(4, LINK_BYTES_PER_S) {
            return aspen_tests::skip("traffic-control", "this system cannot slow a link down");
        }
        let mut cluster = ProcessCluster::start_with(3, |id| {
            let more = ["--log-bytes-kept", LOG_BYTES_KEPT].map(str::to_owned);
            Links::arguments(id).into_iter().chain(more).collect()
        })
        .await;
        let client = cluster.client().await;
        for n in 0..10 {
            write(&client, &format!("large/{n}"), 700_000).await;
        }
        cluster.add(4);
        let writing = async {
            loop {
                write(&client, "meanwhile", 3_000).await;
                runtime::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::select! {
            () = writing => {}
            () = cluster.wait_converged() => {}
        }
        client.close().await;
    });
}
