//! A replicated key-value shard: a Raft group, of which a node can run many.
//!
//! This is Aspen's consensus layer. Most applications should use the `aspen-db` crate instead.
//!
//! It replicates Aspen's key-value state, and is not a library for other state machines. The
//! example also needs `aspen-core`, `aspen-storage`, `async-trait`, `bytes`, `parking_lot`,
//! `tempfile` and `tokio`.
//!
#![doc = concat!("```\n", include_str!("../examples/three_replicas.rs"), "```")]
//!
//! * A [`RaftHost`] holds this node's replica ([`Group`]) of every group that the node belongs to.
//!   It handles requests from peers ([`aspen_core::PeerHandler`]) and from operators
//!   ([`aspen_core::ClusterController`]).
//! * **To restart** a replica, call [`RaftHost::shutdown`], close its state and log, and open them
//!   again without `init`. **To add one**, open an empty group on the new node, and call
//!   `add_learner` and then `change_membership` on the leader's host.
//! * **Writes** ([`Group::propose`]) that are queued together are batched into one log entry. The
//!   leader encodes the entry once, and the same bytes are stored, replicated and applied.
//! * **Reads** ([`Group::read`], [`Group::scan`]) wait until this replica has applied everything
//!   that the leader had committed when a quorum confirmed its leadership. Concurrent reads share
//!   one confirmation.
//! * **Leases** ([`Group::lease`]) are timed by the leader's clock and expire through a committed
//!   command. A new leader resets every lease to its full TTL, so none expires early.
//! * **Appends are acknowledged once durable.** Entries that a follower acknowledges survive a
//!   crash, and `apply` never runs ahead of the log.
//! * **Snapshot files are built on demand.** The log is purged as soon as the state machine's own
//!   durable state covers it. A snapshot file is built only when a follower needs purged entries or
//!   an operator requests one.
//! * **A restarted replica neither votes nor campaigns** for one lease period, so a leader cannot
//!   be replaced while it still relies on its lease.
//!
//! Architecture invariants: this crate's API exposes no openraft types. Its futures are boxed,
//! because the body of an `async fn` is compiled by every crate that awaits it, which here would
//! include all of openraft. The crate sends data only through [`aspen_core::Transport`], and stores
//! it only through [`aspen_storage::GroupLog`] and [`aspen_storage::StateMachine`].

mod adapter;
mod closed_replica;
mod error;
mod flow;
mod group;
mod health;
mod host;
mod integrity;
mod leases;
mod membership;
mod options;
mod pacer;
mod peers;
mod reads;
mod upkeep;
mod writes;

mod host_metrics;
mod metrics;
mod opening;
#[cfg(madsim)]
mod planted;
mod replica;

pub use closed_replica::{ClosedReplica, ReplicaStatus};
pub use error::OpenError;
pub use group::Group;
pub use host::RaftHost;
pub use host_metrics::HostMetrics;
pub use integrity::fetch::SnapshotFetch;
pub use leases::homes::LeaseHomes;
pub use options::{InvalidOptions, RaftOptions};
pub use peers::watch_interest::Listener;

/// Runs the examples of the page that a registry shows.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
