//! A replica's conclusions about its own ability to lead.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::time::Duration;

use aspen_core::runtime::progress::Progress;
use aspen_core::{Lane, NodeId, PeerRequest, runtime};
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::metrics::heard;
use crate::peers::message::{self, MessageKind, TransferMessage};
use crate::replica::Replica;

/// How long an ordinary transfer may take before it is forced.
const TRANSFER_WAIT: Duration = Duration::from_millis(200);

/// Terms start at 1, so 0 stands for none.
#[derive(Default)]
pub(crate) struct Standing {
    /// The term in which this leader has handed over, and to whom. openraft may go on calling it
    /// the leader, because it cannot follow another one before it has stored its vote.
    resigned_term: AtomicU64,
    successor: AtomicU64,
    /// The term in which this leader gets no answers from a majority. It sends no appends then:
    /// they may still arrive, and would keep the followers from electing another.
    pub(crate) muted_term: AtomicU64,
    /// The silent members that no other leader would serve better.
    pub(crate) excused: Mutex<BTreeSet<NodeId>>,
    /// Notified now and then while the replica's storage has stalled.
    pub(crate) stalled: Notify,
    /// Advances while entries or a snapshot cross a slow link to a follower.
    pub(crate) replication: Progress,
}

impl Standing {
    pub(crate) fn is_muted_in(&self, term: u64) -> bool {
        term != 0 && self.muted_term.load(SeqCst) == term
    }

    /// Returns the node to which the leader of this term has handed over, if it has.
    pub(crate) fn successor_in(&self, term: impl FnOnce() -> Option<u64>) -> Option<u64> {
        let resigned = self.resigned_term.load(SeqCst);
        (resigned != 0 && term() == Some(resigned)).then(|| self.successor.load(SeqCst))
    }
}

/// Returns whether a node can take over. A transfer cannot be cancelled, so a leader that is about
/// to be the only voter would leave its group without one until the transfer times out.
pub(crate) fn can_take_over(replica: &Replica, node: NodeId) -> bool {
    replica.with_metrics(|metrics| {
        let configs = metrics.membership_config.membership().get_joint_config();
        let others_stay =
            configs.last().is_some_and(|next| next.iter().any(|id| *id != metrics.id));
        others_stay && configs.iter().any(|voters| voters.contains(&node.get()))
    })
}

/// Hands the leadership over. If the successor fails to take it, the followers hold an election.
pub(crate) fn resign(replica: &Arc<Replica>, term: u64, successor: NodeId) {
    replica.standing.successor.store(successor.get(), SeqCst);
    replica.standing.resigned_term.store(term, SeqCst);
    replica.counters.count_handover();
    let raft = replica.raft.clone();
    runtime::spawn(async move { raft.trigger().transfer_leader(successor.get()).await });
    runtime::spawn(force_transfer(Arc::downgrade(replica), term, successor));
}

/// openraft may be waiting for the disk, or for the successor to get entries that are stuck there.
/// This lets the successor campaign with the log that it has.
async fn force_transfer(replica: Weak<Replica>, term: u64, successor: NodeId) -> Option<()> {
    runtime::sleep(TRANSFER_WAIT).await;
    let replica = replica.upgrade()?;
    let (vote, group) = (replica.known_commit().vote, replica.group);
    if vote.leader_id.term != term || vote.leader_id.node_id != replica.node.get() {
        return None;
    }
    let transfer = TransferMessage { from: vote.into(), to: successor.get(), last_log: None };
    let (kind, payload) = (MessageKind::TransferLeader as u8, message::encode(&transfer).ok()?);
    let (request, timeout) = (PeerRequest { group, kind, payload }, replica.options.vote_timeout());
    let voters = replica.metrics().voters.into_iter().filter(|voter| *voter != replica.node);
    let send = |voter| replica.transport.call(voter, Lane::Consensus, request.clone(), timeout);
    let calls: Vec<_> = voters.map(send).collect();
    join_all(calls).await;
    Some(())
}

/// Returns the other members that have left a heartbeat of this leader unanswered.
pub(crate) fn silent_members(replica: &Replica) -> BTreeSet<NodeId> {
    // One heartbeat may be skipped after an entry. Waiting for a long lease would delay a failover.
    let within = replica.options.lease().min(replica.options.heartbeat() * 9 / 4);
    replica.with_metrics(|metrics| {
        let heard = heard(metrics, within);
        let members = metrics.membership_config.nodes().map(|(id, _)| NodeId::new(*id));
        members.filter(|member| *member != replica.node && !heard.contains(member)).collect()
    })
}

/// Returns whether this leader may be about to hand over, because a member cannot reach it.
pub(crate) fn doubts_links(replica: &Replica) -> bool {
    !silent_members(replica).is_subset(&replica.standing.excused.lock())
}
