//! The choice of a follower that would lead better.
//!
//! Every rule compares the leader with its followers. If all are equally bad, the leader stays.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aspen_core::NodeId;

use super::survey::Condition;
use super::vitals::SLOW;
use crate::reads::leadership::is_quorum;

/// A slow leader hands over only to followers that are this many times as fast.
const FASTER_BY: u32 = 4;

pub(crate) const BROKEN_LINK: &str = "this node cannot reach all members";

/// A leader's view of its group.
pub(crate) struct Comparison {
    /// The sets of voters: two during a change.
    pub(crate) configs: Vec<BTreeSet<u64>>,
    pub(crate) members: BTreeSet<NodeId>,
    pub(crate) own: Condition,
    /// How long the leader's storage has stalled, or how slow the leader is.
    pub(crate) sickness: Option<Duration>,
    /// The other voters that have answered.
    pub(crate) followers: BTreeMap<NodeId, Condition>,
}

impl Comparison {
    /// Returns the followers that should lead instead, and why.
    pub(crate) fn successors(&self) -> Option<(Vec<NodeId>, &'static str)> {
        let (own, as_good) = (&self.own, |other: &Condition| self.is_as_good(other));
        let has_room =
            |other: &Condition| as_good(other) && own.is_disk_full && !other.is_disk_full;
        let reaches_more = |other: &Condition| {
            // A starved member answers some pings and misses others, whoever sends them.
            let by_chance = (&other.ailing_peers & &self.members).difference(&own.reached).count();
            as_good(other) && self.reach(other) > self.reach(own) + by_chance
        };
        let rules = [
            (self.faster(), "this node is stalled or slow"),
            (self.followers_where(has_room), "this node's disk is full"),
            (self.followers_where(reaches_more), BROKEN_LINK),
        ];
        rules.into_iter().find(|(successors, _)| !successors.is_empty())
    }

    /// Returns whether a follower would lead no worse, so that it would not hand over again.
    pub(crate) fn is_as_good(&self, other: &Condition) -> bool {
        !other.is_ailing
            && other.delay() < SLOW.max(2 * self.own.delay())
            && (self.own.is_disk_full || !other.is_disk_full)
            && self.reach(other) >= self.reach(&self.own)
    }

    /// The followers that are far faster than a sick leader, and can be elected without its vote.
    pub(crate) fn faster(&self) -> Vec<NodeId> {
        let Some(sickness) = self.sickness else { return Vec::new() };
        let fast = self.followers_where(|other| other.delay() <= sickness / FASTER_BY);
        let is_electable = |node: &NodeId| {
            let reached = |voter: &&NodeId| self.followers[node].reached.contains(voter);
            is_quorum(&self.configs, &fast.iter().filter(reached).map(|id| id.get()).collect())
        };
        fast.iter().copied().filter(is_electable).collect()
    }

    fn followers_where(&self, holds: impl Fn(&Condition) -> bool) -> Vec<NodeId> {
        self.followers.iter().filter(|(_, other)| holds(other)).map(|(node, _)| *node).collect()
    }

    fn reach(&self, condition: &Condition) -> usize {
        condition.reached.intersection(&self.members).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId::new).collect()
    }

    fn condition(delay_ms: u64, reached: &[u64]) -> Condition {
        Condition { delay_ms, reached: nodes(reached), ..Condition::default() }
    }

    /// The successors of node 1, given the conditions of nodes 1, 2 and so on.
    fn successors(sick_ms: Option<u64>, conditions: &[Condition]) -> Vec<u64> {
        let comparison = Comparison {
            configs: vec![BTreeSet::from([1, 2, 3])],
            members: nodes(&[1, 2, 3]),
            own: conditions[0].clone(),
            sickness: sick_ms.map(Duration::from_millis),
            followers: (2..).map(NodeId::new).zip(conditions[1..].iter().cloned()).collect(),
        };
        let (chosen, _) = comparison.successors().unwrap_or_default();
        chosen.into_iter().map(NodeId::get).collect()
    }

    #[test]
    fn a_slow_leader_hands_over_only_to_a_fast_majority() {
        let [slow, fast] = [1_500, 2].map(|delay_ms| condition(delay_ms, &[1, 2, 3]));
        assert_eq!(successors(Some(1_500), &[slow.clone(), fast.clone(), fast.clone()]), [2, 3]);
        assert!(successors(None, &[slow.clone(), fast.clone(), fast.clone()]).is_empty());
        assert!(successors(Some(1_500), &[slow.clone(), slow.clone(), fast.clone()]).is_empty());
        assert!(successors(Some(1_500), &[slow, fast]).is_empty());
    }

    #[test]
    fn a_leader_hands_over_for_a_broken_link_but_not_for_a_dead_node() {
        let own = condition(0, &[1, 2]);
        assert_eq!(successors(None, &[own.clone(), condition(0, &[1, 2, 3])]), [2]);
        assert!(successors(None, &[own.clone(), own.clone()]).is_empty());
        let lucky = Condition { ailing_peers: nodes(&[3]), ..condition(0, &[1, 2, 3]) };
        assert!(successors(None, &[own.clone(), lucky]).is_empty());
        assert!(successors(None, &[own, condition(1_500, &[1, 2, 3])]).is_empty());
    }

    #[test]
    fn a_full_leader_hands_over_to_a_follower_with_room() {
        let empty = condition(0, &[1, 2, 3]);
        let full = Condition { is_disk_full: true, ..empty.clone() };
        assert_eq!(successors(None, &[full.clone(), full.clone(), empty]), [3]);
        assert!(successors(None, &[full.clone(), full.clone(), full]).is_empty());
    }
}
