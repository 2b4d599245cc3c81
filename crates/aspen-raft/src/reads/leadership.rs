//! Confirmation of leadership for ReadIndex (Ongaro's dissertation, section 6.4).
//!
//! openraft keeps one heartbeat in flight per follower, so a read may wait for an earlier round
//! trip before its own begins. The heartbeats sent here overlap freely.

use std::collections::BTreeSet;

use aspen_core::{Lane, NodeId, PeerRequest, runtime};
use futures_util::future::join;
use futures_util::stream::{FuturesUnordered, StreamExt};
use openraft::LinearizerOption;

use crate::adapter::types::{AppendRequest, Vote};
use crate::peers::message::{self, AppendMessage, AppendReply, FollowerReply, MessageKind};
use crate::replica::Replica;

/// Returns the read index, once a quorum has confirmed after this call that the replica leads.
/// `None` leaves the decision, and the error, to openraft.
pub(crate) async fn confirmed_read_index(replica: &Replica) -> Option<u64> {
    // The lease only makes openraft return the index at once. Nothing relies on it.
    let at_once = LinearizerOption::new(Some(replica.options.lease()), false);
    let linearizer =
        replica.raft.get_read_linearizer(at_once.with_wait_timeout(Default::default()));
    let state = replica
        .raft
        .with_raft_state(|state| (*state.vote_ref(), state.membership_state.effective().clone()));
    let (linearizer, state) = join(linearizer, state).await;
    let (linearizer, (vote, members)) = (linearizer.ok()?, state.ok()?);
    let read_log_id = linearizer.read_log_id().log_id();
    if !vote.committed || vote.leader_id != read_log_id.leader_id {
        return None;
    }
    let node = replica.node.get();
    let followers = members.voter_ids().filter(|voter| *voter != node);
    let mut answers: FuturesUnordered<_> =
        followers.map(|follower| acknowledgement(replica, vote, follower)).collect();
    let mut acknowledged = BTreeSet::from([node]);
    while !is_quorum(members.membership().get_joint_config(), &acknowledged) {
        acknowledged.extend(answers.next().await?);
    }
    Some(read_log_id.index)
}

/// A joint configuration needs a majority of each set of voters.
fn is_quorum(configs: &[BTreeSet<u64>], nodes: &BTreeSet<u64>) -> bool {
    configs.iter().all(|voters| voters.intersection(nodes).count() > voters.len() / 2)
}

/// Sends a heartbeat, and returns the follower's id if it accepts the vote.
async fn acknowledgement(replica: &Replica, vote: Vote, follower: u64) -> Option<u64> {
    let heartbeat = replica.with_metrics(|metrics| {
        // A follower that has lost entries may have lost its vote too, and must not count.
        let prev_log_id = *metrics.replication.as_ref()?.get(&follower)?;
        let leader_commit = metrics.local_committed;
        let heartbeat = AppendRequest { vote, prev_log_id, leader_commit, entries: Vec::new() };
        (metrics.vote == vote).then_some(heartbeat)
    })?;
    let payload = message::encode(&AppendMessage::from(&heartbeat)).ok()?;
    let request = PeerRequest { group: replica.group, kind: MessageKind::Append as u8, payload };
    let (target, timeout) = (NodeId::new(follower), replica.options.vote_timeout());
    let began = runtime::now();
    let answer = replica.transport.call(target, Lane::Consensus, request, timeout).await;
    replica.counters.count_message(began, answer.is_ok());
    let reply: FollowerReply = message::decode(&answer.ok()?).ok()?;
    matches!(reply.append, AppendReply::Success).then_some(follower)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_joint_configuration_needs_both_majorities() {
        let configs = [BTreeSet::from([1, 2, 3]), BTreeSet::from([3, 4])];
        assert!(is_quorum(&configs[..1], &BTreeSet::from([1, 2])));
        assert!(!is_quorum(&configs[..1], &BTreeSet::from([1, 4])));
        assert!(!is_quorum(&configs, &BTreeSet::from([1, 2, 3])));
        assert!(is_quorum(&configs, &BTreeSet::from([1, 3, 4])));
    }
}
