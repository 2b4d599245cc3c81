//! Aspen is an ordered, transactional key-value store. It runs inside your application or as a
//! replicated cluster, behind the same API.
//!
//! ```
//! # #[tokio::main]
//! # async fn main() -> aspen_db::Result<()> {
//! let db = aspen_db::Aspen::memory().await?; // or Aspen::open("data"), Aspen::connect(ticket)
//! db.put("greeting", "hello").await?;
//! assert_eq!(db.get("greeting").await?.unwrap(), "hello");
//!
//! let visits = db.table::<String, u64>("visits");
//! db.transact(async |tx| {
//!     let visits = tx.table(&visits);
//!     let count = visits.get("home").await?.unwrap_or(0);
//!     visits.put("home", &(count + 1))
//! })
//! .await?;
//! assert_eq!(visits.get("home").await?, Some(1));
//! # Ok(())
//! # }
//! ```
//!
//! # Overview
//!
//! Everything starts at an [`Aspen`] handle, which is cheap to clone and can be shared by tasks.
//!
//! | To | Use |
//! |---|---|
//! | read and write bytes | [`Aspen::get`], [`Aspen::put`], [`Aspen::range`], [`Aspen::prefix`] |
//! | store Rust values under ordered keys | [`Aspen::table`] |
//! | change several keys atomically | [`Aspen::transact`] |
//! | make several reads of one state | [`Aspen::snapshot`] |
//! | follow changes | [`Aspen::watch`], [`Aspen::snapshot_and_watch`] |
//! | coordinate processes | [`Aspen::lock`], [`Aspen::election`], [`Aspen::queue`] |
//! | query by field | `Aspen::collection` |
//! | record metrics | `Aspen::time_series` |
//! | run read-only SQL | [`Aspen::sql`], [`Aspen::sql_with`], [`Aspen::sql_pages`] |
//! | back up and restore | [`Aspen::backup`], [`Aspen::restore`], [`Aspen::restore_with`] |
//! | grow into a cluster | `Aspen::builder` |
//! | use the lower-level crates | [`raw`], and their `guide` modules |
//!
//! # Guarantees
//!
//! Reads are linearizable and transactions are strictly serializable, with one shard or many. A
//! write returns once it is durable on a majority of replicas. Requests are retried across
//! failovers for up to 10 seconds, and a retried write is never applied twice. If a write fails,
//! [`Error::may_have_applied`] tells whether it may have happened anyway.
//!
//! Keys have 1 byte to 8 KiB, and values at most 1 MiB. Tables, locks, queues and the other layers
//! keep their data in the same key space, under `table/`, `coordination/`, `timeseries/` and
//! prefixes that do not begin with a printable character.
//!
//! # Features
//!
//! | Feature | Default | Adds |
//! |---|---|---|
//! | `node` | yes | `Aspen::open`, `Aspen::memory` and `Builder`, with openraft and SQLite |
//! | `documents` | yes | the module `document` |
//! | `time-series` | yes | the module `time_series` |
//! | `chrono`, `time`, `rust_decimal`, `uuid` | no | these crates' types as keys and operands |
//! | `s3` | no | `s3://` URLs in [`Aspen::backup`] and [`Aspen::restore`] |
//! | `blocking` | no | the module `blocking`, for code without `async` |
//! | `testing` | no | the module `testing`, with an in-process cluster |

#[cfg(feature = "blocking")]
pub mod blocking;
pub mod coordination;
#[cfg(feature = "documents")]
pub mod document;
#[cfg(feature = "testing")]
pub mod testing;
#[cfg(feature = "time-series")]
pub mod time_series;

mod backup;
mod bounds;
#[cfg(feature = "node")]
mod builder;
mod conflict;
mod counter;
#[cfg(feature = "node")]
mod embedded;
mod error;
mod expiry;
mod files;
mod handle;
mod json;
mod keys;
mod multi_get;
mod outer_calls;
mod scan;
#[cfg(feature = "node")]
mod sharing;
mod snapshot;
mod sql;
mod table;
mod table_key;
mod transaction;
mod watch;

pub use aspen_backup::{BackupReport, RestoreReport};
pub use aspen_core::expiry::Expiry;
pub use aspen_core::{ClassifiedError, ErrorKind, Rights, SqlParameters, SqlValue};
pub use aspen_layers::feed::{FeedBatch, FeedOptions, FeedPosition};
pub use aspen_layers::tuple;
pub use bytes::Bytes;

pub use backup::RestoreOptions;
pub use bounds::KeyBounds;
#[cfg(feature = "node")]
pub use builder::Builder;
pub use conflict::Conflict;
pub use error::{Error, Result};
pub use handle::Aspen;
pub use scan::{Items, Scan};
pub use snapshot::Snapshot;
pub use sql::{Rows, SqlPages};
pub use table::{SnapshotTable, Table, TransactionTable};
pub use table_key::{AsKey, CompositeKey, TableKey};
pub use transaction::Transaction;
pub use watch::{Change, Watch};

/// The lower-level crates, for what this one leaves out. Their errors convert into [`Error`].
pub mod raw {
    pub use aspen_client as client;
    pub use aspen_core as core;
    pub use aspen_layers as layers;
    #[cfg(feature = "node")]
    pub use aspen_node as node;
    #[cfg(feature = "node")]
    #[doc(hidden)]
    pub use aspen_storage::own_files::reserve_standard_streams;
    pub use aspen_txn as txn;
}

/// Runs the examples of the pages that start with this crate.
#[cfg(doctest)]
mod pages {
    #[doc = include_str!("../README.md")]
    struct Readme;
    #[doc = include_str!("../../../README.md")]
    struct ProjectReadme;
    #[doc = include_str!("../../../docs/embedding.md")]
    struct Embedding;
    #[doc = include_str!("../../../docs/guide/coordination.md")]
    struct Coordination;
    #[doc = include_str!("../../../docs/guide/documents.md")]
    struct Documents;
    #[doc = include_str!("../../../docs/guide/leases.md")]
    struct Leases;
    #[doc = include_str!("../../../docs/guide/sql.md")]
    struct Sql;
    #[doc = include_str!("../../../docs/guide/time-series.md")]
    struct TimeSeries;
    #[doc = include_str!("../../../docs/guide/transactions.md")]
    struct Transactions;
    #[doc = include_str!("../../../docs/guide/watches.md")]
    struct Watches;
}
