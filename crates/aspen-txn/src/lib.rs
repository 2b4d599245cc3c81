//! Optimistic transactions over any [`aspen_core::KeyValueStore`].
//!
//! The same code gives the same results on an in-memory store, an embedded node or a remote
//! cluster. Most applications should use the `aspen-db` crate, which wraps these transactions in a
//! simpler API.
//!
//! ```
//! use std::sync::Arc;
//!
//! use aspen_core::{Key, MemoryStore, Value};
//! use aspen_txn::{Database, TransactionError};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let database = Database::new(Arc::new(MemoryStore::new()));
//! let (seat, passenger) = (Key::try_from("seats/12A")?, Value::try_from("alice")?);
//! let is_booked = database
//!     .run(async |tx| {
//!         if tx.get(&seat).await?.is_some() {
//!             return Ok(false);
//!         }
//!         tx.set(seat.clone(), passenger.clone())?;
//!         Ok::<_, TransactionError>(true)
//!     })
//!     .await?;
//! assert!(is_booked);
//! # Ok(())
//! # }
//! ```
//!
//! * [`Database::run`] runs a closure in a [`Transaction`] and commits its writes. If any data that
//!   the closure read has changed in the meantime, it is retried. On a cluster, contending
//!   transactions [take turns](aspen_core::turn).
//! * A [`Transaction`] reads at a single revision, sees its own writes, and buffers them until it
//!   commits as one replicated entry. Its reads are validated at commit: keys by `mod_revision`,
//!   and ranges by checking for any change since the read, which prevents phantoms.
//! * [`SnapshotReads`] are reads within a transaction that are not checked for conflicts. A
//!   [`Snapshot`] reads a consistent state outside a transaction. Pin it to keep reading for longer
//!   than history is retained.
//! * [`TransactionBuilder`] builds a transaction from expected revisions, or from comparisons and
//!   the operations to run on success and on failure.
//! * [`CrossShardStore`] combines many shards into one store that supports cross-shard writes and
//!   transactions. They are prepared in each shard, decided in one, and then finished in all.
//! * Every [`TransactionError`] has a kind that tells the caller how to react. A conflict error
//!   includes the conflicting key.
//! * [`guide`] has more examples. [`conformance`] says what a store of your own must provide.
//!
//! Architecture invariant: this crate depends only on `aspen-core` and `aspen-sharding`, and uses
//! no network or disk.

mod attachments;
mod backoff;
mod builder;
mod calls;
mod commit;
pub mod conformance;
mod cross_shard;
mod database;
mod error;
mod expiry;
mod guesses;
#[cfg(any(doc, doctest))]
pub mod guide;
mod inner;
mod key_read;
mod moved;
mod options;
mod pin;
mod prefix;
mod range_query;
mod range_read;
mod range_set;
mod read_ahead;
mod read_set;
mod retry_snapshot;
mod run;
mod scan;
mod shard_access;
mod snapshot;
mod snapshot_reads;
mod stored_reads;
mod transaction;
mod turn;
mod write_set;
mod write_turn;

pub use builder::TransactionBuilder;
pub use cross_shard::{COMMIT_WAIT_MS_MAX, CommitOptions, CrossShardStore};
pub use database::Database;
pub use error::TransactionError;
pub use options::{CONFLICT_BACKOFF_MS_MAX, RunOptions, TRANSACTION_AGE_MS_MAX};
pub use pin::SNAPSHOT_LEASE_TTL_MS;
pub use prefix::Prefix;
pub use range_query::{RangePage, RangeQuery};
pub use run::Committed;
pub use snapshot::Snapshot;
pub use snapshot_reads::SnapshotReads;
pub use transaction::Transaction;

/// The examples of the crate's README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
