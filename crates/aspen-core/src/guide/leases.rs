//! Leases: granting, renewing and revoking.
//!
//! `Client` and `MemoryStore` implement the `Leases` trait. `Node::store()` does not, so use
//! `Node::client()` on an embedded node.
//!
//! ```rust
//! use aspen_core::{Key, KeyValueStore, Leases, MemoryStore, Operation, Value, WriteCommand};
//!
//! # tokio::runtime::Builder::new_current_thread().enable_time().build()?.block_on(async {
//! let store = MemoryStore::new(); // or a `Client`, such as `db.client()`
//!
//! let lease = store.grant(None, 10_000).await?.lease;
//! let (key, value) = (Key::try_from("services/a")?, Value::try_from("10.0.0.1:80")?);
//! let register = Operation::Put { key, value, lease: Some(lease) };
//! store.write(WriteCommand::Batch { operations: vec![register] }).await?;
//!
//! assert_eq!(store.keep_alive(vec![lease]).await?, [Some(10_000)]);
//! store.revoke(lease).await?;
//! assert_eq!(store.get(Key::try_from("services/a")?).await?, None);
//!
//! let (key, value) = (Key::try_from("tokens/1")?, Value::try_from("secret")?);
//! let token = Operation::PutTtl { key, value, ttl_ms: 60_000 };
//! store.write(WriteCommand::Batch { operations: vec![token] }).await?;
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! # })?;
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! ```
//!
//! `Leases::keep_alive` accepts any number of leases and sends them in batches of 1,000.
//!
//! The private lease of a key with its own TTL has an id that is unique only within a shard, so
//! with several shards you must look it up in the key's shard.
//!
//! # Several shards
//!
//! - The keys that `time_to_live` lists include every write acknowledged before the call, but are
//!   not a snapshot. If you do not ask for the keys, their count can miss a recent cross-shard
//!   transaction.
//! - Granting a lease with an explicit id first checks every shard for keys of an earlier lease
//!   with that id, and waits up to 3 seconds for them to be deleted.
//! - Attaching the first key in a shard that does not know the lease yet costs four extra requests.
//!   If all of the keys are in one partition, use `Leases::grant_for`, which picks the home shard
//!   from a key. If another client attaches keys to such a lease in other shards, they can outlast
//!   your revocation by up to the TTL.
//! - If a lease ends after a cross-shard transaction has committed, but before one of its shards
//!   has applied it, that shard applies the lease's puts as deletes. Watches then see no event for
//!   a key that did not exist before.
//! - `LeaseRevocation::revision` is `Revision::OF_SEVERAL_SHARDS` if keys were deleted in more than
//!   one shard.
