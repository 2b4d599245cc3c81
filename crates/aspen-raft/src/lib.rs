//! Multi-group Raft: replicas that agree on a log and apply it, with many groups per node.
//!
//! This is Aspen's consensus layer. Most applications should use the `aspen-db` crate instead.
//!
//! This example runs a single-node group with an in-memory log and state machine:
//!
//! ```
//! use std::time::Duration;
//!
//! use aspen_core::{ClusterController, EndpointKey, GroupId, GroupRole, NodeId, NodeRecord};
//! use aspen_core::{Command, Key, Proposal, ReadRequest, Value, WriteCommand};
//! use aspen_raft::{RaftHost, RaftOptions};
//! use aspen_storage::{MemoryLogStore, MemoryStateMachine};
//! # use aspen_core::{Lane, PeerRequest, Transport, TransportError};
//! #
//! # /// A network without other nodes.
//! # struct NoPeers;
//! #
//! # #[async_trait::async_trait]
//! # impl Transport for NoPeers {
//! #     async fn call(
//! #         &self,
//! #         node: NodeId,
//! #         _: Lane,
//! #         _: PeerRequest,
//! #         _: Duration,
//! #     ) -> Result<bytes::Bytes, TransportError> {
//! #         Err(TransportError::Unreachable { node, detail: "there are no peers".to_owned() })
//! #     }
//! # }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! # let transport = std::sync::Arc::new(NoPeers);
//! let (id, group) = (NodeId::new(1), GroupId::META);
//! let host = RaftHost::new(id, transport, RaftOptions::default());
//! let state = MemoryStateMachine::new(group, dir.path());
//! let replica = host.open_group(group, MemoryLogStore::new().group(group), state).await?;
//!
//! // Set the initial voters. An operator does this once, on one node.
//! let endpoint = EndpointKey::new([1; 32]);
//! host.init(group, vec![NodeRecord { id, endpoint, addresses: Vec::new() }]).await?;
//! replica.wait_metrics(Duration::from_secs(30), |it| it.role == GroupRole::Leader).await?;
//!
//! let (key, value) = (Key::try_from("greeting")?, Value::try_from("hello")?);
//! let set = WriteCommand::Set { key: key.clone(), value }.into_transaction()?;
//! let proposal = Proposal { session: None, command: Command::Transaction(set) };
//! replica.propose(vec![proposal]).await.remove(0)?;
//! let found = replica.read(vec![ReadRequest::one(key)]).await.remove(0)?;
//! assert!(found.values[0].is_some());
//! host.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! * A [`RaftHost`] holds this node's replica ([`Group`]) of every group that the node belongs to.
//!   It handles requests from peers ([`aspen_core::PeerHandler`]) and from operators
//!   ([`aspen_core::ClusterController`]).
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

#![allow(
    clippy::result_large_err,
    reason = "errors name the leader and its address; they are rare"
)]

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
