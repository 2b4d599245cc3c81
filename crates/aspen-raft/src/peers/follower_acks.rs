//! Followers' acknowledgements to the leader of one term.
//!
//! A follower may refuse entries, but not those that it has acknowledged before: then its disk has
//! lost entries that may have been committed because it had them. openraft takes that for
//! impossible and would stop the leader. Such a node counts as unreachable instead, until it is
//! removed from the group; a node with an empty disk joins under a new id.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::adapter::types::{LeaderId, LogId, Membership};
use crate::adapter::wire::Malformed;

/// The acknowledgements of all followers.
#[derive(Debug, Default)]
pub(crate) struct AcksByFollower(Mutex<BTreeMap<u64, Arc<FollowerAcks>>>);

impl AcksByFollower {
    /// Those of one follower, shared by all its clients.
    pub(crate) fn of(&self, node: u64) -> Arc<FollowerAcks> {
        self.0.lock().entry(node).or_default().clone()
    }

    /// Forgets those of other nodes: a member that was removed may come back without its log.
    pub(crate) fn retain(&self, members: &Membership) {
        self.0.lock().retain(|node, _| members.get_node(node).is_some());
    }
}

/// How far one follower has acknowledged the log of the latest leader.
#[derive(Debug, Default)]
pub(crate) struct FollowerAcks(Mutex<Option<(LeaderId, LogId)>>);

impl FollowerAcks {
    /// Records that the follower holds the leader's log up to `upto`.
    pub(crate) fn advance(&self, leader: LeaderId, upto: Option<LogId>) {
        let Some(upto) = upto else { return };
        let mut acked = self.0.lock();
        // Answers to an earlier term's appends may still arrive.
        *acked = (*acked).max(Some((leader, upto)));
    }

    /// Checks a follower's answer that it lacks the leader's entry at `refused`.
    ///
    /// # Errors
    /// It has acknowledged that entry to the same leader.
    pub(crate) fn check_refusal(
        &self,
        leader: LeaderId,
        refused: Option<LogId>,
    ) -> Result<(), Malformed> {
        let acked = self.0.lock().filter(|(of, _)| *of == leader).map(|(_, upto)| upto);
        match (acked, refused) {
            (Some(acked), Some(refused)) if refused.index <= acked.index => Err(Malformed(
                format!("it has lost entry {refused}: remove the node, and let it join again"),
            )),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    #[test]
    fn entries_acknowledged_to_one_leader_cannot_be_refused() {
        let leader = |term| LeaderId { term, node_id: 1 };
        let at = |term, index| Some(LogId { leader_id: leader(term), index });
        let followers = AcksByFollower::default();
        let acks = followers.of(2);
        acks.check_refusal(leader(3), at(3, 9)).unwrap();
        acks.advance(leader(3), at(3, 9));
        acks.advance(leader(3), at(3, 7));
        assert!(acks.check_refusal(leader(3), at(3, 9)).is_err());
        assert!(acks.check_refusal(leader(3), at(2, 1)).is_err());
        acks.check_refusal(leader(3), at(3, 10)).unwrap();
        // A leader in between may have had it removed.
        acks.check_refusal(leader(5), at(3, 9)).unwrap();
        acks.advance(leader(5), at(3, 4));
        acks.check_refusal(leader(5), at(3, 9)).unwrap();
        acks.advance(leader(3), at(3, 10));
        followers.retain(&Membership::new_with_defaults(vec![[1].into()], [2]));
        assert!(followers.of(2).check_refusal(leader(5), at(3, 4)).is_err());
        followers.retain(&Membership::default());
        followers.of(2).check_refusal(leader(5), at(3, 4)).unwrap();
    }
}
