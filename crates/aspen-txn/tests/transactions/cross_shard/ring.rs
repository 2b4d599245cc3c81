//! A ring of keys over all shards, whose order transactions change.
//!
//! Each key names the next one. A reader who follows them must always meet every key once.

use aspen_core::{Key, Value, runtime};
use aspen_txn::{Database, TransactionError};

use super::link::Faults;
use super::support::{Cluster, Random, in_virtual_time, key, text, value};

const NODES: usize = 9;

fn node(number: usize) -> Key {
    key(&format!("node-{number}"))
}

fn next_of(found: Option<Value>) -> Key {
    key(&text(&found.unwrap()))
}

/// Changes a → b → c → d to a → c → b → d.
async fn turn(database: &Database, at: Key) -> Result<(), TransactionError> {
    database
        .run(async |tx| {
            let b = next_of(tx.get(&at).await?);
            let c = next_of(tx.get(&b).await?);
            let d = next_of(tx.get(&c).await?);
            tx.set(at.clone(), value(&c.to_string()))?;
            tx.set(c, value(&b.to_string()))?;
            tx.set(b, value(&d.to_string()))
        })
        .await
}

async fn length(database: &Database) -> Result<usize, TransactionError> {
    database
        .run(async |tx| {
            let (mut at, mut steps) = (node(0), 0);
            loop {
                // With reads of no consistent state, the ring may never close.
                at = next_of(tx.get(&at).await?);
                steps += 1;
                if at == node(0) || steps > 2 * NODES {
                    return Ok(steps);
                }
            }
        })
        .await
}

async fn run(seed: u64) {
    let cluster = Cluster::new(4);
    let healthy = cluster.healthy();
    for number in 0..NODES {
        let next = node((number + 1) % NODES).to_string();
        aspen_core::KeyValueStore::set(&*healthy.store, node(number), value(&next)).await.unwrap();
    }
    let mut workers = Vec::new();
    for worker in 0..4_u64 {
        let dies = (worker == 3).then_some(((seed % 30) as u32, seed.is_multiple_of(2)));
        let faults = Faults { delay_ms_max: 4, duplicated: 50, dies_at: dies, ..Faults::default() };
        let client = cluster.client(faults, seed * 10 + worker);
        workers.push(runtime::spawn(async move {
            let mut random = Random::new(seed * 10 + worker);
            for _ in 0..6 {
                let at = node(random.below(NODES as u64) as usize);
                turn(&client.database, at).await.unwrap();
                assert_eq!(length(&client.database).await.unwrap(), NODES);
            }
        }));
    }
    for (number, worker) in workers.into_iter().enumerate() {
        let ended = runtime::timeout(std::time::Duration::from_secs(300), worker).await;
        // The process that dies never ends, or gives up.
        assert!(number == 3 || matches!(ended, Ok(Ok(()))), "{ended:?}");
    }
    cluster.resolve_all().await;
    assert_eq!(length(&healthy.database).await.unwrap(), NODES);
}

#[test]
fn a_ring_over_all_shards_stays_whole() {
    for seed in 0..15 {
        in_virtual_time(run(seed));
    }
}
