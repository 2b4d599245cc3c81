//! Watches: revisions, positions and batches.
//!
//! `Client` and `MemoryStore` implement the `Watch` trait. `Node::store()` does not, so use
//! `Node::client()` on an embedded node.
//!
//! ```rust
//! use aspen_core::{Key, KeyRange, KeyValueStore, MemoryStore, Value};
//! use aspen_core::{Watch, WatchChange, WatchRequest, WatchUpdate};
//!
//! # tokio::runtime::Builder::new_current_thread().enable_time().build()?.block_on(async {
//! let store = MemoryStore::new(); // or a `Client`, such as `db.client()`
//!
//! let mut stream = store.watch(WatchRequest::new(KeyRange::prefix("config/"))).await?;
//! store.set(Key::try_from("config/theme")?, Value::try_from("dark")?).await?;
//!
//! if let WatchUpdate::Events { revision, events } = stream.next().await? {
//!     for event in events {
//!         match event.change {
//!             WatchChange::Put(entry) => {
//!                 println!("{revision}: {} is {:?}", entry.key, entry.value);
//!             }
//!             WatchChange::Delete { key, .. } => println!("{revision}: {key} is gone"),
//!         }
//!     }
//! }
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! # })?;
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! ```
//!
//! Without `from`, `Watch::watch` returns once a node has confirmed the current revision. Every
//! change acknowledged after that is delivered. Any node can serve a watch. The client prefers the
//! leader, which sees changes first, and falls back to other nodes if the leader does not respond.
//!
//! # Positions
//!
//! `WatchStream::position()` returns the point up to which the stream has been consumed. You can
//! store it as text (`17`, or `0:17,3:42` with several shards) or as bytes (`encode`).
//! `Watch::watch_after` resumes from a position without gaps or duplicates, even in another
//! process.
//!
//! A `Snapshot` also has a position. `snapshot_and_watch` calls `Database::snapshot_of` and then
//! watches after that snapshot's position, and you can do the same with the lower-level API. The
//! snapshot must cover the watched range.
//!
//! ```rust
//! use aspen_core::{Key, KeyRange, KeyValueStore, MemoryStore, Position, Value};
//! use aspen_core::{Watch, WatchRequest, WatchUpdate};
//!
//! # tokio::runtime::Builder::new_current_thread().enable_time().build()?.block_on(async {
//! let store = MemoryStore::new();
//! let request = WatchRequest::new(KeyRange::prefix("jobs/"));
//! let stream = store.watch(request.clone()).await?;
//! let saved = stream.position().expect("a watch knows where it began").to_string();
//! drop(stream);
//!
//! store.set(Key::try_from("jobs/1")?, Value::try_from("new")?).await?;
//! let position: Position = saved.parse()?;
//! let mut resumed = store.watch_after(request, &position).await?;
//! assert!(matches!(resumed.next().await?, WatchUpdate::Events { .. }));
//! assert!(position < resumed.position().expect("it has delivered a change"));
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! # })?;
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! ```
//!
//! # Several shards
//!
//! Each shard has its own revisions, so a cross-shard watch uses positions instead:
//!
//! - `WatchRequest::from` (`--rev`) is rejected as `Invalid`. Use `watch_after`, which takes one
//!   revision per shard.
//! - `Progress` and cross-shard `Events` carry `Revision::OF_SEVERAL_SHARDS`. Use the stream's
//!   position to track progress.
//!
//! The store returned by `Client::shard` or `Client::shard_for_key` is permanently bound to one
//! shard. After a resize, its watches deliver the remaining changes and then fail with
//! `WatchError::Moved`.
//!
//! # Batches
//!
//! `WatchStream::next` returns one update at a time. At high write rates `next_batch` is cheaper:
//! it returns all updates that arrived together, and watches of the same keys share them without
//! copying.
//!
//! ```rust
//! use aspen_core::{Key, KeyRange, KeyValueStore, MemoryStore, Value};
//! use aspen_core::{Watch, WatchRequest, WatchUpdate};
//!
//! # tokio::runtime::Builder::new_current_thread().enable_time().build()?.block_on(async {
//! let store = MemoryStore::new();
//! let mut stream = store.watch(WatchRequest::new(KeyRange::prefix("jobs/"))).await?;
//! store.set(Key::try_from("jobs/1")?, Value::try_from("new")?).await?;
//!
//! let mut changes = 0;
//! for update in &stream.next_batch().await? {
//!     if let WatchUpdate::Events { events, .. } = update {
//!         changes += events.len();
//!     }
//! }
//! assert_eq!(changes, 1);
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! # })?;
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! ```
//!
//! You can mix calls to the two methods. Holding any event of a batch keeps the whole batch in
//! memory, so copy out the events that you keep for a long time. Iterating by value (`for event in
//! events`) does this, without copying the keys and values themselves.
//!
//! # Slow readers
//!
//! Buffering is bounded. A client's identical watches share a buffer of 4 MiB, plus one response
//! from the node (about 1 MiB). Each change counts as 256 bytes in addition to its key and value.
//!
//! A slow reader uses no more memory than that, does not delay other readers and loses no changes.
//! When the buffer overflows, the slowest reader's updates are dropped. That reader receives
//! `Lagging { resume }`, followed by the dropped updates, which are replayed from history.
//! `Lagging` is not an error: ignore it, or use it to skip outdated work.
//!
//! # Costs
//!
//! * For each shard, all of a client's watches share one session with one node. A session supports
//!   up to 100,000 watches, and a node up to 200,000.
//! * A client's watches are identical if they have the same range, filter, previous-value and
//!   progress options. The node sees them as a single watch of about 300 bytes, and each change is
//!   looked up, sent, decoded and buffered only once. A watch that starts at a past revision stays
//!   separate until it has caught up.
//! * Watches of overlapping ranges share less. Each change is sent once per session, with a list of
//!   the watches it matches.
//! * A change that matches a thousand watches wakes a thousand readers. If a delivery wakes far
//!   more readers than it has changes, the client lets changes accumulate before fetching more: for
//!   10 µs per reader, up to 50 ms. This never delays a client with a hundred watches or fewer.
//! * `with_previous()` costs a history read per event. With `with_progress()`, an idle session gets
//!   a response every second instead of every ten seconds.
//! * If a node is at its limit, a new watch fails with `TooMany`. Other watches are unaffected.
