//! A scoped ticket sends commit steps in any order, and other clients' watches must go on.

use std::time::Duration;

use aspen_core::{
    CommitStep, Key, KeyRange, KeyValueStore, Operation, ShardId, TicketId, Transaction,
    TransactionId, Watch, WatchRequest, WatchStream, WatchUpdate, runtime,
};

use super::support::{Cluster, Random, in_virtual_time, value};

/// Returns a step that a node admits from a scoped ticket, on one of two ids.
fn step(random: &mut Random, shard: ShardId, key: &Key) -> CommitStep {
    let nonce = TicketId::new([1; 16]).tag().mark([0; 16]);
    let (id, lock_ms) = (TransactionId { begun_ms: 1 + random.below(2), nonce }, 1_000);
    let success = vec![Operation::put(key.clone(), value("own"))];
    let transaction = Transaction { success, ..Transaction::default() };
    let other = ShardId::new(random.below(3) as u16);
    match random.below(6) {
        0 | 1 => CommitStep::Prepare { id, coordinator: other, lock_ms, transaction },
        2 | 3 => CommitStep::Finish { id, commit: random.below(4) > 0 },
        4 => CommitStep::Decide {
            id,
            coordinator: shard,
            participants: vec![other],
            lock_ms,
            transaction,
        },
        _ => CommitStep::Forget { id, told: true },
    }
}

async fn receive(stream: &mut WatchStream, mut keys: Vec<Key>) {
    while !keys.is_empty() {
        if let WatchUpdate::Events { events, .. } = stream.next().await.unwrap() {
            keys.retain(|key| events.iter().all(|event| event.key() != key));
        }
    }
}

#[test]
fn a_broken_commit_protocol_neither_ends_nor_stalls_a_watch() {
    for seed in 0..200 {
        in_virtual_time(async {
            let (cluster, mut random) = (Cluster::new(3), Random::new(seed));
            let (store, own) = (cluster.healthy().store, cluster.key_in_each());
            let others = cluster.keys("other", 8);
            let mut stream = store.watch(WatchRequest::new(KeyRange::all())).await.unwrap();
            let writing = async {
                for other in &others {
                    for _ in 0..8 {
                        let shard = random.below(3) as usize;
                        let step = step(&mut random, ShardId::new(shard as u16), &own[shard]);
                        // Most orders of steps are rejected.
                        let _ = cluster.groups[shard].store.execute_step(&step, 0);
                        runtime::sleep(Duration::from_millis(random.below(3) / 2)).await;
                    }
                    store.set(other.clone(), value("other")).await.unwrap();
                }
                cluster.resolve_all().await;
            };
            let receiving =
                runtime::timeout(Duration::from_secs(60), receive(&mut stream, others.clone()));
            assert!(tokio::join!(biased; writing, receiving).1.is_ok(), "seed {seed} stalls");
        });
    }
}
