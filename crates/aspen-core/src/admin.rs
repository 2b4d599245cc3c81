//! The status and the control of a cluster.

pub(crate) mod cluster;
pub(crate) mod join_options;
pub(crate) mod memory_controller;
pub(crate) mod node_report;
pub(crate) mod peer_text;
pub(crate) mod resize;

pub use self::cluster::{
    ClusterStatus, GroupMetrics, GroupRole, GroupStatus, NodeRecord, NodeState, NodeStatus,
    PlacementStatus, ReplicationProgress, ShardMap, ShardStatus,
};
pub use self::join_options::JoinOptions;
pub use self::memory_controller::MemoryController;
pub use self::node_report::{GroupLoad, LatencyCounts, NodeReport};
pub use self::resize::{ResizePhase, ResizeRequest, ResizeSource, ResizeStatus, ShardEra};
pub use crate::id::{ClusterId, EndpointKey, GroupId, NodeId, TicketId};
pub use crate::kv::store::ClusterController;
pub use crate::replication::protocol::Rights;
