//! A [`ClusterController`] in memory, for tests of code that operates a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;

use crate::{
    ClusterController, ControlError, GroupId, GroupMetrics, GroupRole, LogIndex, NodeId,
    NodeRecord, NotLeader, ReplicationProgress, Revision, Term,
};

/// An in-memory model of one node's control over group membership, without a disk or a network.
/// Changes take effect immediately. As on a real node, only the leader accepts them.
///
/// ```
/// use aspen_core::{ClusterController, GroupId, MemoryController, NodeId};
/// # use aspen_core::{EndpointKey, NodeRecord};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), aspen_core::ControlError> {
/// # let record = |id| NodeRecord { id, endpoint: EndpointKey::new([0; 32]), addresses: vec![] };
/// let (group, one, two) = (GroupId::META, NodeId::new(1), NodeId::new(2));
/// let first = MemoryController::new(one);
/// first.init(group, vec![record(one)]).await?;
/// first.add_learner(group, record(two)).await?;
/// first.change_membership(group, [one, two].into()).await?;
/// first.transfer_leader(group, two).await?;
/// assert!(first.remove_node(group, one).await.is_err()); // it does not lead
/// first.of_node(two).remove_node(group, one).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct MemoryController {
    node: NodeId,
    groups: Arc<Mutex<BTreeMap<GroupId, MemoryGroup>>>,
}

#[derive(Debug)]
struct MemoryGroup {
    members: BTreeMap<NodeId, NodeRecord>,
    voters: BTreeSet<NodeId>,
    leader: NodeId,
    term: u64,
    last_log: u64,
    snapshot: Option<u64>,
}

impl MemoryController {
    /// The controller of a node in a cluster that has no groups yet.
    pub fn new(node: NodeId) -> Self {
        Self { node, groups: Arc::default() }
    }

    /// The controller of another node of the same cluster.
    #[must_use]
    pub fn of_node(&self, node: NodeId) -> Self {
        Self { node, groups: self.groups.clone() }
    }

    fn as_leader(
        &self,
        id: GroupId,
        change: impl FnOnce(&mut MemoryGroup) -> Result<(), String>,
    ) -> Result<(), ControlError> {
        let mut groups = self.groups.lock();
        let group = groups.get_mut(&id).ok_or(ControlError::NoSuchGroup(id))?;
        if group.leader != self.node {
            let leader = group.members.get(&group.leader);
            let address = leader.map(|it| (it.endpoint, it.addresses.clone()));
            return Err(NotLeader { group: id, leader: Some(group.leader), address }.into());
        }
        change(group).map_err(ControlError::Invalid)
    }
}

impl MemoryGroup {
    /// Voters that are left out leave the group.
    fn set_voters(&mut self, voters: BTreeSet<NodeId>) -> Result<(), String> {
        let first = *voters.first().ok_or("a group needs at least one voter")?;
        if let Some(stranger) = voters.iter().find(|node| !self.members.contains_key(node)) {
            return Err(format!("node {stranger} must be a learner before it votes"));
        }
        self.members.retain(|node, _| voters.contains(node) || !self.voters.contains(node));
        if !voters.contains(&self.leader) {
            self.elect(first);
        }
        self.voters = voters;
        self.last_log += 1;
        Ok(())
    }

    fn elect(&mut self, node: NodeId) {
        if node != self.leader {
            (self.leader, self.term, self.last_log) = (node, self.term + 1, self.last_log + 1);
        }
    }

    fn metrics(&self, group: GroupId, node: NodeId) -> GroupMetrics {
        let (last, snapshot) =
            (Some(LogIndex::new(self.last_log)), self.snapshot.map(LogIndex::new));
        let members = || self.members.keys().copied();
        let followers = members().filter(|other| node == self.leader && *other != node);
        let progress = ReplicationProgress { matched: last, lag_entries: 0 };
        GroupMetrics {
            group,
            node,
            role: match self.voters.contains(&node) {
                true if node == self.leader => GroupRole::Leader,
                true => GroupRole::Follower,
                false => GroupRole::Learner,
            },
            term: Term::new(self.term),
            leader: Some(self.leader),
            last_log: last,
            committed: last,
            applied: last,
            snapshot,
            purged: snapshot,
            revision: Revision::ZERO,
            voters: self.voters.iter().copied().collect(),
            learners: members().filter(|node| !self.voters.contains(node)).collect(),
            replication: followers.map(|node| (node, progress)).collect(),
        }
    }
}

#[async_trait]
impl ClusterController for MemoryController {
    async fn init(&self, group: GroupId, members: Vec<NodeRecord>) -> Result<(), ControlError> {
        let members: BTreeMap<_, _> = members.into_iter().map(|it| (it.id, it)).collect();
        let (voters, leader): (BTreeSet<_>, _) = (members.keys().copied().collect(), self.node);
        let mut groups = self.groups.lock();
        let refusal = match groups.get(&group) {
            Some(known) if known.voters == voters => return Ok(()),
            Some(_) => format!("{group} is initialised with other voters"),
            None if !voters.contains(&leader) => format!("node {leader} must be a member"),
            None => {
                let new =
                    MemoryGroup { members, voters, leader, term: 1, last_log: 1, snapshot: None };
                groups.insert(group, new);
                return Ok(());
            }
        };
        Err(ControlError::Invalid(refusal))
    }

    async fn add_learner(&self, group: GroupId, node: NodeRecord) -> Result<(), ControlError> {
        self.as_leader(group, |group| {
            group.members.insert(node.id, node);
            group.last_log += 1;
            Ok(())
        })
    }

    async fn change_membership(
        &self,
        group: GroupId,
        voters: BTreeSet<NodeId>,
    ) -> Result<(), ControlError> {
        self.as_leader(group, |group| group.set_voters(voters))
    }

    async fn remove_node(&self, group: GroupId, node: NodeId) -> Result<(), ControlError> {
        self.as_leader(group, |group| {
            group.set_voters(group.voters.iter().copied().filter(|it| *it != node).collect())?;
            group.members.remove(&node);
            Ok(())
        })
    }

    async fn transfer_leader(&self, id: GroupId, to: NodeId) -> Result<(), ControlError> {
        self.as_leader(id, |group| {
            let is_voter = group.voters.contains(&to);
            is_voter.then(|| group.elect(to)).ok_or_else(|| format!("{to} is not a voter of {id}"))
        })
    }

    async fn trigger_snapshot(&self, group: GroupId) -> Result<(), ControlError> {
        self.as_leader(group, |group| {
            group.snapshot = Some(group.last_log);
            Ok(())
        })
    }

    async fn metrics(&self, group: GroupId) -> Result<GroupMetrics, ControlError> {
        let metrics = self.groups.lock().get(&group).map(|it| it.metrics(group, self.node));
        metrics.ok_or(ControlError::NoSuchGroup(group))
    }

    async fn leader(&self, group: GroupId) -> Result<Option<NodeId>, ControlError> {
        Ok(self.metrics(group).await?.leader)
    }
}
