//! Transactions: ranges, versionstamps, conflicts and retry options.
//!
//! A `Database` behaves the same over any `KeyValueStore`: a `MemoryStore`, an embedded node or a
//! remote cluster.
//!
//! ```rust
//! use std::sync::Arc;
//!
//! use aspen_core::{Key, KeyValueStore, MemoryStore, Value};
//! use aspen_txn::{Database, TransactionError};
//!
//! /// Returns 1, 2, 3 and so on, never the same number twice.
//! async fn next_number(store: Arc<dyn KeyValueStore>) -> Result<u64, TransactionError> {
//!     let database = Database::new(store);
//!     database
//!         .run(|tx| async move {
//!             let counter = Key::try_from("counter")?;
//!             let last = tx.get(&counter).await?;
//!             let last = last.and_then(|value| value.as_bytes().try_into().ok());
//!             let next = last.map_or(0, u64::from_be_bytes) + 1;
//!             tx.set(counter, Value::new(next.to_be_bytes().to_vec())?)?;
//!             Ok(next)
//!         })
//!         .await
//! }
//!
//! # tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
//! let store = Arc::new(MemoryStore::new()); // or a `Client`
//! assert_eq!(next_number(store.clone()).await?, 1);
//! assert_eq!(next_number(store).await?, 2);
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! # })?;
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! ```
//!
//! # Running a transaction
//!
//! `Database::run` calls the closure with a new `Transaction` and commits its writes. After a
//! transient failure it calls the closure again, so pass results out through the return value
//! rather than through side effects. Clones of `tx` refer to the same transaction, and its
//! operations may run concurrently.
//!
//! The closure can use any error type that implements `From<TransactionError>`. To abort the
//! transaction, return an error: nothing is written, and `run` returns that error. If the compiler
//! cannot infer the error type, spell it out with `Ok::<_, TransactionError>(())`.
//!
//! ```rust
//! use aspen_core::{Key, Value};
//! use aspen_txn::{Database, TransactionError};
//!
//! #[derive(Debug)]
//! enum TransferError {
//!     TooLittle,
//!     Transaction(TransactionError),
//! }
//!
//! impl From<TransactionError> for TransferError {
//!     fn from(error: TransactionError) -> Self {
//!         Self::Transaction(error)
//!     }
//! }
//!
//! fn amount(value: Option<Value>) -> u64 {
//!     let bytes = value.and_then(|value| value.as_bytes().try_into().ok());
//!     bytes.map_or(0, u64::from_be_bytes)
//! }
//!
//! fn value(amount: u64) -> Value {
//!     Value::try_from(bytes::Bytes::copy_from_slice(&amount.to_be_bytes())).unwrap_or_default()
//! }
//!
//! async fn transfer(
//!     database: &Database,
//!     from: &Key,
//!     to: &Key,
//!     sum: u64,
//! ) -> Result<(), TransferError> {
//!     database
//!         .run(async |tx| {
//!             let mut found = tx.get_many(&[from.clone(), to.clone()]).await?.into_iter();
//!             let source = amount(found.next().flatten());
//!             let target = amount(found.next().flatten());
//!             let rest = source.checked_sub(sum).ok_or(TransferError::TooLittle)?;
//!             tx.set(from.clone(), value(rest))?;
//!             tx.set(to.clone(), value(target + sum))?;
//!             Ok(())
//!         })
//!         .await
//! }
//! ```
//!
//! # Reads
//!
//! The first read is linearizable and fixes the transaction's *read revision*. Later reads see the
//! state at that revision, regardless of concurrent commits. A write-only transaction needs no read
//! revision and takes a single round trip. With several shards, each has its own read revision.
//! Read keys with one `get_many` where you can: it asks all their shards in a single round trip.
//!
//! A `RangeQuery` consists of a range, an order (`reverse()`), a limit on the total number of
//! results (`limit(n)`) and a page size (`page(n)`, 1,000 by default and at most 10,000). Pages are
//! also capped at 4 MiB, so a page can be shorter than requested. Keep reading until `next` is
//! `None`, or use a stream:
//!
//! ```rust
//! use aspen_core::{Key, KeyRange, Value};
//! use aspen_txn::{RangeQuery, Transaction, TransactionError};
//! use futures_util::TryStreamExt;
//!
//! /// Returns the latest events, newest first.
//! async fn newest(tx: &Transaction) -> Result<Vec<(Key, Value)>, TransactionError> {
//!     let query = RangeQuery::new(KeyRange::prefix("events/")).reverse().limit(20);
//!     tx.stream(query).try_collect().await
//! }
//!
//! /// Counts the keys in a range, in pages of 10,000.
//! async fn count(tx: &Transaction, range: KeyRange) -> Result<usize, TransactionError> {
//!     let (mut count, mut next) = (0, Some(RangeQuery::new(range).page(10_000)));
//!     while let Some(query) = next {
//!         let page = tx.get_range(query).await?;
//!         count += page.entries.len();
//!         next = page.next;
//!     }
//!     Ok(count)
//! }
//! ```
//!
//! **A transaction reads its own writes.** Both point reads and range reads reflect its sets,
//! deletes, range deletes and atomic operations. The client buffers writes until the commit, when
//! they all become visible to others at once.
//!
//! # Atomic operations
//!
//! ```rust
//! use aspen_core::{AtomicOperation, Key, Value};
//! use aspen_txn::{Database, TransactionError};
//!
//! async fn count_visit(database: &Database, page: &Key) -> Result<(), TransactionError> {
//!     let one = AtomicOperation::Add(Value::new(1u64.to_le_bytes().to_vec())?);
//!     database.run(async |tx| tx.atomic(page.clone(), one.clone())).await
//! }
//! ```
//!
//! An atomic operation counts as a put. It advances `version` and `mod_revision` even if the value
//! is unchanged, and it preserves the key's lease. `CompareAndClear` is either a delete or a no-op.
//!
//! # Versionstamps
//!
//! A `Versionstamp` encodes a transaction's revision as ten bytes that sort in commit order: the
//! revision in eight big-endian bytes, then two zero bytes. `set_versionstamped` writes it over a
//! placeholder of ten zero bytes in the key or the value. This lets many clients append to a log or
//! queue without conflicts:
//!
//! ```rust
//! use aspen_core::{Key, KeyRange, StampPosition, Value, Versionstamp};
//! use aspen_txn::{Database, RangeQuery, TransactionError};
//!
//! /// Appends a job and returns its versionstamp.
//! async fn push(
//!     database: &Database,
//!     job: &Value,
//! ) -> Result<Option<Versionstamp>, TransactionError> {
//!     let committed = database
//!         .run_committed(async |tx| {
//!             let mut key = b"queue/".to_vec();
//!             let position = StampPosition::Key(6);
//!             key.extend_from_slice(&Versionstamp::PLACEHOLDER);
//!             tx.set_versionstamped(Key::new(key)?, job.clone(), position)?;
//!             Ok::<_, TransactionError>(())
//!         })
//!         .await?;
//!     Ok(committed.versionstamp())
//! }
//!
//! /// Removes and returns the oldest job.
//! async fn pop(database: &Database) -> Result<Option<Value>, TransactionError> {
//!     database
//!         .run(async |tx| {
//!             let oldest = RangeQuery::new(KeyRange::prefix("queue/")).limit(1);
//!             let Some((key, job)) = tx.get_range(oldest).await?.entries.pop() else {
//!                 return Ok(None);
//!             };
//!             tx.delete(key)?;
//!             Ok(Some(job))
//!         })
//!         .await
//! }
//! ```
//!
//! The stamp is unknown until the commit. Within the transaction, reading a stamped value, or the
//! part of the key space where a stamped key may land, fails with `TransactionError::Unreadable`.
//! The keys before that part remain readable.
//!
//! All stamped keys of a transaction get the same stamp, so distinguish them by the bytes that
//! follow it. They are written after the transaction's other writes. With several shards, stamps
//! are comparable only within one log.
//!
//! # Conflicts
//!
//! The commit validates every read against the current state:
//!
//! - A **key** must still have the same `mod_revision`. Comparing versions would not be enough,
//!   because a key that is deleted and recreated starts at version 1 again. A key that was absent
//!   must still be absent.
//! - In a **range**, no key may have been created, modified or deleted since the read revision,
//!   which rules out phantoms. Only the part that was read is checked: up to the last result if a
//!   limit cut the page short, or to the end of the range if the page exhausted it. For a stream,
//!   the pages fetched so far are checked.
//! - A read that is served entirely from the transaction's **own writes**, such as a key it set or
//!   a range it cleared, is not checked. If excluding these keys would split a page's range into
//!   more than 64 parts, they count as read.
//! - **Writes** never conflict with other writes. If two transactions set the same key without
//!   reading it, both commit, one after the other.
//!
//! With one shard, committing a read-only transaction sends no request. All of its reads saw the
//! read revision, which was the latest when the transaction began.
//!
//! `add_read_conflict_key` and `add_read_conflict_range` make the commit check keys and ranges that
//! you have not read. There is no equivalent for writes: to make the readers of a key conflict,
//! write the key.
//!
//! # Snapshot reads
//!
//! Reads through `tx.snapshot()` see the same revision and the transaction's own writes, but are
//! not checked at the commit. Use them for hints, such as where to look or the rough size of a
//! counter. The transaction's writes must be correct even if these reads are stale or, with several
//! shards, inconsistent.
//!
//! ```rust
//! use aspen_core::{Key, KeyRange, Value};
//! use aspen_txn::{RangeQuery, Transaction, TransactionError};
//!
//! /// Claims any free seat. Only the chosen seat is checked at the commit, so claims of different
//! /// seats do not conflict.
//! async fn claim(tx: &Transaction, who: Value) -> Result<Option<Key>, TransactionError> {
//!     let free = RangeQuery::new(KeyRange::prefix("free/")).page(100);
//!     let candidates = tx.snapshot().get_range(free).await?.entries;
//!     let chosen = aspen_core::runtime::random_u64() as usize % candidates.len().max(1);
//!     let Some((seat, _)) = candidates.into_iter().nth(chosen) else { return Ok(None) };
//!     tx.add_read_conflict_key(&seat).await?;
//!     tx.delete(seat.clone())?;
//!     let taken = [b"taken/", &seat.as_bytes()[5..]].concat();
//!     tx.set(Key::new(taken)?, who)?;
//!     Ok(Some(seat))
//! }
//! ```
//!
//! # Retries
//!
//! `run` retries after `Conflict`, `Compacted` and `TooOld`, and after a `Read` or `Commit` error
//! of a transient kind. Unless it gets a turn, it waits for a backoff that starts at 5 ms and
//! doubles up to 1 s. A store that wraps a client must forward `KeyValueStore::turns` and
//! `Shards::try_commit` for its transactions to get turns.
//!
//! `run` retries after `CommitUnknown` only if the closure is declared idempotent:
//!
//! ```rust
//! use aspen_core::{AtomicOperation, InvalidRequest, Key, Value};
//! use aspen_txn::{Database, RunOptions, TransactionError};
//!
//! /// Options belong to the `Database`, not the store, so create one for each set of options.
//! fn idempotent(database: &Database) -> Result<Database, InvalidRequest> {
//!     let options = database.options().clone();
//!     database.with_options(RunOptions { idempotent: true, timeout_ms: 60_000, ..options })
//! }
//!
//! /// Adds `sum` only once, however often it is called with the same name.
//! async fn add_once(
//!     database: &Database,
//!     name: &Key,
//!     account: &Key,
//!     sum: u64,
//! ) -> Result<(), TransactionError> {
//!     database
//!         .run(async |tx| {
//!             if tx.get(name).await?.is_none() {
//!                 let sum = Value::new(sum.to_le_bytes().to_vec())?;
//!                 tx.set(name.clone(), Value::default())?;
//!                 tx.atomic(account.clone(), AtomicOperation::Add(sum))?;
//!             }
//!             Ok(())
//!         })
//!         .await
//! }
//! ```
//!
//! # Without `run`
//!
//! `Database::begin` returns a transaction that you `commit` and retry yourself.
//!
//! A `TransactionBuilder` works on any store and performs no reads beforehand. Give it revisions
//! that you already know, or etcd-style compares that select one of two branches.
//!
//! # Several shards
//!
//! - `run` returns the closure's error only if the closure's reads were consistent, and retries
//!   otherwise. With `Database::begin`, call `Transaction::validate` before you trust such an
//!   error.
//! - `Committed::revision` is `Revision::OF_SEVERAL_SHARDS`, and no versionstamp is returned. Each
//!   stamped key gets the revision of its own shard. `aspen txn` prints no revision, or `null` in
//!   JSON.
//!
//! `CrossShardStore` provides the same behavior over your own stores, one per shard. A plain
//! `ShardedStore` rejects cross-shard transactions.
//!
//! ```rust
//! use std::sync::Arc;
//!
//! use aspen_core::{Key, KeyValueStore, MemoryStore, Value, WriteCommand};
//! use aspen_txn::{CrossShardStore, Database, TransactionError};
//!
//! # tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
//! let shards = (0..8).map(|_| Arc::new(MemoryStore::new())).collect();
//! let store = Arc::new(CrossShardStore::new(shards)?);
//! let names = ["ada", "grace", "edith"];
//! let pairs =
//!     names.map(|name| Ok::<_, aspen_core::InvalidKey>((Key::try_from(name)?, Value::default())));
//! let pairs = pairs.into_iter().collect::<Result<Vec<_>, _>>()?;
//! store.write(WriteCommand::SetMulti { pairs }).await?;
//!
//! let database = Database::new(store);
//! let all_there = database
//!     .run(async |tx| {
//!         let mut found = 0;
//!         for name in names {
//!             found += usize::from(tx.get(&Key::try_from(name)?).await?.is_some());
//!         }
//!         Ok::<_, TransactionError>(found == names.len())
//!     })
//!     .await?;
//! assert!(all_there);
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! # })?;
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! ```
