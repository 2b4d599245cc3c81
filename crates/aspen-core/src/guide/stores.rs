//! Stores: the `KeyValueStore` trait and its errors.
//!
//! `Node::store`, a client from `Client::connect` and `MemoryStore` all implement the
//! `KeyValueStore` trait. That trait has no watches, leases or SQL; on an embedded node, use
//! `Node::client` for those. `MemoryStore`, in `aspen-core`, needs no disk or network and is meant
//! for tests. `MemoryController` is its counterpart for code that changes cluster membership
//! through `ClusterController`.
//!
//! ```rust
//! use aspen_core::{Key, KeyRange, KeyValueStore, MemoryStore, ScanRequest, Value, WriteCommand};
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     work(&MemoryStore::new()).await
//! }
//!
//! async fn work(store: &dyn KeyValueStore) -> Result<(), Box<dyn std::error::Error>> {
//!     let key = Key::try_from("greeting")?;
//!     store.set(key.clone(), Value::try_from("hello")?).await?;
//!     let found = store.get(key.clone()).await?;
//!
//!     // Write only if the value is still the one that was read.
//!     let swap = WriteCommand::CompareAndSwap {
//!         key,
//!         expected: found.map(|kv| kv.value),
//!         value: Value::try_from("hello again")?,
//!     };
//!     assert!(store.write(swap).await?.succeeded);
//!
//!     // Scan page by page. All pages are read at the same revision.
//!     let mut request = ScanRequest::new(KeyRange::prefix("greet"));
//!     loop {
//!         let page = store.scan(request.clone()).await?;
//!         for entry in &page.entries {
//!             println!("{} = {:?}", entry.key, entry.value);
//!         }
//!         match page.cursor {
//!             Some(cursor) => request.cursor = Some(cursor),
//!             None => break,
//!         }
//!     }
//!     Ok(())
//! }
//! ```
//!
//! `crates/aspen-node/examples/embedded.rs` starts one node with `NodeBuilder`, and
//! `crates/aspen-node/examples/three_nodes.rs` starts a three-node cluster in one process.
//!
//! A node that is the only member of a shard serves reads from memory on the caller's thread, and
//! any replica does so for stale reads. The entries of a page share memory with the node's block
//! cache, so copy any that you keep for a long time.
//!
//! # Errors
//!
//! Each crate has its own error types. Those of store operations, such as `ReadError` and
//! `WriteError`, have a `kind()` that returns an `ErrorKind`; some others, such as `StartError` and
//! `InvalidKey`, do not. A `WriteError` also reports whether the write may have happened, as
//! `Applied::No` or `Applied::Maybe`. When the outcome of a write is unknown, the client retries it
//! until the deadline (10 s by default), within a session that deduplicates retries. It returns
//! `Maybe` if the outcome is still unknown at the deadline, or if the shard has dropped the session
//! or the result.
