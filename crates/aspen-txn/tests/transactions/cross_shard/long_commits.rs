//! Commits that take longer than the lock timeout.

use std::time::Duration;

use aspen_core::{KeyValueStore, ShardId, WriteCommand, runtime};
use aspen_txn::CrossShardStore;

use super::metered::Metered;
use super::support::{in_virtual_time, value};

/// Returns whether a write commits if its decide takes 15 s, and overdue locks are resolved.
async fn commits(value_bytes: usize) -> bool {
    let Metered { shards, keys, .. } = Metered::new(2);
    shards.iter().for_each(|shard| shard.meter.lock().decide_delay = Duration::from_secs(15));
    let store = CrossShardStore::new(shards.clone()).unwrap();
    let resolve_overdue = async {
        loop {
            runtime::sleep(Duration::from_millis(100)).await;
            for (id, shard) in (0..).map(ShardId::new).zip(&shards) {
                for lock in shard.store.held_transactions() {
                    runtime::sleep(Duration::from_millis(lock.lock_ms)).await;
                    store.resolve(id, vec![lock]).await;
                }
            }
        }
    };
    let pairs = keys.into_iter().map(|key| (key, value(&"v".repeat(value_bytes)))).collect();
    tokio::select! {
        biased;
        written = store.write(WriteCommand::SetMulti { pairs }) => written.is_ok(),
        never = resolve_overdue => never,
    }
}

#[test]
fn only_a_large_transaction_gets_a_longer_lock_timeout() {
    assert!(in_virtual_time(commits(500_000)));
    assert!(!in_virtual_time(commits(10)));
}

#[test]
fn a_large_commit_renews_its_locks_while_every_shard_accepts_that() {
    for (bytes, refuses_hints, renewals) in [(5_000, false, 15), (5_000, true, 1), (10, false, 0)] {
        in_virtual_time(async move {
            let Metered { shards, keys, .. } = Metered::new(2);
            for shard in &shards {
                shard.meter.lock().decide_delay = Duration::from_millis(15_500);
            }
            shards[0].meter.lock().refuses_hints = refuses_hints;
            let store = CrossShardStore::new(shards.clone()).unwrap();
            let pairs = keys.into_iter().map(|key| (key, value(&"v".repeat(bytes)))).collect();
            store.write(WriteCommand::SetMulti { pairs }).await.unwrap();
            runtime::sleep(Duration::from_secs(5)).await;
            shards.iter().for_each(|shard| assert_eq!(shard.meter.lock().renewals, renewals));
        });
    }
}
