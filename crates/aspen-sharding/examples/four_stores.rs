//! Four stores as one: keys are routed by their partition, and scans are merged in order.
//!
//! `cargo run -p aspen-sharding --example four_stores`

use std::sync::Arc;

use aspen_core::{Key, KeyRange, KeyValueStore, MemoryStore, ScanRequest, Value};
use aspen_sharding::{Router, ShardCount, ShardedStore};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let count = ShardCount::new(4)?;
    let store = ShardedStore::new(count.shards().map(|_| Arc::new(MemoryStore::new())).collect())?;
    for name in ["cherry", "apple", "banana"] {
        store.set(Key::try_from(name)?, Value::default()).await?;
    }
    let page = store.scan(ScanRequest::new(KeyRange::all())).await?;
    let names: Vec<String> = page.entries.iter().map(|entry| entry.key.to_string()).collect();
    assert_eq!(names, ["apple", "banana", "cherry"]);

    // Keys that agree up to a zero byte stay together.
    let (four, five) = (Router::new(count), Router::new(ShardCount::new(5)?));
    assert_eq!(four.shard_for_key(b"alice\0cart"), four.shard_for_key(b"alice\0orders"));

    // A fifth shard takes about a fifth of the keys, and no other key moves.
    let keys = (0..1_000).map(|number| format!("user-{number}").into_bytes());
    let moved = keys.filter(|key| four.shard_for_key(key) != five.shard_for_key(key)).count();
    println!("{moved} of 1,000 keys would move to a fifth shard");
    Ok(())
}
