//! The check for a partition that holds most of a store.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_client::sharding::partition;
use aspen_client::sharding::placement::dominant_shard;
use aspen_client::txn::Database;
use aspen_core::{Consistency, Key, KeyRange, KeyValueStore, ScanRequest, ShardId, runtime};
use aspen_layers::Namespace;
use aspen_layers::directory::DirectoryLayer;
use futures_util::future::join_all;

use super::finding::Finding;
use super::finding::Severity::Note;
use crate::cluster_sample::{ClusterSample, REPORTS_TIMEOUT};
use crate::key_names::possible_namespaces;
use crate::text;

/// A partition that fills a page is large.
const PAGE_BYTES: usize = 512 * 1024;
const PAGE_KEYS: u32 = 5_000;

/// Limits the load that the search puts on the shard.
const SEARCH_PAGES_MAX: usize = 256;
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);

const PARTITIONS_NAMED_MAX: usize = 3;

/// Names only the shard.
pub(super) fn examine_sizes(sample: &ClusterSample) -> Option<Finding> {
    Some(finding(dominant(sample)?, "`aspen doctor` looks for its largest partition"))
}

/// Also reads from the shard, to name the partition.
pub(super) async fn examine_keys(client: &Client, sample: &ClusterSample) -> Option<Finding> {
    let (dominant, mut large) = (dominant(sample)?, VecDeque::new());
    let searching = async { search(&client.shard(dominant.0).await.ok()?, &mut large).await };
    let is_complete = runtime::timeout(SEARCH_TIMEOUT, searching).await == Ok(Some(()));
    let database = Database::new(Arc::new(client.clone()));
    let named: Vec<_> =
        large.iter().take(PARTITIONS_NAMED_MAX).map(|key| name(&database, key)).collect();
    let names = join_all(named).await.join(", ");
    let detail = match (is_complete, large.is_empty()) {
        // Its files hold history or free pages.
        (true, true) => return None,
        (true, false) => format!("its largest partition is {names}"),
        (false, false) => format!("its large partitions include {names}"),
        (false, true) => "a short search did not reach its largest partition".to_owned(),
    };
    Some(finding(dominant, &detail))
}

/// Names a key's partition. That of a collection is a number, which says nothing without its path.
async fn name(database: &Database, key: &Key) -> String {
    let path = runtime::timeout(REPORTS_TIMEOUT, directory_of(database, key)).await.ok().flatten();
    let owner = path.map(|path| format!(" of the collection or directory {path:?}"));
    format!("\"{}\"{}", text::excerpt(partition(key.as_bytes()), 120), owner.unwrap_or_default())
}

async fn directory_of(database: &Database, key: &Key) -> Option<String> {
    for namespace in possible_namespaces(key.as_bytes()) {
        if let Some(path) = directory_in(database, &namespace, key).await {
            return Some(path);
        }
    }
    None
}

async fn directory_in(database: &Database, namespace: &Namespace, key: &Key) -> Option<String> {
    let (directories, tx) = (DirectoryLayer::in_namespace(namespace), database.begin());
    let all = directories.descendants(&tx, Vec::new()).await.ok()?;
    let found = all.iter().find(|it| key.as_bytes().starts_with(it.subspace().prefix()))?;
    Some(found.path().join("/"))
}

/// Returns the dominant shard and its share of the store in percent.
fn dominant(sample: &ClusterSample) -> Option<(ShardId, u64)> {
    let size = |group| Some(sample.loads().find(|load| load.group == group)?.state_bytes);
    let shards = &sample.status.shards.as_ref()?.shards;
    let sizes: Vec<u64> = shards.iter().map(|shard| size(shard.group)).collect::<Option<_>>()?;
    Some((dominant_shard(&sizes)?, 100 * sizes.iter().max()? / sizes.iter().sum::<u64>()))
}

fn finding((shard, percent): (ShardId, u64), detail: &str) -> Finding {
    let problem = format!("shard {shard} holds {percent} % of the store; {detail}");
    let action = "a partition is never split, so more shards or nodes do not help. Copy a \
                  collection into one created with `--placement local:64` or `global`; make other \
                  keys differ before their first zero byte";
    Note.of("large_partition", problem, action)
}

/// Finds the large partitions, and then reads them in turn until only one has keys left. `large`
/// holds the last key read of each. Returns `None` if the search is incomplete.
async fn search(shard: &dyn KeyValueStore, large: &mut VecDeque<Key>) -> Option<()> {
    let end_of_partition = |key: &Key| [partition(key.as_bytes()), &[1]].concat();
    let mut unseen = Some(KeyRange::all());
    for _ in 0..SEARCH_PAGES_MAX {
        if let Some(range) = unseen.take() {
            let Some((first, last)) = full_page(shard, range).await? else { continue };
            if partition(first.as_bytes()) == partition(last.as_bytes()) {
                unseen = Some(KeyRange::from_key(end_of_partition(&last)));
                large.push_back(last);
            } else {
                unseen = Some(KeyRange::from_key(last.successor()));
            }
        } else if large.len() > 1 {
            let rest = KeyRange::half_open(large[0].successor(), end_of_partition(&large[0]));
            let page = full_page(shard, rest).await?;
            large.pop_front();
            large.extend(page.map(|(_, last)| last));
        } else {
            return Some(());
        }
    }
    None
}

/// Reads a page. If more keys follow it, returns its first and its last key.
async fn full_page(shard: &dyn KeyValueStore, range: KeyRange) -> Option<Option<(Key, Key)>> {
    let (limit, bytes_max, consistency) = (PAGE_KEYS, PAGE_BYTES, Consistency::Stale);
    let request = ScanRequest { limit, bytes_max, consistency, ..ScanRequest::new(range) };
    let page = shard.scan(request).await.ok()?;
    let first = page.entries.first().map(|entry| entry.key.clone());
    Some(first.zip(page.cursor.map(|cursor| cursor.last_key)))
}

#[cfg(test)]
mod tests {
    use aspen_core::{MemoryStore, Value};

    use super::*;

    #[tokio::test]
    async fn a_partition_is_named_with_its_directory() {
        let database = Database::new(Arc::new(MemoryStore::new()));
        for namespace in ["", "tenant/"] {
            let layer = DirectoryLayer::in_namespace(&Namespace::new(namespace).unwrap());
            let create = async |tx| layer.create(&tx, ["shop", "orders"], b"x").await;
            let created = database.run(create).await.unwrap();
            let key = Key::new(created.subspace().prefix().to_vec()).unwrap();
            assert!(name(&database, &key).await.ends_with("directory \"shop/orders\""));
        }
        assert_eq!(name(&database, &Key::new("logs\0a").unwrap()).await, "\"logs\"");
    }

    #[tokio::test]
    async fn the_search_finds_the_partition_with_the_most_bytes() {
        let store = MemoryStore::new();
        let largest_after = async |name: &str, keys: u32, value_bytes: usize| {
            let value = Value::new(vec![0; value_bytes]).unwrap();
            for number in 0..keys {
                store
                    .set(Key::new(format!("{name}{number}")).unwrap(), value.clone())
                    .await
                    .unwrap();
            }
            let mut large = VecDeque::new();
            search(&store, &mut large).await.unwrap();
            large.iter().map(|key| partition(key.as_bytes()).to_vec()).collect::<Vec<_>>()
        };
        assert!(largest_after("a", 20, 100_000).await.is_empty());
        assert_eq!(largest_after("b\0", 200, 10_000).await, [b"b"]);
        assert_eq!(largest_after("c\0", 60, 100_000).await, [b"c"]);
        assert_eq!(largest_after("d\0", 20, 100_000).await, [b"c"]);
    }
}
