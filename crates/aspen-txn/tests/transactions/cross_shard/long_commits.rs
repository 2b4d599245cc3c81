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
