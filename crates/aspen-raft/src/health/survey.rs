//! The message by which a node asks another how it is, and whom it can reach.
//!
//! It bypasses consensus, so a node answers it even while its disk hangs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use aspen_core::{Lane, NodeId, PeerRequest, TransportError, runtime};
use futures_util::future::{join, join_all};
use serde::{Deserialize, Serialize};

use super::vitals::SLOW;
use crate::peers::message::{self, MessageKind};
use crate::replica::Replica;

/// How many nodes one survey can ask about.
const SURVEYED_NODES_MAX: usize = 1_024;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Survey {
    /// The nodes that the receiver is to ping.
    pub(crate) nodes: BTreeSet<NodeId>,
    /// Whether it is to time a sync first.
    pub(crate) syncs: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Condition {
    /// The surveyed nodes that answered it.
    pub(crate) reached: BTreeSet<NodeId>,
    /// See [`super::vitals::Vitals::delay`].
    pub(crate) delay_ms: u64,
    pub(crate) is_ailing: bool,
    pub(crate) is_disk_full: bool,
    /// The index after the last change that its replica of the group has accepted.
    pub(crate) changes_end: u64,
    /// Those of the reached nodes that are ailing.
    pub(crate) ailing_peers: BTreeSet<NodeId>,
}

/// The nodes that answered. `None` stands for one that rejected the survey.
pub(crate) type Conditions = BTreeMap<NodeId, Option<Condition>>;

impl Survey {
    pub(crate) fn timeout(&self, replica: &Replica) -> Duration {
        let (is_ping, timeout) =
            (self.nodes.is_empty() && !self.syncs, replica.options.vote_timeout());
        if is_ping { timeout } else { 2 * timeout + SLOW }
    }
}

impl Condition {
    pub(crate) fn of(replica: &Replica, reached: BTreeSet<NodeId>) -> Self {
        let vitals = &replica.vitals;
        Self {
            reached,
            delay_ms: u64::try_from(vitals.delay().as_millis()).unwrap_or(u64::MAX),
            is_ailing: vitals.is_ailing() || replica.is_far_behind(),
            is_disk_full: vitals.is_disk_full.load(Relaxed) || replica.durability.is_stalled(),
            changes_end: replica.log_end.of_changes(replica.applied.end()),
            ailing_peers: BTreeSet::new(),
        }
    }

    pub(crate) fn delay(&self) -> Duration {
        Duration::from_millis(self.delay_ms)
    }
}

/// Sends a survey to several nodes, in the name of a replica's group.
pub(crate) async fn ask(
    replica: &Replica,
    nodes: &BTreeSet<NodeId>,
    survey: &Survey,
) -> Conditions {
    ask_within(replica, nodes, survey, survey.timeout(replica)).await
}

pub(crate) async fn ask_within(
    replica: &Replica,
    nodes: &BTreeSet<NodeId>,
    survey: &Survey,
    timeout: Duration,
) -> Conditions {
    let Ok(payload) = message::encode(survey) else { return Conditions::new() };
    let request = PeerRequest { group: replica.group, kind: MessageKind::Survey as u8, payload };
    // A starved node may be paused before it sends this, and again before it reads the answer.
    let pauses = 3 * replica.vitals.lateness();
    let ask_one = |node: NodeId| {
        let call = replica.transport.call(node, Lane::Consensus, request.clone(), timeout + pauses);
        async move {
            let answer = tokio::select! {
                biased;
                answer = call => answer,
                () = recovered(replica, timeout), if !pauses.is_zero() => return None,
            };
            match answer {
                Ok(answer) => {
                    let condition: Option<Condition> = message::decode(&answer).ok();
                    let is_full = condition.as_ref().is_some_and(|it| it.is_disk_full);
                    replica.vitals.space.note_peer(node, is_full);
                    Some((node, condition))
                }
                Err(TransportError::Rejected { .. }) => Some((node, None)),
                Err(_) => None,
            }
        }
    };
    let calls: Vec<_> = nodes.iter().copied().map(ask_one).collect();
    join_all(calls).await.into_iter().flatten().collect()
}

/// Returns after a multiple of `timeout`, once timers are on time again. Waiting for pauses that do
/// not come would keep the watchdog from its next round.
async fn recovered(replica: &Replica, timeout: Duration) {
    runtime::sleep(timeout).await;
    while !replica.vitals.lateness().is_zero() {
        runtime::sleep(timeout).await;
    }
}

pub(crate) async fn answer(replica: &Replica, survey: Survey) -> Condition {
    let synced = async {
        let is_wanted = survey.syncs && !replica.vitals.is_writing_for(SLOW);
        !is_wanted || replica.log.sync().await.is_ok()
    };
    let mut nodes: BTreeSet<_> = survey.nodes.iter().copied().take(SURVEYED_NODES_MAX).collect();
    let own = nodes.take(&replica.node);
    let (is_synced, pinged) = join(synced, ask(replica, &nodes, &Survey::default())).await;
    let mut condition = Condition::of(replica, pinged.keys().copied().chain(own).collect());
    let ailing = pinged.into_iter().filter_map(|(node, other)| other?.is_ailing.then_some(node));
    condition.ailing_peers = ailing.collect();
    condition.is_ailing |= !is_synced;
    condition
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_survey_and_its_answer_keep_their_bytes() {
        let nodes = BTreeSet::from([2, 3].map(NodeId::new));
        let survey = Survey { nodes: nodes.clone(), syncs: true };
        assert_eq!(message::encode(&survey).unwrap().as_ref(), [2, 2, 3, 1]);
        let (is_ailing, is_disk_full) = (true, false);
        let answer = Condition {
            reached: nodes,
            delay_ms: 4,
            is_ailing,
            is_disk_full,
            changes_end: 5,
            ailing_peers: [NodeId::new(3)].into(),
        };
        assert_eq!(message::encode(&answer).unwrap().as_ref(), [2, 2, 3, 4, 1, 0, 5, 1, 3]);
    }
}
