//! Eras of the shards: the present ones, the next ones while they are filled, and earlier ones that
//! still answer about their past.

use std::sync::Arc;

use aspen_core::{GroupId, LoadId, LoadStep, Moved, ResizePhase, ShardEra, ShardId, ShardMap};
use aspen_sharding::{ShardPlacement, Topology};
use serde::{Deserialize, Serialize};

use super::Registry;

/// Earlier shards, as the registry keeps them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PastShards {
    /// The shards.
    pub(crate) era: ShardEra,
    /// Until when their groups are kept, in Unix milliseconds.
    pub(crate) until_ms: u64,
}

/// What a group is to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GroupEra {
    /// It has a shard of the present topology, or is the meta group or the etcd keyspace.
    Present,
    /// It is being filled.
    Next,
    /// Its keys are in other groups, and it answers about its past.
    Past,
    /// Its keys are in other groups, and its files are being removed.
    Forgotten,
    /// The registry does not know it, or does not know it yet.
    Unknown,
}

impl Registry {
    /// What a group is to the cluster, as far as this registry knows.
    pub(crate) fn era_of(&self, group: GroupId) -> GroupEra {
        let names = |topology: &Option<Arc<Topology>>| {
            topology
                .as_ref()
                .is_some_and(|it| it.shards().iter().any(|placed| placed.group == group))
        };
        let last = self.resize.as_ref().map(|resize| resize.generation);
        match group {
            GroupId::META | GroupId::ETCD => GroupEra::Present,
            _ if names(&self.topology) => GroupEra::Present,
            _ if names(&self.next_topology) => GroupEra::Next,
            _ if self
                .past
                .values()
                .any(|(_, it)| it.shards().iter().any(|at| at.group == group)) =>
            {
                GroupEra::Past
            }
            _ if last.is_some_and(|last| group.generation() <= last) => GroupEra::Forgotten,
            _ => GroupEra::Unknown,
        }
    }

    /// Returns whether a resize has moved the group's keys elsewhere.
    pub(crate) fn is_retired(&self, group: GroupId) -> bool {
        matches!(self.era_of(group), GroupEra::Past | GroupEra::Forgotten)
    }

    /// The topology that names a group.
    pub(crate) fn topology_of(&self, group: GroupId) -> Option<&Arc<Topology>> {
        self.topologies().find(|it| it.shards().iter().any(|placed| placed.group == group))
    }

    /// The places of the replicas of all groups, whatever their era.
    pub(crate) fn placements(&self) -> impl Iterator<Item = &ShardPlacement> {
        self.topologies().flat_map(|topology| topology.shards())
    }

    /// Places of present shards, of those that a resize is filling, and of the etcd keyspace.
    pub(crate) fn live_placements(&self) -> impl Iterator<Item = &ShardPlacement> {
        self.live_topologies().flat_map(|topology| topology.shards())
    }

    fn live_topologies(&self) -> impl Iterator<Item = &Arc<Topology>> {
        self.topology.iter().chain(&self.next_topology).chain(&self.etcd.topology)
    }

    fn topologies(&self) -> impl Iterator<Item = &Arc<Topology>> {
        let past = self.past.values().map(|(_, topology)| topology);
        self.live_topologies().chain(past)
    }

    /// The shards of all eras that can be read, the present ones last.
    pub(crate) fn eras(&self) -> Vec<ShardEra> {
        let past = self.past.values().map(|(past, _)| past.era.clone());
        let present = self
            .topology
            .as_ref()
            .map(|topology| ShardEra { map: ShardMap::from(&**topology), since: self.since });
        past.chain(present).collect()
    }

    /// The refusal of a request that names a group whose keys are elsewhere.
    pub(crate) fn moved(&self, group: GroupId) -> Option<Moved> {
        let topology = self.topology.as_ref()?;
        match self.era_of(group) {
            GroupEra::Past | GroupEra::Forgotten => {
                // Whoever asked learns the shards again, and then the owner of each key.
                Some(Moved { epoch: topology.epoch().get(), shard: ShardId::new(0) })
            }
            GroupEra::Present | GroupEra::Next | GroupEra::Unknown => None,
        }
    }

    /// The step that opens a group again which a resize of this number has closed, when it is to be
    /// open: see the invariants of `docs/protocol/resize.md`. An old registry gives no wrong
    /// answer.
    pub(crate) fn opening(&self, group: GroupId, number: u64) -> Option<LoadStep> {
        let resize = self.resize.as_ref()?;
        if self.era_of(group) != GroupEra::Present {
            return None;
        }
        // Once the new shards have taken over, their own marks are void too.
        let is_void = match resize.phase == ResizePhase::Done {
            true => number <= resize.number,
            false => number < resize.number,
        };
        let (load, revision) = (LoadId::of_resize(number), self.since);
        is_void.then_some(LoadStep::Open { load, revision })
    }

    /// Whether the history of the shards is to be kept for a copy.
    pub(crate) fn keeps_history(&self) -> bool {
        self.resize.as_ref().is_some_and(|resize| resize.is_under_way())
    }
}
