//! Confirmation of leadership for ReadIndex (Ongaro's dissertation, section 6.4).
//!
//! openraft keeps one heartbeat in flight per follower, so a read may wait for an earlier round
//! trip before its own begins. The heartbeats sent here overlap freely.
//!
//! A round asks no more followers than it needs. A follower that asks for the read index sends its
//! vote along, so with three voters its read needs no heartbeat at all.

use std::collections::BTreeSet;
use std::time::Duration;

use aspen_core::{Lane, NodeId, PeerRequest, runtime};
use futures_util::future::join;
use futures_util::stream::{FuturesUnordered, StreamExt};
use openraft::LinearizerOption;
use parking_lot::Mutex;

use crate::adapter::types::{AppendRequest, LogId, Vote};
use crate::peers::message::{
    self, AppendMessage, AppendReply, FollowerReply, FollowerState, MessageKind,
};
use crate::replica::Replica;

/// How long a round waits for the fastest followers before it asks the others too.
const HEDGE_AFTER: Duration = Duration::from_millis(2);

/// One in this many rounds asks all followers at once, to find the fastest again.
const PROBE_ROUNDS: u32 = 16;

/// The followers that completed the last round, and the number of rounds since all were asked.
#[derive(Default)]
pub(crate) struct FastestFollowers(Mutex<(BTreeSet<u64>, u32)>);

/// A follower that asks for the read index, with its state at a time after its reads began.
pub(crate) type Asker = (NodeId, FollowerState);

/// Returns the read index, once a quorum has confirmed after the read began that the replica leads.
/// `None` leaves the decision, and the error, to openraft.
pub(crate) async fn confirmed_read_index(replica: &Replica, asker: Option<Asker>) -> Option<u64> {
    // The lease only makes openraft return the index at once. Nothing relies on it.
    let at_once = LinearizerOption::new(Some(replica.options.lease()), false);
    let linearizer =
        replica.raft.get_read_linearizer(at_once.with_wait_timeout(Default::default()));
    let state = replica
        .raft
        .with_raft_state(|state| (*state.vote_ref(), state.membership_state.effective().clone()));
    // Heartbeats must wait for this: a leader that is handing over would suppress the election.
    let (linearizer, state) = join(linearizer, state).await;
    let (linearizer, (vote, members)) = (linearizer.ok()?, state.ok()?);
    let read_log_id = *linearizer.read_log_id().log_id();
    if !vote.committed || vote.leader_id != read_log_id.leader_id {
        return None;
    }
    let asker = asker.filter(|asker| accepts(replica, vote, asker)).map(|(id, _)| id.get());
    let known = asker.into_iter().chain([replica.node.get()]).collect();
    collect_quorum(replica, vote, members.membership().get_joint_config(), known).await?;
    Some(read_log_id.index)
}

/// Returns whether a heartbeat would have succeeded at a follower in this state.
fn accepts(replica: &Replica, vote: Vote, (follower, state): &Asker) -> bool {
    let last_log = state.last_log.map(LogId::from);
    Vote::from(state.vote) == vote
        && heartbeat(replica, vote, follower.get()).is_some_and(|it| it.prev_log_id <= last_log)
}

/// Sends heartbeats until `acknowledged` has grown to a quorum.
async fn collect_quorum(
    replica: &Replica,
    vote: Vote,
    configs: &[BTreeSet<u64>],
    mut acknowledged: BTreeSet<u64>,
) -> Option<()> {
    if is_quorum(configs, &acknowledged) {
        return Some(());
    }
    let began = runtime::now();
    let (fastest, rounds) = replica.fastest_followers.0.lock().clone();
    let followers = configs.iter().flatten().filter(|it| !acknowledged.contains(it));
    let (first, mut spare): (BTreeSet<u64>, _) =
        followers.partition(|it| rounds == 0 || fastest.contains(it));
    let ask = |follower| acknowledgement(replica, vote, follower);
    let mut answers: FuturesUnordered<_> = first.into_iter().map(ask).collect();
    while !is_quorum(configs, &acknowledged) {
        let answer = match spare.is_empty() {
            true => answers.next().await?,
            false => runtime::timeout(HEDGE_AFTER, answers.next()).await.ok().flatten().flatten(),
        };
        match answer {
            Some(follower) => drop(acknowledged.insert(follower)),
            None => answers.extend(std::mem::take(&mut spare).into_iter().map(ask)),
        }
    }
    // On a slow network the others get asked anyway, and waiting would only delay their answers.
    let rounds = if runtime::now() < began + HEDGE_AFTER { (rounds + 1) % PROBE_ROUNDS } else { 0 };
    *replica.fastest_followers.0.lock() = (acknowledged, rounds);
    Some(())
}

/// A joint configuration needs a majority of each set of voters.
pub(crate) fn is_quorum(configs: &[BTreeSet<u64>], nodes: &BTreeSet<u64>) -> bool {
    configs.iter().all(|voters| voters.intersection(nodes).count() > voters.len() / 2)
}

fn heartbeat(replica: &Replica, vote: Vote, follower: u64) -> Option<AppendRequest> {
    replica.with_metrics(|metrics| {
        // A follower that has lost entries may have lost its vote too, and must not count.
        let prev_log_id = *metrics.replication.as_ref()?.get(&follower)?;
        let leader_commit = metrics.local_committed;
        let heartbeat = AppendRequest { vote, prev_log_id, leader_commit, entries: Vec::new() };
        (metrics.vote == vote).then_some(heartbeat)
    })
}

/// Sends a heartbeat, and returns the follower's id if it accepts the vote.
async fn acknowledgement(replica: &Replica, vote: Vote, follower: u64) -> Option<u64> {
    let heartbeat = heartbeat(replica, vote, follower)?;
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
