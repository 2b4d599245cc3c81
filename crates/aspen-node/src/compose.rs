//! A node put together from parts.
//!
//! [`crate::Node`] is one such node: over sockets, on files. The same node runs over any other
//! network and on any other disk, whatever implements [`Links`], [`Transport`] and the storage
//! traits; that is how tests and a simulator run it. The stages, in order:
//!
//! 1. [`OpenNode::open`] opens the replicas that this node has had before, and of the meta group
//!    in any case. Other nodes do not know the node yet.
//! 2. The caller finds out the cluster ([`Entry`]) and keeps it durably: the one it was in before,
//!    a new one, or one that lets it in ([`ask_to_join`]).
//! 3. [`OpenNode::enter`] makes it a node of that cluster. From here on it answers: the caller's
//!    network hands it requests of clients and of joining nodes ([`ComposedNode::requests`]) and
//!    messages of peers ([`ComposedNode::peers`]).
//! 4. The first node of a new cluster makes itself the first member and writes down which shards
//!    there are ([`ComposedNode::found`]); from then on, durably, it is a member like any other.
//! 5. [`ComposedNode::start_tasks`] starts the work that keeps it a good member: it opens the
//!    groups that the topology places here, from a [`GroupSource`].
//! 6. [`ComposedNode::stop`] stops all that. The log, the state machines and the network stay open:
//!    whoever opened them closes them.
//!
//! [`Transport`]: aspen_core::Transport

mod bootstrap;
mod bootstrap_options;
mod composed_node;
mod group_source;
mod lease_homes;
mod links;
mod local_channel;
#[cfg(not(madsim))]
mod node_net;
mod open_node;
mod peer_sink;
mod running;

pub use bootstrap_options::{Founding, InvalidReplication};
pub use composed_node::ComposedNode;
pub use group_source::{GroupParts, GroupSource};
pub use links::Links;
pub use open_node::{Entry, OpenNode, Parts, Settings};
pub use peer_sink::PeerSink;

#[doc(hidden)]
pub use crate::disk_guard::DiskSpace;
pub use crate::disk_guard::{DiskLimits, DiskProbe, DiskUsage};
#[doc(hidden)]
pub use crate::incarnation::{AcquaintanceSink, Acquaintances, IncarnationGuard, Lineage};
pub use crate::integrity::rebuild_state;
pub use crate::peers::join::{JoinFailure, ask_to_join};
pub use crate::placement::PlacementSettings;

pub(crate) use open_node::open_group;
#[cfg(not(madsim))]
pub(crate) use running::Running;
