//! Completion of voter changes that were left half-way.
//!
//! Voters change in two steps: to a joint membership, in which the old and the new voters each need
//! a majority, and from there to the new one (Raft paper, section 6). The node that carries out the
//! change sends both steps. When it stops between them, the joint membership stays, and the group
//! still needs a majority of the old voters. So the next leader finishes the change.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime;
use openraft::{ChangeMembers, RaftMetrics};

use crate::adapter::types::{LogId, TypeConfig};
use crate::membership::change::change_from;
use crate::replica::Replica;

/// How long one attempt to finish a change is waited for.
const FINISH_PATIENCE: Duration = Duration::from_secs(1);

/// A joint membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct JointMembership {
    at: Option<LogId>,
    /// The new voters.
    voters: BTreeSet<u64>,
}

/// The joint membership that a group is in; `None` when it is in none.
pub(crate) fn joint_membership(metrics: &RaftMetrics<TypeConfig>) -> Option<JointMembership> {
    let configs = metrics.membership_config.membership().get_joint_config();
    let voters = configs.last().filter(|_| configs.len() > 1)?.clone();
    Some(JointMembership { at: *metrics.membership_config.log_id(), voters })
}

/// Finishes a change that has made no progress between two ticks.
#[derive(Default)]
pub(crate) struct ChangeFinisher {
    seen: Option<JointMembership>,
    /// How often leadership was handed over, so that each new voter is tried in turn.
    handovers: usize,
}

impl ChangeFinisher {
    /// Looks for an unfinished change. Every replica does; the leader finishes it.
    pub(crate) async fn tick(&mut self, replica: &Arc<Replica>) {
        let now = replica.with_metrics(joint_membership);
        let stays = now.clone().filter(|_| now == self.seen && replica.is_leader());
        self.seen = now;
        let Some(joint) = stays else { return };
        match joint.voters.contains(&replica.node.get()) {
            true => finish(replica, joint).await,
            false => self.hand_over(replica, &joint.voters).await,
        }
    }

    /// A leader that is not one of the new voters cannot finish the change: one of them takes over.
    async fn hand_over(&mut self, replica: &Replica, voters: &BTreeSet<u64>) {
        let turn = self.handovers % voters.len().max(1);
        self.handovers += 1;
        let Some(to) = voters.iter().nth(turn) else { return };
        tracing::info!(group = %replica.group, to, "handing over a membership change");
        if let Err(error) = replica.raft.trigger().transfer_leader(*to).await {
            tracing::warn!(group = %replica.group, %error, "failed to transfer leadership");
        }
    }
}

async fn finish(replica: &Arc<Replica>, JointMembership { at, voters }: JointMembership) {
    tracing::info!(group = %replica.group, ?voters, "resuming a membership change");
    let second_step = change_from(replica.clone(), ChangeMembers::ReplaceAllVoters(voters), at);
    let finishing = runtime::timeout(FINISH_PATIENCE, runtime::spawn(second_step));
    if let Ok(Ok(Err(error))) = finishing.await {
        tracing::warn!(group = %replica.group, %error, "failed to finish a membership change");
    }
}
