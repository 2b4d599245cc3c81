//! Node registry: the nodes, the topology and the desired state, as the meta group holds them.
//!
//! Keys, which lie together so that one scan reads them at one revision, with values in JSON unless
//! said otherwise:
//! * `node/<id as 20 digits>`: the node's [`NodeRecord`];
//! * `node-removed/<id as 20 digits>`: the record of a node that was removed and may not return;
//! * `node-draining/<id as 20 digits>`: there when the node is to hold no shard; `true`, or
//!   `"leaving"` if it is to be removed afterwards;
//! * `node-zone/<id as 20 digits>`: the [`Zone`] of the node;
//! * `node-voters`: the ids that should vote in every group; every registered node when absent;
//! * `placement-move/<shard as 5 digits>`: where an operator wants a replica, a [`MoveRequest`];
//! * `replication`: the replication factor;
//! * `resize`: the last change of the number of shards, a [`ResizeRecord`];
//! * `shards-etcd/…`: the etcd keyspace, see [`etcd`];
//! * `shards-growth`: the [`GrowthPolicy`], while automatic growth is on;
//! * `shards-next`: the topology that comes next, in its own encoding;
//! * `shards-past/<epoch as 20 digits>`: earlier shards that still answer, [`PastShards`];
//! * `shards-since`: the revision from which on the present shards count;
//! * `ticket/<name>`: a named ticket, a [`TicketRecord`];
//! * `topology`: the [`Topology`], in its own encoding;
//! * `upgrade/enabled`: the [`Capabilities`] that the cluster has enabled; none when absent;
//! * `upgrade/required`: the [`Capabilities`] of the last finish that was begun;
//! * `upgrade/node/<id as 20 digits>`: what the node supports, a [`SupportRecord`].
//!
//! This is the desired state; each group's leader brings the members there, step by step.

mod change;
mod eras;
pub(crate) mod etcd;
mod keys;
mod resize_record;
mod support_record;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aspen_core::capability::Capabilities;
use aspen_core::request::access::TicketRecord;
use aspen_core::request::growth::GrowthPolicy;
use aspen_core::{
    Consistency, GroupId, NodeId, NodeRecord, Projection, ReadError, Revision, ScanPage,
    ScanRequest, ShardId, TicketId,
};
use aspen_raft::Group;
use aspen_sharding::Topology;
use aspen_sharding::placement::{DesiredMembers, MoveRequest, ReplicationFactor, Zone};
use aspen_storage::{StateError, StateMachine};

pub(crate) use change::{ChangeError, change};
pub(crate) use eras::{GroupEra, PastShards};
pub(crate) use keys::readmission;
pub(crate) use keys::{
    registration, removal, set_draining, set_enabled, set_growth, set_leaving, set_move_request,
    set_next_topology, set_past, set_replication, set_required, set_resize, set_since, set_support,
    set_ticket, set_topology, set_voters, set_zone,
};
pub(crate) use resize_record::ResizeRecord;
pub(crate) use support_record::SupportRecord;

/// Every node holds all records in memory. Those of ended tickets make room for new ones.
pub(crate) const NAMED_TICKETS_MAX: usize = 1_024;

/// The registry at one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Registry {
    /// The meta group's revision at which it was read.
    pub(crate) revision: Revision,
    /// The registered nodes.
    pub(crate) nodes: BTreeMap<NodeId, NodeRecord>,
    /// The nodes that were removed for good.
    pub(crate) removed: BTreeMap<NodeId, NodeRecord>,
    /// The nodes that operators chose to vote, when not every node should.
    pub(crate) chosen_voters: Option<BTreeSet<NodeId>>,
    /// The nodes that are to hold no shard.
    pub(crate) draining: BTreeSet<NodeId>,
    /// Those of them that are to be removed.
    pub(crate) leaving: BTreeSet<NodeId>,
    /// The zones of the nodes that have one.
    pub(crate) zones: BTreeMap<NodeId, Zone>,
    /// The moves that operators have requested.
    pub(crate) moves: BTreeMap<ShardId, MoveRequest>,
    /// The replication factor.
    pub(crate) replication: Option<ReplicationFactor>,
    /// The topology; `None` until the cluster's first leader has written it.
    pub(crate) topology: Option<Arc<Topology>>,
    /// The change of the number of shards that is under way, or the last one.
    pub(crate) resize: Option<ResizeRecord>,
    pub(crate) growth: Option<GrowthPolicy>,
    /// The topology that comes next, while its groups are filled.
    pub(crate) next_topology: Option<Arc<Topology>>,
    /// Earlier shards that still answer about their past, by the epoch of their last topology.
    pub(crate) past: BTreeMap<u64, (PastShards, Arc<Topology>)>,
    /// The revision at which the newest of them was recorded.
    pub(crate) past_revision: Revision,
    /// The revision from which on the present shards count.
    pub(crate) since: Revision,
    /// The capabilities that the cluster may use.
    pub(crate) enabled: Capabilities,
    /// The capabilities that some data directories may require, even if they are not enabled.
    pub(crate) required: Capabilities,
    /// What each node has recorded that it supports. A node without a record supports nothing.
    pub(crate) support: BTreeMap<NodeId, SupportRecord>,
    pub(crate) etcd: etcd::EtcdRegistry,
    /// The named tickets, including ended ones.
    pub(crate) tickets: BTreeMap<String, TicketRecord>,
    /// The revision at which a ticket or etcd's users last changed.
    pub(crate) credentials_revision: Revision,
}

impl Registry {
    /// Returns whether the two differ at most in their revision.
    pub(crate) fn has_contents_of(&self, other: &Self) -> bool {
        Self { revision: other.revision, ..self.clone() } == *other
    }

    /// Reads the registry from the meta group.
    pub(crate) async fn load(meta: &Group, consistency: Consistency) -> Result<Self, ReadError> {
        let read = |consistency| Self::read_pages(consistency, |request| meta.scan(request));
        let loaded = read(consistency).await;
        if !matches!(loaded, Err(ReadError::NotLeader(_))) {
            return loaded;
        }
        // A lagging follower redirects scans, but the node needs its own replica.
        meta.read_revision().await?;
        read(Consistency::Stale).await
    }

    /// Reads the registry from a state of the meta group that no replica uses.
    pub(crate) async fn of_state(state: &dyn StateMachine) -> Result<Self, StateError> {
        Self::read_pages(Consistency::Stale, |request| state.scan(request, None)).await
    }

    async fn read_pages<E, F: Future<Output = Result<ScanPage, E>>>(
        consistency: Consistency,
        scan: impl Fn(ScanRequest) -> F,
    ) -> Result<Self, E> {
        let mut registry = Self::default();
        let mut request = ScanRequest {
            projection: Projection::Full,
            consistency,
            ..ScanRequest::new(keys::range())
        };
        loop {
            let page = scan(request.clone()).await?;
            registry.revision = page.revision;
            for entry in &page.entries {
                let past = registry.past.len();
                registry.take(entry.key.as_bytes(), entry.value.as_bytes());
                if registry.past.len() > past {
                    registry.past_revision = entry.mod_revision;
                }
                if keys::is_credential(entry.key.as_bytes()) {
                    registry.credentials_revision =
                        registry.credentials_revision.max(entry.mod_revision);
                }
            }
            match page.cursor {
                Some(cursor) => request.cursor = Some(cursor),
                None => return Ok(registry),
            }
        }
    }

    pub(crate) fn ticket(&self, id: TicketId) -> Option<&TicketRecord> {
        self.tickets.values().find(|record| record.terms.id == id)
    }

    /// The nodes that should vote.
    pub(crate) fn voters(&self) -> BTreeSet<NodeId> {
        let registered = self.nodes.keys().copied();
        match &self.chosen_voters {
            Some(voters) => registered.filter(|node| voters.contains(node)).collect(),
            None => registered.collect(),
        }
    }

    /// The nodes that should vote, and are not being removed.
    pub(crate) fn staying_voters(&self) -> BTreeSet<NodeId> {
        &self.voters() - &self.leaving
    }

    /// The members that a group should have.
    pub(crate) fn desired_members(&self, group: GroupId) -> DesiredMembers {
        let topology = self.topology_of(group).or(self.topology.as_ref());
        // In a shard, a leaving node votes until its replica has moved.
        let voters = if group == GroupId::META { self.staying_voters() } else { self.voters() };
        let mut desired = DesiredMembers::new(group, topology.map(|it| &**it), &self.nodes, voters);
        let gateways = self.etcd.gateways.keys().copied();
        desired.members.extend(gateways.filter(|node| self.serves_gateway(group, *node)));
        desired
    }

    /// An entry of a newer program, or a damaged one, is left out rather than making the rest
    /// unreadable.
    fn take(&mut self, key: &[u8], value: &[u8]) {
        let taken = match keys::parse(key) {
            Some(keys::RegistryKey::Node(id)) => keys::decode(value).map(|record| {
                self.nodes.insert(id, record);
            }),
            Some(keys::RegistryKey::Removed(id)) => keys::decode(value).map(|record| {
                self.removed.insert(id, record);
            }),
            Some(keys::RegistryKey::Voters) => {
                keys::decode(value).map(|ids| self.chosen_voters = Some(ids))
            }
            Some(keys::RegistryKey::Draining(id)) => {
                self.draining.insert(id);
                self.leaving.extend(keys::is_leaving(value).then_some(id));
                Some(())
            }
            Some(keys::RegistryKey::Zone(id)) => keys::decode(value).map(|zone| {
                self.zones.insert(id, zone);
            }),
            Some(keys::RegistryKey::Move(shard)) => keys::decode(value).map(|request| {
                self.moves.insert(shard, request);
            }),
            Some(keys::RegistryKey::Replication) => {
                keys::decode(value).map(|count| self.replication = Some(count))
            }
            Some(keys::RegistryKey::Topology) => {
                Topology::decode(value).ok().map(|topology| self.topology = Some(topology.into()))
            }
            Some(keys::RegistryKey::Resize) => {
                keys::decode(value).map(|resize| self.resize = Some(resize))
            }
            Some(keys::RegistryKey::NextTopology) => {
                let decoded = Topology::decode(value).ok();
                decoded.map(|topology| self.next_topology = Some(topology.into()))
            }
            Some(keys::RegistryKey::Past(epoch)) => {
                let past: Option<PastShards> = keys::decode(value);
                past.and_then(|past| {
                    let topology = Topology::try_from(&past.era.map).ok()?;
                    self.past.insert(epoch, (past, topology.into()));
                    Some(())
                })
            }
            Some(keys::RegistryKey::Growth) => keys::decode(value).map(|new| self.growth = new),
            Some(keys::RegistryKey::Since) => keys::decode(value).map(|since| self.since = since),
            Some(keys::RegistryKey::Enabled) => {
                keys::decode(value).map(|enabled| self.enabled = enabled)
            }
            Some(keys::RegistryKey::Required) => {
                keys::decode(value).map(|required| self.required = required)
            }
            Some(keys::RegistryKey::Support(id)) => keys::decode(value).map(|record| {
                self.support.insert(id, record);
            }),
            Some(keys::RegistryKey::Ticket) => keys::decode(value).map(|record: TicketRecord| {
                self.tickets.insert(record.terms.name.clone(), record);
            }),
            None => {
                key.strip_prefix(etcd::PREFIX.as_bytes()).and_then(|it| self.etcd.take(it, value))
            }
        };
        if taken.is_none() {
            tracing::warn!(key = %key.escape_ascii(), "registry entry is not understood");
        }
    }
}
