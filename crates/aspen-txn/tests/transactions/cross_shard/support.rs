//! Helpers of the tests: clusters, clients and values.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::{Key, KeyValueStore, MemoryStore, ShardId, Value, runtime};
use aspen_sharding::{Router, ShardCount};
use aspen_txn::{CommitOptions, CrossShardStore, Database, RunOptions};
use proptest::test_runner::Config as ProptestConfig;

use super::group::Group;
use super::link::{Faults, Link, Process};

/// SplitMix64 (Steele, Lea, Flood, 2014): the same numbers for the same seed.
pub(crate) struct Random(u64);

impl Random {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed)
    }

    pub(crate) fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % limit
    }
}

/// The groups of a store, one for each shard.
#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) groups: Vec<Arc<Group>>,
}

/// A process that uses a cluster.
pub(crate) struct Client {
    pub(crate) process: Arc<Process>,
    pub(crate) store: Arc<CrossShardStore<Link>>,
    pub(crate) database: Database,
}

impl Cluster {
    pub(crate) fn new(shards: usize) -> Self {
        Self { groups: (0..shards).map(|_| Arc::new(Group::new())).collect() }
    }

    pub(crate) fn client(&self, faults: Faults, seed: u64) -> Client {
        let process = Process::new(faults, u16::try_from(self.groups.len()).unwrap(), seed);
        let link =
            |group: &Arc<Group>| Arc::new(Link { group: group.clone(), process: process.clone() });
        let store = CrossShardStore::new(self.groups.iter().map(link).collect()).unwrap();
        let options = CommitOptions { lock_ms: 1_000, ..CommitOptions::default() };
        let store = Arc::new(store.with_options(options).unwrap());
        let options = RunOptions { attempts_max: 1_000, ..RunOptions::default() };
        let database = Database::new(store.clone()).with_options(options).unwrap();
        Client { process, store, database }
    }

    /// A process without faults.
    pub(crate) fn healthy(&self) -> Client {
        self.client(Faults::default(), 1)
    }

    pub(crate) fn router(&self) -> Router {
        Router::new(ShardCount::try_from(self.groups.len()).unwrap())
    }

    /// The group of a key.
    pub(crate) fn group_of(&self, key: &Key) -> &Arc<Group> {
        &self.groups[usize::from(self.router().shard_for_key(key.as_bytes()).get())]
    }

    /// `count` keys with a prefix, each in another shard than the one before it.
    pub(crate) fn keys(&self, prefix: &str, count: usize) -> Vec<Key> {
        let mut keys: Vec<Key> = Vec::new();
        for number in 0.. {
            let next = key(&format!("{prefix}-{number}"));
            let shard = |key: &Key| self.router().shard_for_key(key.as_bytes());
            if keys.last().is_none_or(|last| shard(last) != shard(&next)) {
                keys.push(next);
            }
            if keys.len() == count {
                break;
            }
        }
        keys
    }

    /// Resolves all abandoned transactions, and checks that a bounded number of rounds suffices.
    pub(crate) async fn resolve_all(&self) {
        let healthy = self.healthy();
        for _ in 0..3 {
            runtime::sleep(Duration::from_secs(10)).await;
            self.resolve_held(&healthy).await;
        }
        for (shard, group) in self.groups.iter().enumerate() {
            assert_eq!(group.held(), 0, "shard {shard} still holds transactions");
            assert_eq!(group.store.prepared_transactions(), 0);
        }
    }

    /// Has a process resolve all transactions that hold something, as the leaders of the shards do.
    pub(crate) async fn resolve_held(&self, process: &Client) {
        for (shard, group) in (0..).map(ShardId::new).zip(&self.groups) {
            process.store.resolve(shard, group.store.held_transactions()).await;
        }
    }

    /// A key in each shard.
    pub(crate) fn key_in_each(&self) -> Vec<Key> {
        let shards = 0..u16::try_from(self.groups.len()).unwrap();
        let in_shard = |shard| {
            let mut keys = (0..).map(|number| key(&format!("key-{number}")));
            keys.find(|key| self.router().shard_for_key(key.as_bytes()).get() == shard).unwrap()
        };
        shards.map(in_shard).collect()
    }

    /// The stored value of a key, even if the key is locked.
    pub(crate) async fn stored(&self, key: &Key) -> Option<String> {
        let store: &MemoryStore = &self.group_of(key).store;
        store.get(key.clone()).await.unwrap().map(|entry| text(&entry.value))
    }
}

pub(crate) fn key(text: &str) -> Key {
    Key::try_from(text).unwrap()
}

pub(crate) fn value(text: &str) -> Value {
    Value::try_from(text).unwrap()
}

pub(crate) fn text(value: &Value) -> String {
    String::from_utf8(value.as_bytes().to_vec()).unwrap()
}

pub(crate) fn number(value: Option<Value>) -> i64 {
    value.map_or(0, |value| text(&value).parse().unwrap())
}

pub(crate) fn cases(cases: u32) -> ProptestConfig {
    ProptestConfig { cases, failure_persistence: None, ..ProptestConfig::default() }
}

/// Runs a test with a virtual clock, which advances when all tasks wait.
pub(crate) fn in_virtual_time<T>(test: impl Future<Output = T>) -> T {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().start_paused(true).build().unwrap().block_on(test)
}
