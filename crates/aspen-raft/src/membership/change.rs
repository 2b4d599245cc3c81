//! One change of a group's membership, with retries.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::{ControlError, runtime};
use openraft::errors::{ChangeMembershipError, ClientWriteError, ForwardReason, RaftError};
use openraft::membership::{RaftMembership, RaftMembershipEdit};
use openraft::raft::{ClientWriteResponse, Precondition};
use openraft::{ChangeMembers, RaftMetrics};

use crate::adapter::log_end::end_of;
use crate::adapter::types::{LogId, Member, Payload, TypeConfig};
use crate::membership::unfinished_change::joint_membership;
use crate::options::LEARNER_LAG_ENTRIES_MAX;
use crate::replica::Replica;

type ChangeResult =
    Result<ClientWriteResponse<TypeConfig>, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>;

/// How often a change is tried again while the one before it is not finished.
const TRY_AGAIN: Duration = Duration::from_millis(50);

/// Whether a leader can start a change of its group's members.
enum Readiness {
    /// It can: no change is under way since the membership entry with this id.
    ReadyAt(Option<LogId>),
    /// A change of voters is half-way. openraft would continue from its new voters, and a leader
    /// that is none of them would lead a group that it is not a member of.
    Wait,
    /// This node has left the group, and leads only until another does.
    Left,
}

impl Readiness {
    fn of(replica: &Replica) -> Self {
        // A replica that does not lead gets the error for that when it tries.
        let leads = replica.is_leader();
        replica.with_metrics(|metrics| {
            if leads && joint_membership(metrics).is_some() {
                return Self::Wait;
            }
            let members = metrics.membership_config.membership();
            if leads && members.get_node(&metrics.id).is_none() {
                return Self::Left;
            }
            Self::ReadyAt(*metrics.membership_config.log_id())
        })
    }
}

/// Changes the members. A voter that is replaced leaves the group; it does not stay as a learner.
pub(crate) async fn change(
    replica: &Arc<Replica>,
    members: ChangeMembers<u64, Member>,
) -> Result<(), ControlError> {
    change_in_time(replica, |at| change_from(replica.clone(), members.clone(), at)).await
}

/// Changes the members unless they have changed since the membership entry `at`.
pub(crate) async fn change_from(
    replica: Arc<Replica>,
    members: ChangeMembers<u64, Member>,
    mut at: Option<LogId>,
) -> ChangeResult {
    let unchanged = |at| [Precondition::LastMembershipLogId { last_membership_log_id: at }];
    let current = replica.with_metrics(|metrics| metrics.membership_config.membership().clone());
    // openraft would skip the joint membership where the majorities overlap. Aspen always takes
    // that step, so that the old voters commit every change, in all releases alike.
    if let Ok(goal) = members.clone().apply(&current, false)
        && goal.get_joint_config().last() != current.get_joint_config().last()
    {
        let joint = current.joint_with(&goal);
        let first_step = replica.raft.append_membership(joint, Payload::Blank, unchanged(at));
        at = Some(first_step.await?.log_id);
    }
    replica.raft.change_membership_if(members, false, unchanged(at)).await
}

/// Adds a learner, and waits while it lags far behind this leader. openraft's own wait needs an
/// answer from the learner, which may open its replica only afterwards.
pub(crate) async fn add_learner(replica: Arc<Replica>, member: Member) -> ChangeResult {
    let id = member.0.id.get();
    let added = replica.raft.add_learner(id, member, false).await?;
    let is_done = |metrics: &RaftMetrics<TypeConfig>| {
        let end = metrics.last_log_index.map_or(0, |last| last + 1);
        let matched = metrics.replication.as_ref().and_then(|all| all.get(&id));
        *metrics.membership_config.log_id() >= Some(added.log_id)
            && matched.is_none_or(|matched| end <= end_of(*matched) + LEARNER_LAG_ENTRIES_MAX)
    };
    // The learner has been added, even if this replica stops meanwhile.
    let _ = replica.raft.wait(None).metrics(is_done, "a learner catches up").await;
    Ok(added)
}

/// Tries until a change is made, refused, or out of time. It waits for an earlier change that is
/// not finished. Each try is a task of its own, so that a caller who gives up does not leave a
/// joint membership behind.
pub(crate) async fn change_in_time<F>(
    replica: &Replica,
    attempt: impl Fn(Option<LogId>) -> F,
) -> Result<(), ControlError>
where
    F: Future<Output = ChangeResult> + Send + 'static,
{
    let changed = runtime::timeout(replica.options.membership_timeout(), async {
        loop {
            match Readiness::of(replica) {
                Readiness::Left => return Err(replica.redirect(None, None).into()),
                Readiness::Wait => {}
                Readiness::ReadyAt(at) => match runtime::spawn(attempt(at)).await {
                    Ok(Ok(_)) => return Ok(()),
                    Ok(Err(error)) if has_to_wait(&error) => {}
                    Ok(Err(error)) => return Err(control_error(replica, error)),
                    Err(error) => return Err(ControlError::Bug(error.to_string())),
                },
            }
            runtime::sleep(TRY_AGAIN).await;
        }
    });
    changed.await.unwrap_or_else(|_| Err(out_of_time(replica)))
}

fn out_of_time(replica: &Replica) -> ControlError {
    let limit = replica.options.membership_timeout_ms;
    ControlError::Timeout(format!("not finished within {limit} ms (membership_timeout_ms)"))
}

/// Whether another change came first.
fn has_to_wait(error: &RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> bool {
    let RaftError::APIError(error) = error else { return false };
    matches!(
        error,
        ClientWriteError::PreconditionFailed(_)
            | ClientWriteError::ChangeMembershipError(
                ChangeMembershipError::InProgress(_)
                    | ChangeMembershipError::UncommittedLeaderLog(_)
            )
    )
}

fn control_error(
    replica: &Replica,
    error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>,
) -> ControlError {
    let error = match error {
        RaftError::APIError(error) => error,
        RaftError::Fatal(fatal) => return ControlError::Unavailable(fatal.to_string()),
    };
    match error {
        ClientWriteError::ForwardToLeader(forward)
            if forward.reason == ForwardReason::LeaseExpired =>
        {
            ControlError::Unavailable("no quorum has confirmed this leader".into())
        }
        ClientWriteError::ForwardToLeader(forward)
        | ClientWriteError::LogEntryDiscarded(forward) => {
            replica.redirect(forward.leader_id, forward.leader_node.as_ref()).into()
        }
        ClientWriteError::ChangeMembershipError(error) => match error {
            ChangeMembershipError::InProgress(_)
            | ChangeMembershipError::UncommittedLeaderLog(_) => {
                ControlError::Unavailable(error.to_string())
            }
            other => ControlError::Invalid(other.to_string()),
        },
        ClientWriteError::PreconditionFailed(error) => ControlError::Unavailable(error.to_string()),
    }
}
