//! Coordination: locks, fencing, elections and queues.
//!
//! `db.coordinator()` returns the handle's `Coordinator`. You can also create one over a
//! `MemoryStore` or a `Client`, including the client of an embedded node (`Node::client`).
//!
//! ```rust
//! use std::sync::Arc;
//!
//! use aspen_core::MemoryStore;
//! use aspen_layers::coordination::Coordinator;
//!
//! # tokio::runtime::Builder::new_current_thread().enable_time().build()?.block_on(async {
//! let store = Arc::new(MemoryStore::new()); // or a `Client`
//! let coordinator = Coordinator::new(store);
//! let lock = coordinator.lock("nightly-run")?;
//!
//! let guard = lock.lock().await?;
//! tokio::select! {
//!     () = guard.lost() => println!("stop: another may hold it now"),
//!     () = async { println!("work, with token {}", guard.token()) } => {}
//! }
//! guard.release().await?;
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! # })?;
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! ```
//!
//! Every operation that waits has a variant with a timeout, such as `lock_within`, which fails with
//! `DeadlinePassed`. Dropping the future also cancels the wait. The waiter then leaves the wait
//! queue in the background. If your application exits right afterwards, await
//! `Coordinator::released` first, or other waiters will be blocked until the TTL expires.
//! `Aspen::close` waits for this for up to a second.
//!
//! # Fencing tokens
//!
//! If the resource that a lock protects is a key in the same store, check the token in the
//! transaction:
//!
//! ```rust
//! use std::sync::Arc;
//!
//! use aspen_core::{Key, MemoryStore, Value};
//! use aspen_layers::coordination::{CoordinationError, Coordinator, FencingToken};
//! use aspen_txn::Database;
//!
//! /// Writes the data, unless a later lock holder has already written.
//! async fn write(
//!     database: &Database,
//!     token: FencingToken,
//!     what: Value,
//! ) -> Result<bool, CoordinationError> {
//!     let (fence, data) = (key("file/fence"), key("file/data"));
//!     database
//!         .run(async |tx| {
//!             let newest =
//!                 tx.get(&fence).await?.and_then(|value| value.as_bytes().try_into().ok());
//!             if newest.map_or(0, u64::from_be_bytes) > token.get() {
//!                 return Ok(false);
//!             }
//!             let newest = Value::new(token.get().to_be_bytes().to_vec());
//!             tx.set(fence.clone(), newest.unwrap_or_default())?;
//!             tx.set(data.clone(), what.clone())?;
//!             Ok(true)
//!         })
//!         .await
//! }
//!
//! fn key(name: &str) -> Key {
//!     Key::try_from(name).expect("names are short")
//! }
//!
//! # tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
//! let store = Arc::new(MemoryStore::new());
//! let (database, lock) = (Database::new(store.clone()), Coordinator::new(store).lock("file")?);
//! let first = lock.lock().await?;
//! let old = first.token();
//! first.release().await?; // or the holder was paused and its lease expired
//! let second = lock.lock().await?;
//! assert!(write(&database, second.token(), Value::try_from("second")?).await?);
//! assert!(!write(&database, old, Value::try_from("first, too late")?).await?);
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! # })?;
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! ```
//!
//! # Elections
//!
//! ```rust
//! use std::sync::Arc;
//!
//! use aspen_core::{MemoryStore, Value};
//! use aspen_layers::coordination::Coordinator;
//! use futures_util::TryStreamExt;
//!
//! # tokio::runtime::Builder::new_current_thread().enable_time().build()?.block_on(async {
//! let election = Coordinator::new(Arc::new(MemoryStore::new())).election("db")?;
//! let mut leaders = election.observe();
//!
//! let leadership = election.campaign(Value::try_from("10.0.0.1")?).await?;
//! let seen = leaders.try_next().await?.expect("the stream goes on");
//! assert_eq!((seen.token, seen.value), (leadership.token(), Value::try_from("10.0.0.1")?));
//!
//! leadership.proclaim(Value::try_from("10.0.0.1, ready")?).await?;
//! assert_eq!(
//!     leaders.try_next().await?.map(|leader| leader.value),
//!     Some(Value::try_from("10.0.0.1, ready")?)
//! );
//! leadership.resign().await?;
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! # })?;
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! ```
//!
//! # Queues
//!
//! ```rust
//! use std::sync::Arc;
//! use std::time::Duration;
//!
//! use aspen_core::{MemoryStore, Value};
//! use aspen_layers::coordination::{Coordinator, QueueOptions};
//!
//! # tokio::runtime::Builder::new_current_thread().enable_time().build()?.block_on(async {
//! let options = QueueOptions { visibility: Duration::from_secs(60), attempts_max: 3 };
//! let queue = Coordinator::new(Arc::new(MemoryStore::new())).queue("mails", options)?;
//! queue.enqueue(Value::try_from("to: alice")?).await?;
//!
//! let message = queue.dequeue().await?; // hidden from other consumers for a minute
//! message.extend(Duration::from_secs(120)).await?; // ask for more time
//! message.ack().await?; // never delivered again
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! # })?;
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! ```
//!
//! `crates/aspen-layers/examples/job_queue.rs` is a complete example, with workers that crash and
//! jobs that always fail.
//!
//! # Keys
//!
//! A primitive's keys have the form `PREFIX KIND/NAME 00 …`. The prefix is `coordination/` unless
//! you set another with `Coordinator::with_prefix`. The bytes before the zero byte form the
//! partition, so one transaction can touch all of a primitive's keys.
//!
//! Keys that represent something held are deleted with their lease. The value of a counter,
//! sequence or rate limiter, a semaphore's number of permits and a queue's messages persist.
//!
//! # Costs
//!
//! | Operation | Writes | Other round trips |
//! |---|---|---|
//! | acquiring a free lock | 2: the lease and the wait queue entry | none |
//! | `try_lock` | 2 | 2 reads |
//! | waiting for a lock | the same 2 | 2 reads and a watch, repeated for each predecessor |
//! | releasing | 1 | none |
//! | holding | – | a keep-alive every third of the TTL |
//! | acquiring a semaphore permit | 2 | 3 reads |
//! | adding to a counter, or allocating a sequence block | 1 | none |
//! | one message, from `enqueue` to `ack` | 3 | 5 reads, or 6 while other messages are in flight |
//! | one rate limiter decision | 1, or none if denied | 1 read |
