//! Planner of the next changes of the topology.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::{NodeId, ShardId};

use super::balance::{Movable, Move, next_move};
use super::convergence::Convergence;
use super::draft::Draft;
use super::move_request::MoveProgress;
use super::policy::EMPTY_MOVES_AT_ONCE;
use super::quorum::goes_on_without;
use super::repair::{Need, need};
use super::surplus::least_needed;
use super::{Blocked, Change, MoveProblem, NodeView, PlacementView, Reason, Step, UnderWay};
use crate::{InvalidTopology, Topology};

/// What to do, what is being done, and what cannot be done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The changes to make now, at most one a shard.
    pub steps: Vec<Step>,
    /// What groups are busy with.
    pub under_way: Vec<UnderWay>,
    /// What should be done, and cannot.
    pub blocked: Vec<Blocked>,
}

impl Plan {
    /// Whether there is nothing to do and nothing being done.
    pub fn is_settled(&self) -> bool {
        self.steps.is_empty() && self.under_way.is_empty()
    }

    /// The topology with the changes made, one epoch on; `None` when there are none.
    ///
    /// # Errors
    /// When the plan was made on another topology, and does not suit this one.
    pub fn carry_out(&self, topology: &Topology) -> Result<Option<Topology>, InvalidTopology> {
        if self.steps.is_empty() {
            return Ok(None);
        }
        let mut shards = topology.shards().to_vec();
        for step in &self.steps {
            let Some(placement) = shards.get_mut(usize::from(step.shard.get())) else { continue };
            match step.change {
                Change::Add { node, .. } => placement.replicas.push(node),
                Change::Remove { node } => placement.replicas.retain(|other| *other != node),
            }
            placement.replicas.sort_unstable();
        }
        Topology::new(topology.epoch().next(), shards).map(Some)
    }
}

/// How many more shards may begin to move.
struct Slots {
    /// Of those that hold nothing.
    empty: usize,
    others: usize,
}

/// A plan in the making.
pub(super) struct Planner<'a> {
    view: &'a PlacementView<'a>,
    draft: Draft<'a>,
    /// The shards that may be changed, and how many more voters each may lose.
    free: BTreeMap<ShardId, usize>,
    /// Those of them whose voters all answer.
    healthy: BTreeSet<ShardId>,
    slots: Slots,
    plan: Plan,
}

impl<'a> Planner<'a> {
    pub(super) fn new(view: &'a PlacementView<'a>) -> Self {
        let shards = view.topology.shards().iter();
        let replicas =
            shards.map(|placed| (placed.shard, placed.replicas.iter().copied().collect()));
        Self {
            view,
            draft: Draft::new(view.nodes, replicas.collect()),
            free: BTreeMap::new(),
            healthy: BTreeSet::new(),
            slots: Slots { empty: EMPTY_MOVES_AT_ONCE, others: view.policy.moves_at_once },
            plan: Plan::default(),
        }
    }

    pub(super) fn plan(mut self) -> Plan {
        self.classify_shards();
        self.abandon_moves();
        self.remove_surplus();
        self.repair();
        self.rebalance();
        self.report_stuck_requests();
        self.plan
    }

    /// Sorts the shards into those that may be changed, are changing, or are blocked.
    fn classify_shards(&mut self) {
        for placement in self.view.topology.shards() {
            match Convergence::of(placement, self.view) {
                Convergence::Converged { spare, healthy } => {
                    self.free.insert(placement.shard, spare);
                    healthy.then(|| self.healthy.insert(placement.shard));
                }
                Convergence::UnderWay(under_way) => {
                    let slots = self.slots(placement.shard);
                    *slots = slots.saturating_sub(1);
                    self.plan.under_way.push(under_way);
                }
                Convergence::Blocked(blocked) => self.plan.blocked.push(blocked),
            }
        }
    }

    /// Gives up moves to nodes that are removed, draining or lost. They already hold a slot.
    fn abandon_moves(&mut self) {
        let reason = |node: NodeId| match self.view.nodes.get(&node) {
            None => Some(Reason::Gone),
            Some(NodeView { draining: true, .. }) => Some(Reason::Draining),
            Some(known) => {
                known.down_for(self.view.policy.abandon_after).then_some(Reason::Abandoned)
            }
        };
        let lost = self.plan.under_way.iter().filter_map(|under_way| {
            under_way.joining.iter().find_map(|&node| {
                let change = Change::Remove { node };
                Some(Step { shard: under_way.shard, change, reason: reason(node)? })
            })
        });
        let lost: Vec<Step> = lost.collect();
        for step in lost {
            // The only replica of a shard stays.
            if self.draft.replicas(step.shard).count() > 1 {
                self.record(step);
            }
        }
    }

    /// Removes the surplus replica where the new one votes.
    fn remove_surplus(&mut self) {
        let all: Vec<ShardId> = self.view.topology.shards().iter().map(|s| s.shard).collect();
        for shard in all {
            while self.draft.replicas(shard).count() > self.view.replicas_wanted() {
                let Some(node) = least_needed(&self.draft, self.view, shard) else { break };
                let step =
                    Step { shard, change: Change::Remove { node }, reason: Reason::Replaced };
                match self.claim(shard) {
                    true => self.record(step),
                    // Another change of the shard comes first; this one will follow.
                    false => self.draft.remove(shard, node),
                }
            }
        }
    }

    fn repair(&mut self) {
        let needs = self
            .free
            .iter()
            .filter_map(|(shard, spare)| need(&self.draft, self.view, *shard, *spare));
        let mut needs: Vec<Need> = needs.collect();
        needs.sort_by_key(Need::urgency);
        for need in needs {
            self.meet(need);
        }
    }

    fn meet(&mut self, need: Need) {
        let Need { shard, leaving, reason, .. } = need;
        match need.to.or_else(|| self.draft.best_host(shard, leaving)) {
            Some(to) => self.move_replica(shard, leaving, to, reason),
            None if reason == Reason::Gone => self.drop_gone(need),
            // A cluster with fewer nodes than the replication factor is as good as it can be.
            None if leaving.is_none() && self.is_everywhere(shard) => {}
            None => self.plan.blocked.push(need.without_spare()),
        }
    }

    /// Whether every node has a replica of the shard, and may keep it.
    fn is_everywhere(&self, shard: ShardId) -> bool {
        let mut nodes = self.view.nodes.iter();
        nodes.all(|(id, node)| !node.draining && self.draft.holds(shard, *id))
    }

    /// Removes a replica of a removed node without replacement: it would only raise the majority.
    fn drop_gone(&mut self, need: Need) {
        let Need { shard, leaving, reason, .. } = need;
        let voters = self.view.voters.get(&shard).zip(leaving);
        let answers = |node| self.view.answers(node);
        let safe = voters.filter(|(voters, node)| goes_on_without(voters, *node, answers));
        match safe {
            Some((_, node)) if self.claim(shard) => {
                self.record(Step { shard, change: Change::Remove { node }, reason });
            }
            _ => self.plan.blocked.push(need.without_spare()),
        }
    }

    fn rebalance(&mut self) {
        loop {
            let free: Vec<ShardId> = self.free.keys().copied().collect();
            let may_move =
                |shard: &ShardId| self.healthy.contains(shard) && *self.slots(*shard) > 0;
            let shards: BTreeSet<ShardId> = free.into_iter().filter(may_move).collect();
            let movable = Movable { shards: &shards, requests: self.view.requests };
            let found = next_move(&self.draft, &movable);
            let Some(Move { shard, from, to, reason }) = found else { return };
            self.move_replica(shard, Some(from), to, reason);
        }
    }

    fn move_replica(
        &mut self,
        shard: ShardId,
        leaving: Option<NodeId>,
        to: NodeId,
        reason: Reason,
    ) {
        if !self.claim(shard) {
            return;
        }
        let change = Change::Add { node: to, in_place_of: leaving };
        self.record(Step { shard, change, reason });
        if let Some(node) = leaving {
            self.draft.remove(shard, node);
        }
    }

    /// Whether the shard may be changed now; it is not changed again by this plan.
    fn claim(&mut self, shard: ShardId) -> bool {
        let may = *self.slots(shard) > 0 && self.free.remove(&shard).is_some();
        *self.slots(shard) -= usize::from(may);
        may
    }

    fn slots(&mut self, shard: ShardId) -> &mut usize {
        match self.view.empty.contains(&shard) {
            true => &mut self.slots.empty,
            false => &mut self.slots.others,
        }
    }

    fn record(&mut self, step: Step) {
        match step.change {
            Change::Add { node, .. } => self.draft.add(step.shard, node),
            Change::Remove { node } => self.draft.remove(step.shard, node),
        }
        self.plan.steps.push(step);
    }

    fn report_stuck_requests(&mut self) {
        for (shard, request) in self.view.requests {
            let placement = self.view.topology.placement(*shard);
            let progress = placement.map(|placement| {
                let replicas = placement.replicas.iter().copied().collect();
                request.progress(&replicas, self.view)
            });
            let problem = match progress {
                None => MoveProblem::NoSuchShard,
                Some(MoveProgress::Stuck(problem)) => problem,
                Some(_) => continue,
            };
            self.plan.blocked.push(Blocked::Wish { shard: *shard, problem });
        }
    }
}
