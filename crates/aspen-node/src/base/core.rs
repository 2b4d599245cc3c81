//! State that all services and tasks of a running node share.

pub(crate) mod freshness;
pub(crate) mod registry_view;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aspen_core::runtime::watch;
use aspen_core::{
    Caller, ClusterId, EndpointKey, GroupId, GroupMetrics, NodeId, NodeRecord, NotLeader, Rights,
};
use aspen_net::{ClusterUnknown, Ticket};
use aspen_raft::{Group, Listener, RaftHost};
use parking_lot::{Mutex, RwLock};

use self::registry_view::RegistryView;
use super::counters::NodeCounters;
use super::group_source::GroupSource;
use super::incarnation::IncarnationGuard;
use super::links::Links;
use super::peers::directory::Directory;

/// The state that every subsystem needs. A subsystem's own state is passed beside it.
pub(crate) struct Core {
    pub(crate) node: NodeId,
    pub(crate) endpoint: EndpointKey,
    pub(crate) cluster: ClusterId,
    pub(crate) links: Arc<dyn Links>,
    pub(crate) host: Arc<RaftHost>,
    /// Replaced when the replica is rebuilt. The listener makes it learn of commits at once.
    pub(crate) meta: RwLock<(Arc<Group>, Listener)>,
    /// The source of the logs and state machines of further groups.
    pub(crate) source: Arc<dyn GroupSource>,
    pub(crate) counters: NodeCounters,
    pub(crate) directory: Directory,
    pub(crate) incarnation: Option<Arc<IncarnationGuard>>,
    pub(crate) registry: RegistryView,

    /// Why the cluster does not accept this node as a member; `None` while it does, as far as is
    /// known.
    pub(crate) refusal: Mutex<Option<String>>,
    /// Whether this node was removed from the cluster, and no group needs it any more.
    pub(crate) has_left: watch::Sender<bool>,
    /// The error for every request, once an open file was moved, removed or replaced.
    pub(crate) lost_files: OnceLock<String>,
}

impl Core {
    /// Returns how much longer a leader on this node should wait for other groups. A slow node
    /// leads only if the others are slow too, and then two writes in a row take up to four syncs.
    pub(crate) fn slow_disk_allowance(&self) -> Duration {
        4 * self.host.slowness().unwrap_or_default()
    }

    /// Returns why this node has stopped serving for good: it has lost its files, or a copy of them
    /// has taken its place.
    pub(crate) fn stop_reason(&self) -> Option<&String> {
        self.lost_files.get().or_else(|| self.incarnation.as_ref()?.refusal())
    }

    /// Returns the guard while the node must not serve clients yet.
    pub(crate) fn unchecked_incarnation(&self) -> Option<&IncarnationGuard> {
        self.incarnation.as_deref().filter(|guard| !guard.is_checked())
    }

    /// Returns whether the cluster accepts this node as a member, as far as the node knows.
    pub(crate) fn is_member(&self) -> bool {
        self.refusal.lock().is_none()
    }

    /// Returns why the cluster does not accept this node, or `None` if it does.
    pub(crate) fn rejection(&self) -> Option<String> {
        self.refusal.lock().clone()
    }

    /// This node as others reach it.
    pub(crate) fn record(&self) -> NodeRecord {
        self.links.record()
    }

    /// This node's replica of the meta group. While it is quarantined, its calls fail.
    pub(crate) fn meta(&self) -> Arc<Group> {
        self.meta.read().0.clone()
    }

    /// The meta group's leader, as far as this node's replica knows and is not damaged.
    pub(crate) fn meta_leader(&self) -> Option<NodeId> {
        let meta = self.meta();
        meta.leader().filter(|_| meta.state().integrity().damage().is_none())
    }

    /// Whether the caller is another node of the cluster.
    pub(crate) fn is_other_node(&self, caller: Caller) -> bool {
        caller.endpoint != self.endpoint && self.directory.is_node(caller.endpoint)
    }

    /// The nodes to which a request for all nodes is passed on: none if it comes from one of them.
    pub(crate) fn nodes_to_ask(&self, caller: Caller) -> Vec<NodeId> {
        if self.is_other_node(caller) { Vec::new() } else { self.other_nodes() }
    }

    pub(crate) fn other_nodes(&self) -> Vec<NodeId> {
        let all = self.directory.all().into_iter();
        all.map(|record| record.id).filter(|node| *node != self.node).collect()
    }

    /// Whether this node leads the meta group.
    pub(crate) fn leads_meta(&self) -> bool {
        self.meta_leader() == Some(self.node)
    }

    /// Fails with the leader to ask instead, unless this node leads the meta group.
    pub(crate) fn require_meta_leader(&self) -> Result<(), NotLeader> {
        let leader = self.meta_leader();
        if leader == Some(self.node) {
            return Ok(());
        }
        Err(self.directory.locate(NotLeader { group: GroupId::META, leader, address: None }))
    }

    /// A ticket that names every node now known, with a grant of `rights`; `ttl_ms` of `None` never
    /// ends.
    pub(crate) fn ticket(
        &self,
        rights: Rights,
        ttl_ms: Option<u64>,
    ) -> Result<Ticket, ClusterUnknown> {
        let grant = Some(self.links.issue_grant(rights, ttl_ms)?);
        let peers = self.directory.ticket_peers(self.node);
        Ok(Ticket { cluster: self.cluster, peers, grant })
    }

    /// Whether every group that this node is to hold is here, has a leader and has this node as a
    /// member.
    pub(crate) fn serves(&self) -> bool {
        let Some(topology) = self.topology() else { return false };
        let placed = topology.shards_of(self.node).map(|placement| placement.group);
        let mut groups = placed.chain([GroupId::META]);
        groups.all(|group| {
            self.host.group(group).is_some_and(|group| self.serves_in(&group.metrics()))
        })
    }

    fn serves_in(&self, metrics: &GroupMetrics) -> bool {
        let mut members = metrics.voters.iter().chain(&metrics.learners);
        metrics.leader.is_some() && members.any(|member| *member == self.node)
    }

    /// The node to ask for a group that is not here; `None` when no topology names the group.
    pub(crate) fn locate_group(&self, group: GroupId) -> Option<NotLeader> {
        let registry = self.registry();
        let placement = registry.placements().find(|placement| placement.group == group)?;
        let mut others = placement.replicas.iter().filter(|node| **node != self.node);
        let online = |node: &&NodeId| self.links.peer_online(**node);
        let leader = others.clone().find(online).or_else(|| others.next()).copied();
        Some(self.directory.locate(NotLeader { group, leader, address: None }))
    }
}
