//! The optional requests of commits, when nodes do not serve them.

use std::time::Duration;

use aspen_core::request::contention::TURN_POLL_MS;
use aspen_core::turn::{Claim, Footprint, Grant, Turns};
use aspen_core::{NodeId, NotLeader, ShardId, TransactionId, codec, runtime};

use super::fake::{self, FakeCluster};

#[tokio::test(start_paused = true)]
async fn a_handover_at_the_end_of_a_poll_does_not_cost_the_turn() {
    let cluster = FakeCluster::three();
    let client = cluster.client(&[1]);
    let shard = client.shard(ShardId::new(0)).await.unwrap();
    let redirect = NotLeader {
        group: fake::shard(),
        leader: Some(NodeId::new(2)),
        address: Some((fake::endpoint(2), vec![fake::address(2)])),
    };
    let encode = |grant: Option<Grant>| Ok(codec::encode(&grant).unwrap());
    let poll = Duration::from_millis(TURN_POLL_MS + 10);
    cluster.script.lock().responses = vec![
        (Duration::ZERO, encode(Some(Grant { waits: 1, values: None }))),
        (poll, encode(None)),
        (poll, Err(redirect.into())),
    ];
    let claim = Claim { id: TransactionId::default(), footprint: Footprint::default(), hold_ms: 1 };
    assert_eq!(shard.take(claim).await.map(|grant| grant.waits), Some(1));
    assert!(shard.is_responsive());
}

#[tokio::test(start_paused = true)]
async fn a_silent_queue_is_skipped_until_it_answers_a_probe() {
    let cluster = FakeCluster::three();
    let client = cluster.client(&[1]);
    let shard = client.shard(ShardId::new(0)).await.unwrap();
    cluster.script.lock().request_takes = Some(Duration::from_secs(3_600));
    assert!(shard.is_responsive());
    let claim = Claim { id: TransactionId::default(), footprint: Footprint::default(), hold_ms: 1 };
    let taking = runtime::timeout(Duration::from_millis(500), shard.take_while_responsive(claim));
    assert_eq!(taking.await.ok(), Some(None));
    for _ in 0..3 {
        assert!(!shard.is_responsive());
        runtime::sleep(Duration::from_secs(10)).await;
    }
    cluster.script.lock().request_takes = Some(Duration::ZERO);
    assert!(!shard.is_responsive());
    runtime::sleep(Duration::from_millis(10)).await;
    assert!(shard.is_responsive());
}
