//! Layers built on transactions: tuples, directories, coordination primitives and data models.
//!
//! Most applications should start with the `aspen-db` crate, which offers a simpler API for locks,
//! elections, queues, documents and time series.
//!
//! ```
//! # // Without the feature `documents` there is nothing to show.
//! # #[cfg(not(feature = "documents"))]
//! # fn main() {}
//! # #[cfg(feature = "documents")]
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use std::sync::Arc;
//!
//! use aspen_core::MemoryStore;
//! use aspen_layers::document::{CollectionOptions, Collections, DocumentIndex, filter};
//! use aspen_layers::query::Query;
//! use aspen_txn::Database;
//! use futures_util::TryStreamExt;
//! use serde_json::json;
//!
//! let database = Database::new(Arc::new(MemoryStore::new()));
//! let options = CollectionOptions::default().index(DocumentIndex::new("by_city").field("city"));
//! let users = Collections::default().create_or_open(&database, ["users"], options).await?;
//! database.run(async |tx| users.add(&tx, &json!({"name": "Ann", "city": "Ghent"})).await).await?;
//!
//! let in_ghent = Query::new(filter(r#"city = "Ghent""#)?);
//! let snapshot = database.snapshot().await?;
//! let found: Vec<_> = users.find(&snapshot, in_ghent).await?.try_collect().await?;
//! assert_eq!(found[0].value()?["name"], "Ann");
//! # Ok(())
//! # }
//! ```
//!
//! [`guide`] has more examples.
//!
//! General-purpose layers:
//!
//! * [`tuple`](mod@tuple): an order-preserving encoding of tuples as keys, byte-compatible with
//!   FoundationDB.
//! * [`subspace`]: key prefixes for tuples.
//! * [`directory`]: paths mapped to short key prefixes. Moving or listing directories does not
//!   touch their contents.
//! * [`coordination`]: locks with fencing tokens, elections, barriers, semaphores, counters,
//!   sequences, queues and rate limiters.
//! * [`table`]: untyped access to the typed tables of `aspen-db`.
//! * [`feed`]: resumable change feeds.
//! * [`sql`]: collections and typed tables as SQL tables.
//!
//! Data models, each behind a feature that is enabled by default:
//!
//! * [`index`] (`indexes`): record collections with secondary indexes, and [`query`] to query them.
//! * [`document`] (`documents`): JSON document collections with schemas, patches and queries.
//! * [`time_series`] (`time-series`): points organized by metric and tags and stored in compressed
//!   blocks, with roll-ups and queries.
//!
//! All layers behave the same on every store: [`aspen_core::MemoryStore`], an embedded node or a
//! remote cluster. On [a store of your own](aspen_txn::conformance), coordination also needs
//! [`aspen_core::Watch`] and [`aspen_core::Leases`], and feeds need the former.
//!
//! Architecture invariant: apart from its derive macro, this crate depends only on `aspen-core` and
//! `aspen-txn`. It accesses keys through their traits, and has no network, disk or consensus code.
//! Any state that it keeps in memory can safely be lost.

/// The guide of tuples, subspaces and directories, whose examples are compiled and run as tests.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/guide/layers.md")]
struct Guide;

/// The guide of indexes and queries, likewise.
#[cfg(all(doctest, feature = "documents"))]
#[doc = include_str!("../../../docs/guide/indexes.md")]
struct IndexGuide;

/// Runs two of the examples as tests.
#[cfg(all(doctest, feature = "documents"))]
#[doc = concat!("```\n", include_str!("../examples/own_store.rs"), "```")]
#[doc = concat!("```\n", include_str!("../examples/issue_tracker.rs"), "```")]
struct Examples;

pub mod coordination;
pub mod directory;
mod error_conversions;
pub mod feed;
mod fingerprint;
mod finite;
#[doc(hidden)]
pub mod gather;
#[cfg(any(doc, doctest))]
pub mod guide;
mod kind;
mod models;
mod names;
mod namespace;
#[doc(hidden)]
pub mod number;
mod plain_deletion;
mod removal_progress;
pub mod sql;
pub mod subspace;
pub mod table;
pub mod tuple;
#[cfg(all(feature = "documents", feature = "time-series"))]
pub mod unfinished;

#[doc(hidden)]
pub use finite::check_finite;
pub use kind::FieldKind;
#[cfg(feature = "documents")]
pub use models::document;
#[cfg(feature = "time-series")]
pub use models::time_series;
#[cfg(feature = "indexes")]
pub use models::{index, query};
pub use namespace::Namespace;
#[doc(hidden)]
pub use plain_deletion::{Deleted, PlainDeletion, PlainWrites};
pub use removal_progress::RemovalProgress;

/// The README of the package, whose examples are compiled and run as tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
