//! Client of Aspen clusters: a [`Ticket`] in, an [`aspen_core::KeyValueStore`] out.
//!
//! ```no_run
//! use std::sync::Arc;
//!
//! use aspen_client::Client;
//! use aspen_client::txn::{Database, TransactionError};
//! use aspen_core::{Key, Value};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::connect(&std::env::var("ASPEN_TICKET")?).await?;
//! let database = Database::new(Arc::new(client.clone()));
//! let (seat, passenger) = (Key::try_from("seats/12A")?, Value::try_from("alice")?);
//! database
//!     .run(async |tx| {
//!         if tx.get(&seat).await?.is_none() {
//!             tx.set(seat.clone(), passenger.clone())?;
//!         }
//!         Ok::<_, TransactionError>(())
//!     })
//!     .await?;
//! client.close().await;
//! # Ok(())
//! # }
//! ```
//!
//! The README shows a single write.
//!
//! A [`Client`] connects to any node of a cluster, finds the leader of a key's group and follows it
//! when it changes. Its guarantees:
//!
//! * **Writes are applied once.** Every write carries a session stamp; a retry after a lost answer
//!   repeats the stamp, so the group answers with the first result instead of applying it again.
//! * **Errors say what is known.** The error of a write says whether it may have happened
//!   ([`aspen_core::Applied`]); a read that failed has no effect, whatever the error.
//! * **Every request has a deadline** ([`ClientOptions::request_timeout_ms`]); until then, failures
//!   that another attempt or node may avoid are retried, with exponential backoff and jitter.
//!   Only a cluster that answers that it cannot serve (no quorum, disk full) is reported sooner.
//! * **Any minority of nodes may be lost**, and every node of the ticket too once the client knows
//!   others: it keeps the cluster's node list up to date in the background.
//! * **The number of shards may change** while requests, transactions and watches are under way.
//!
//! A client also has leases ([`aspen_core::Leases`]); a [`LeaseGuard`] keeps one alive in the
//! background and tells when it is lost. It runs read-only SQL ([`aspen_core::SqlQuery`]).
//!
//! Requests are sent over a [`Channel`]; [`Client::connect`] opens one over the network, tests
//! and the simulator pass their own to [`Client::over`].
//!
//! Architecture invariant: this crate never reads a clock, a random source or a socket itself; the
//! first two come from [`aspen_core::runtime`], the last from `aspen-net`.
#![allow(
    clippy::result_large_err,
    reason = "a failed write is rare and its error is handed on, not kept"
)]

pub mod version;

mod attempts;
mod backoff;
mod channel;
mod client;
mod compaction;
mod control;
mod deadline;
mod error;
mod fixed_shards;
mod group;
mod lease;
mod options;
mod participant;
mod propose;
mod read;
mod refresh;
mod request;
mod rerouting;
mod routes;
mod sealing;
mod session;
mod shard_client;
mod shards;
mod shared;
mod sql;
mod store_watch;
mod topology_cache;
mod watching;
mod write;

pub use aspen_core::LeaseGuard;
pub use aspen_sharding as sharding;
pub use aspen_txn as txn;

#[cfg(all(feature = "discovery", not(madsim)))]
pub use aspen_net::discovery::{DiscoveryError, find_on_lan};
pub use aspen_net::{CallError, Cookie, Grant, PeerAddress, Reach, Ticket};
pub use channel::Channel;
pub use client::Client;
pub use error::ConnectError;
pub use options::ClientOptions;
pub use shard_client::ShardClient;

#[cfg(test)]
mod tests;

/// Runs the examples of the page that a registry shows.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
