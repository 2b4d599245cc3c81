//! Concurrent transfers between accounts in three shards, through a store that wraps another.
//!
//! `cargo run -p aspen-txn --example transfers`

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use aspen_core::pacing::{Clients, ClusterLatencies};
use aspen_core::turn::Turns;
use aspen_core::{
    Key, KeyRange, KeyValueStore, MemoryStore, Position, ReadError, ReadReply, ReadRequest,
    ScanPage, ScanRequest, ShardId, Shards, TransactionOutcome, Value, WriteCommand, WriteError,
};
use aspen_txn::{CrossShardStore, Database, conformance};
use futures_util::future::try_join_all;

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome<()> {
    let shards = CrossShardStore::new((0..3).map(|_| Arc::new(MemoryStore::new())).collect())?;
    let store = Arc::new(Counting { inner: Arc::new(shards), writes: Arc::default() });
    let database = Database::new(store.clone());
    for name in ["ann", "bob", "cid"] {
        store.set(account(name)?, Value::try_from("100")?).await?;
    }
    let pairs = [("ann", "bob"), ("bob", "cid"), ("cid", "ann"), ("ann", "cid")];
    try_join_all(pairs.map(|(from, to)| transfer(&database, from, to, 10))).await?;

    let accounts = KeyRange::prefix("account/");
    let page = database.snapshot_of(&accounts).await?.get_range(accounts).await?;
    let balances = page.entries.iter().map(|entry| balance(&entry.value));
    assert_eq!(balances.collect::<Outcome<Vec<_>>>()?, [90, 100, 110]);
    println!("{} plain writes", store.writes.load(Ordering::Relaxed));
    Ok(conformance::check(store).await?)
}

async fn transfer(database: &Database, from: &str, to: &str, amount: i64) -> Outcome<()> {
    // The closure runs again if an account changes before the commit.
    database
        .run(async |tx| {
            for (key, change) in [(account(from)?, -amount), (account(to)?, amount)] {
                let before = balance(&tx.get(&key).await?.ok_or("no such account")?)?;
                tx.set(key, Value::new((before + change).to_string())?)?;
            }
            Ok(())
        })
        .await
}

fn account(name: &str) -> Outcome<Key> {
    Ok(Key::new(format!("account/{name}"))?)
}

fn balance(value: &Value) -> Outcome<i64> {
    Ok(std::str::from_utf8(value.as_bytes())?.parse()?)
}

/// Counts calls of `write`. Cross-shard commits go through `shards` instead.
struct Counting {
    inner: Arc<dyn KeyValueStore>,
    writes: Arc<AtomicU64>,
}

#[async_trait::async_trait]
impl KeyValueStore for Counting {
    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        self.writes.fetch_add(1, Ordering::Relaxed);
        self.inner.write(command).await
    }

    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        self.inner.read(request).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.inner.scan(request).await
    }

    fn sole_shard(&self, range: &KeyRange) -> Option<ShardId> {
        self.inner.sole_shard(range)
    }

    // The other methods have defaults, but a wrapper loses features unless it forwards them.

    async fn scan_first(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        self.inner.scan_first(request).await
    }

    async fn learn_shards(&self) -> Result<(), ReadError> {
        self.inner.learn_shards().await
    }

    fn shards(&self) -> Option<&dyn Shards> {
        self.inner.shards()
    }

    fn turns(&self, shard: ShardId) -> Option<&dyn Turns> {
        self.inner.turns(shard)
    }

    async fn latencies(&self, clients: Clients) -> Option<ClusterLatencies> {
        self.inner.latencies(clients).await
    }

    fn cluster_time_ms(&self) -> u64 {
        self.inner.cluster_time_ms()
    }

    async fn with_fixed_shards(
        &self,
        position: Option<&Position>,
    ) -> Result<Option<Arc<dyn KeyValueStore>>, ReadError> {
        let wrap = |inner| Arc::new(Self { inner, writes: self.writes.clone() }) as _;
        Ok(self.inner.with_fixed_shards(position).await?.map(wrap))
    }
}
