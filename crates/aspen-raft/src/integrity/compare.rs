//! The leader's part in a comparison: it collects the replicas' digests and judges them.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_core::request::integrity::{Pace, ReplicaCheck, Verdict, Verification};
use aspen_core::{InternalCommand, NodeId, WriteError, WriteFailure, runtime};
use aspen_storage::state::StateDigest;
use futures_util::future::join_all;

use super::digest_round::{DigestMessage, DigestProgress};
use super::{POLL_INTERVAL, call};
use crate::group::Group;
use crate::peers::message::MessageKind;
use crate::replica::Replica;

/// How long a replica may take to reach the round's entry, or stay silent during its scan.
const REPLICA_PATIENCE: Duration = Duration::from_secs(20);

const FLUSH_PATIENCE: Duration = Duration::from_secs(120);

pub(crate) async fn compare(group: &Group, pace: Pace) -> Result<Verification, WriteError> {
    let replica = &*group.replica;
    if !replica.is_leader() {
        return Err(WriteError::not_applied(WriteFailure::NotLeader(replica.not_leader())));
    }
    // The round's entry holds up writes until a running flush has ended, which takes long after a
    // large delete. If this fails, the digest reports why.
    let _ = runtime::timeout(FLUSH_PATIENCE, replica.state.flush()).await;
    let (metrics, round) = (replica.metrics(), runtime::random_u64());
    let members = || metrics.voters.iter().chain(&metrics.learners).copied();
    let expect = DigestMessage::Expect { round, pace, version: StateDigest::VERSION };
    let expecting = join_all(members().map(|node| ask(replica, node, &expect))).await;
    if members().count() == 1 {
        replica.digests.note_alone(round);
    }
    let command = InternalCommand::Digest { round };
    group.propose_one(command.into()).await?;
    let waiting = members().zip(expecting).map(|(node, first)| async move {
        let first = first.unwrap_or_else(DigestProgress::Failed);
        (node, wait(replica, node, round, first).await)
    });
    let results: BTreeMap<_, _> = join_all(waiting).await.into_iter().collect();
    let mut verification = judge(&results, &metrics.voters);
    let verdict = verification.verdict();
    if matches!(verdict, Verdict::Agrees | Verdict::Differs | Verdict::Disputed) {
        // The log reaches replicas that are down now. If this fails, a marked replica soon asks for
        // another comparison.
        let command = InternalCommand::Dispute { is_open: verdict == Verdict::Disputed };
        let _ = group.propose_one(command.into()).await;
    }
    let telling = verification.replicas.iter().map(async |check| {
        if let Some(message) = verdict_message(check.verdict, verdict, round) {
            // If this is lost, the next comparison repeats it.
            let _ = ask(replica, check.node, &message).await;
        }
    });
    join_all(telling).await;
    if matches!(verdict, Verdict::NotCompared | Verdict::Damaged)
        && replica.state.integrity().is_disputed()
    {
        // The replicas that agree may all be on the wrong side.
        let agreeing = verification.replicas.iter_mut().filter(|it| it.verdict == Verdict::Agrees);
        agreeing.for_each(|check| check.verdict = Verdict::Disputed);
    }
    Ok(verification)
}

/// Returns what to tell a replica. Agreement without all replicas settles nothing, because the
/// missing one may be the other side of a dispute.
fn verdict_message(own: Verdict, of_group: Verdict, round: u64) -> Option<DigestMessage> {
    match (own, of_group) {
        (Verdict::Differs, _) => Some(DigestMessage::Differs { round }),
        (Verdict::Disputed, _) => Some(DigestMessage::Disputed { round }),
        (Verdict::Agrees, Verdict::Agrees) => Some(DigestMessage::Confirmed { round }),
        (Verdict::Agrees, Verdict::Differs) => Some(DigestMessage::Upheld { round }),
        _ => None,
    }
}

async fn ask(
    replica: &Replica,
    node: NodeId,
    message: &DigestMessage,
) -> Result<DigestProgress, String> {
    match node == replica.node {
        true => Ok(replica.digests.handle(&replica.state, message)),
        false => {
            call(&*replica.transport, (node, replica.group), MessageKind::Digest, message).await
        }
    }
}

/// Polls a replica until it has a digest or a reason for having none.
async fn wait(
    replica: &Replica,
    node: NodeId,
    round: u64,
    mut progress: DigestProgress,
) -> DigestProgress {
    let mut deadline = runtime::now() + REPLICA_PATIENCE;
    let mut obstacle = String::new();
    while matches!(progress, DigestProgress::Expected | DigestProgress::Running) {
        if replica.is_stopping() && replica.state.integrity().damage().is_none() {
            return DigestProgress::Failed("the leader has stopped".to_owned());
        }
        if runtime::now() >= deadline {
            return DigestProgress::Failed(obstacle);
        }
        runtime::sleep(POLL_INTERVAL).await;
        match ask(replica, node, &DigestMessage::Poll { round }).await {
            Ok(DigestProgress::Expected) => obstacle = "it lags behind the leader".to_owned(),
            Ok(later) => (progress, deadline) = (later, runtime::now() + REPLICA_PATIENCE),
            Err(error) => obstacle = error,
        }
    }
    progress
}

fn is_copy(progress: &DigestProgress) -> bool {
    matches!(progress, DigestProgress::Done { is_copy: true, .. })
}

fn judge(results: &BTreeMap<NodeId, DigestProgress>, voters: &[NodeId]) -> Verification {
    let done = |progress: &DigestProgress| match progress {
        DigestProgress::Done { index, digest, .. } => Some((*index, *digest)),
        _ => None,
    };
    let digests = || results.values().filter_map(done);
    let of_voters = || voters.iter().filter_map(|node| results.get(node));
    let votes = |it| of_voters().filter(|voter| done(voter) == Some(it)).count();
    // A copy repeats the faults of its source, so it must not help to overrule another voter.
    let overrules = |it| {
        let originals = of_voters().filter(|voter| done(voter) == Some(it) && !is_copy(voter));
        let dissenters = of_voters().filter_map(done).filter(|other| *other != it);
        2 * votes(it) > voters.len() && originals.count().max(1) > dissenters.count()
    };
    let is_unanimous = digests().min() == digests().max();
    let right = match runtime::planted("repair-from-minority") {
        true => digests().min_by_key(|digest| votes(*digest)),
        false => digests().find(|digest| is_unanimous || overrules(*digest)),
    };
    let check = |(node, progress): (&NodeId, &DigestProgress)| {
        let (verdict, detail) = match progress {
            DigestProgress::Done { digest, .. } => match right {
                None => (Verdict::Disputed, digest.to_string()),
                Some(_) if right == done(progress) => (Verdict::Agrees, digest.to_string()),
                Some(_) => (Verdict::Differs, digest.to_string()),
            },
            DigestProgress::Damaged(reason) => (Verdict::Damaged, reason.clone()),
            DigestProgress::Failed(reason) => (Verdict::NotCompared, reason.clone()),
            DigestProgress::Expected | DigestProgress::Running => {
                (Verdict::NotCompared, String::new())
            }
        };
        ReplicaCheck { node: *node, verdict, detail }
    };
    let index = digests().next().map(|(index, _)| index);
    Verification { index, replicas: results.iter().map(check).collect() }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use aspen_core::request::integrity::Verdict::{Agrees, Differs, Disputed, NotCompared};
    use aspen_core::{LogIndex, codec};

    use super::*;

    /// Judges nodes with these digests, of which the first are voters. 0 stands for no digest,
    /// and 10 more for a copy.
    fn verdicts(digests: &[u8], voters: usize) -> Vec<Verdict> {
        let progress = |byte: &u8| match byte {
            0 => DigestProgress::Failed("silent".to_owned()),
            _ => DigestProgress::Done {
                index: LogIndex::new(7),
                digest: codec::decode(&[*byte % 10; 16]).unwrap(),
                is_copy: *byte > 10,
            },
        };
        let nodes = || (1..).map(NodeId::new);
        let results = nodes().zip(digests.iter().map(progress)).collect();
        let verification = judge(&results, &nodes().take(voters).collect::<Vec<_>>());
        verification.replicas.iter().map(|check| check.verdict).collect()
    }

    #[test]
    fn only_a_majority_of_voters_overrules_a_replica() {
        assert_eq!(verdicts(&[1, 1, 1], 3), [Agrees; 3]);
        assert_eq!(verdicts(&[2, 1, 1], 3), [Differs, Agrees, Agrees]);
        assert_eq!(verdicts(&[1, 0, 0], 3), [Agrees, NotCompared, NotCompared]);
        assert_eq!(verdicts(&[1, 2, 0], 3), [Disputed, Disputed, NotCompared]);
        assert_eq!(verdicts(&[1, 2], 2), [Disputed; 2]);
        assert_eq!(verdicts(&[1, 2, 2], 1), [Agrees, Differs, Differs], "learners have no vote");
    }

    #[test]
    fn a_copy_does_not_help_to_overrule_a_voter() {
        assert_eq!(verdicts(&[1, 2, 11], 3), [Disputed; 3]);
        assert_eq!(verdicts(&[1, 12, 11], 3), [Disputed; 3]);
        assert_eq!(verdicts(&[1, 12, 1], 3), [Agrees, Differs, Agrees]);
        assert_eq!(verdicts(&[11, 11, 11], 3), [Agrees; 3]);
        assert_eq!(verdicts(&[11, 2], 1), [Agrees, Differs]);
    }
}
