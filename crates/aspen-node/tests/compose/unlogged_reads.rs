//! Commits that only read some of their shards.

use std::sync::Arc;

use aspen_client::txn::Database;
use aspen_core::{KeyRange, ShardId, Value, Watch, WatchRequest, WatchUpdate, runtime};

use crate::abandoned::{key_in, until_nothing_is_held};
use crate::cluster::PATIENCE;
use crate::sharding::{machines, start, stop};

#[cfg_attr(not(madsim), tokio::test(flavor = "multi_thread"))]
#[cfg_attr(madsim, madsim::test)]
async fn only_the_written_shards_log_a_wide_transaction_and_a_watch_sees_it_whole() {
    let dir = tempfile::tempdir().unwrap();
    let machines = machines::<1>(&dir);
    let running = start(&machines, 4).await;
    let client = running[0].node.client();
    let keys = [key_in(&client, ShardId::new(2)).await.1, key_in(&client, ShardId::new(3)).await.1];
    let mut watch = client.watch(WatchRequest::new(KeyRange::all())).await.unwrap();
    let mut only_read = running[0].node.groups();
    only_read.retain(|group| group.id().shard_id().is_some_and(|shard| shard.get() < 2));
    let applied = || [0, 1].map(|place| only_read[place].state().applied());
    let before = applied();
    for written in [1, 2] {
        let tx = Database::new(Arc::new(client.clone())).begin();
        tx.get_range(KeyRange::all()).await.unwrap();
        keys[..written].iter().for_each(|key| tx.set(key.clone(), Value::default()).unwrap());
        tx.commit().await.unwrap();
        let events = loop {
            let update = runtime::timeout(PATIENCE, watch.next()).await.unwrap().unwrap();
            if let WatchUpdate::Events { events, .. } = update {
                break events;
            }
        };
        assert_eq!(events.len(), written);
    }
    until_nothing_is_held(&running).await;
    assert_eq!(applied(), before);
    stop(running).await;
}
