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
mod lease_homes;
mod local_channel;
mod open_node;
mod running;
mod subsystems;
mod tasks;

pub use bootstrap_options::{Founding, InvalidReplication};
pub use composed_node::ComposedNode;
pub use open_node::{OpenNode, Parts, Settings};

pub use crate::base::group_source::{GroupParts, GroupSource};
#[doc(hidden)]
pub use crate::base::incarnation::{AcquaintanceSink, Acquaintances, IncarnationGuard, Lineage};
pub use crate::base::links::Links;
pub use crate::base::peer_sink::PeerSink;
pub use crate::base::peers::join::{Entry, JoinFailure, ask_to_join};
pub use crate::cluster::placement::PlacementSettings;
#[doc(hidden)]
pub use crate::disk::guard::DiskSpace;
pub use crate::disk::guard::{DiskLimits, DiskProbe, DiskUsage};
pub use crate::replicas::integrity::rebuild_state;

#[cfg(not(madsim))]
pub(crate) use running::Running;
pub(crate) use subsystems::Subsystems;
