//! Snapshots: long reads of one state, and pins.
//!
//! A transaction should take a few seconds at most. For a report or a backup, use a `Snapshot`. It
//! reads a single revision for as long as the group retains its MVCC history, which is 5 minutes by
//! default (`history_ms` in the node's configuration).
//!
//! ```rust
//! use aspen_core::KeyRange;
//! use aspen_txn::{Database, TransactionError};
//! use futures_util::TryStreamExt;
//!
//! /// Returns the total size of all entries at one revision.
//! async fn total_bytes(database: &Database) -> Result<usize, TransactionError> {
//!     let snapshot = database.snapshot().await?;
//!     let mut entries = snapshot.stream(KeyRange::all());
//!     let mut total = 0;
//!     while let Some(entry) = entries.try_next().await? {
//!         total += entry.len_bytes();
//!     }
//!     Ok(total)
//! }
//! ```
//!
//! A snapshot holds no resources on the servers. Once compaction passes its revision, the next read
//! fails with `Compacted { read_revision, horizon }`, where `horizon` is the compaction revision.
//! This can happen in the middle of a stream; results are never silently omitted. To read the same
//! state from another process, pass `snapshot.position()` to `Database::snapshot_at`.
//!
//! # Pinned snapshots
//!
//! For reads that outlast the history, `Database::pinned_snapshot` pins the revision. It then
//! survives compaction until you release the snapshot, or drop it along with its clones and
//! streams. The method takes the store again, as `Pins`. `MemoryStore` and `Client` implement that
//! trait; for an embedded node, use `db.client()` or `Node::client()`.
//!
//! ```rust
//! use std::sync::Arc;
//!
//! use aspen_core::{KeyRange, KeyValueStore, Pins};
//! use aspen_txn::{Database, RangeQuery, TransactionError};
//! use futures_util::TryStreamExt;
//!
//! /// Passes every entry under a prefix to `keep`, all at one revision, however long that takes.
//! async fn back_up<S>(
//!     store: Arc<S>,
//!     prefix: &str,
//!     mut keep: impl AsyncFnMut(aspen_core::KeyValue),
//! ) -> Result<u64, TransactionError>
//! where
//!     S: KeyValueStore + Pins + 'static,
//! {
//!     let snapshot = Database::new(store.clone()).pinned_snapshot(store).await?;
//!     let query = RangeQuery::new(KeyRange::prefix(prefix.to_owned())).page(500);
//!     let mut entries = snapshot.stream(query);
//!     let mut kept = 0;
//!     while let Some(entry) = entries.try_next().await? {
//!         keep(entry).await;
//!         kept += 1;
//!     }
//!     snapshot.release().await?;
//!     Ok(kept)
//! }
//! ```
//!
//! A pin is part of the replicated state, so it survives restarts, Raft snapshots and leader
//! changes. It is tied to a lease that the `Snapshot` keeps alive. If the process dies or cannot
//! reach the cluster for 30 s, the revision is compacted as usual. `snapshot.is_pinned()` returns
//! whether the pin is known to be held.
//!
//! Below the compaction revision, a pin retains only the version of each key that is visible at the
//! pinned revision. The servers need space for the data that has changed since then. Watches and
//! read conflicts need every later change, so they cannot use a pinned revision below the
//! compaction revision. Pinning requires write permission.
//!
//! # Several shards
//!
//! Taking a snapshot costs two requests per shard, provided that no write arrives between them.
//! After two failed attempts, a node briefly locks the keys against writes. Read rights are enough.
//!
//! `Database::snapshot` covers all keys that the ticket may read. `snapshot_of` and
//! `snapshot_of_ranges` contact only the shards of their ranges, and only writes to those ranges
//! interfere with them. A range within one partition needs a single request. A pinned cross-shard
//! snapshot pins one revision in each shard.
//!
//! `KeyValueStore::scan` needs one state of its whole range, because later pages continue it. For
//! only the first results, use `scan_first`, or `Database::scan` with a limit. They lock nothing
//! because of keys beyond those results.
