//! The Aspen client: connects to a cluster with a [`Ticket`] and implements
//! [`aspen_core::KeyValueStore`].
//!
//! Most applications should use the `aspen-db` crate, which wraps this client in a simpler API.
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
//! The README has an example of a single write.
//!
//! A [`Client`] connects to any node in a cluster, finds the leader of each key's group, and
//! follows leader changes. It provides these guarantees:
//!
//! * **Writes are never applied twice.** Every write carries a session stamp. If a response is
//!   lost, the retry uses the same stamp, and the group returns the original result instead of
//!   applying the write again.
//! * **Errors report the outcome.** A write error says whether the write may have been applied
//!   ([`aspen_core::Applied`]). A failed read never has any effect.
//! * **Every request has a deadline** ([`ClientOptions::request_timeout_ms`]). Until it passes, the
//!   client retries failures that another attempt or node might avoid, with exponential backoff and
//!   jitter. It gives up early only if the cluster reports that it cannot serve the request (no
//!   quorum, disk full).
//! * **Overload is shed.** Once requests arrive faster than a shard can serve them within their
//!   timeout, the excess fails at once as `Overloaded`, without having been sent.
//! * **Any minority of nodes can fail.** The client refreshes its node list in the background, so
//!   it also survives the loss of every node in the ticket once it has learned of others.
//! * **The cluster can be resized** while requests, transactions and watches are in progress.
//!
//! The client also supports leases ([`aspen_core::Leases`]) and read-only SQL
//! ([`aspen_core::SqlQuery`]). A [`LeaseGuard`] renews a lease in the background and reports when
//! it is lost.
//!
//! Requests are sent over a [`Channel`]. [`Client::connect`] opens a network channel; tests and the
//! simulator pass their own to [`Client::over`].
//!
//! Architecture invariant: this crate never accesses clocks, randomness or sockets directly. Clocks
//! and randomness come from [`aspen_core::runtime`], and sockets from `aspen-net`.

mod operations;
mod retry;
mod routing;
pub mod version;

mod channel;
mod client;
mod clock;
mod error;
mod etcd_keyspace;
mod options;
#[cfg(not(madsim))]
mod probe;
#[cfg(not(madsim))]
mod renewal;
mod session;
mod shard_client;
mod shared;
mod watching;

pub use aspen_core::LeaseGuard;
pub use aspen_sharding as sharding;
pub use aspen_txn as txn;

#[cfg(not(madsim))]
pub use aspen_net::PeerPath;
#[cfg(all(feature = "discovery", not(madsim)))]
pub use aspen_net::discovery::{DiscoveryError, find_on_lan};
pub use aspen_net::{CallError, Cookie, Grant, PeerAddress, Reach, Ticket};
pub use channel::Channel;
pub use client::Client;
pub use error::ConnectError;
#[doc(hidden)]
pub use error::{closed_reason, has_closed_reason};
pub use options::ClientOptions;
#[cfg(not(madsim))]
pub use probe::probe_nodes;
pub use shard_client::ShardClient;

#[cfg(test)]
mod tests;

/// Runs the examples of the page that a registry shows.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
