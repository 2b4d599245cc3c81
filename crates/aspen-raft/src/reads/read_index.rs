//! Finding the read index: on the leader, or by asking it.

use std::pin::pin;
use std::time::Duration;

use aspen_core::{Lane, NodeId, PeerRequest, ReadError, TransportError, runtime};
use openraft::errors::{LinearizableReadError, QuorumNotEnough, RaftError};
use openraft::{LinearizerOption, ReadPolicy};

use crate::adapter::types::TypeConfig;
use crate::leases::clock::LeaseKeeper;
use crate::leases::overdue;
use crate::peers::message::{
    self, AppendMessage, FollowerState, MessageKind, ReadIndexMessage, ReadIndexReply,
};
use crate::peers::requests::{self, check_history};
use crate::reads::leadership::{Asker, confirmed_read_index};
use crate::replica::Replica;

/// How long a follower waits for its leader's read index before it looks for the present leader.
const READ_INDEX_RETRY: Duration = Duration::from_secs(1);

pub(super) async fn read_index(replica: &Replica, lease: bool) -> Result<u64, ReadError> {
    match replica.is_leader() {
        true => local_index(replica, lease, None).await.map_err(|error| read_error(replica, error)),
        false => remote_index(replica, lease).await,
    }
}

/// The read index of a leader.
pub(crate) async fn local_index(
    replica: &Replica,
    lease: bool,
    asker: Option<Asker>,
) -> Result<u64, RaftError<TypeConfig, LinearizableReadError<TypeConfig>>> {
    // A leader that has resigned has released its followers, perhaps before openraft knows.
    if lease && replica.is_leader() {
        // A lease that lapsed, or that a fresh leader does not have yet, costs a round after all.
        let trusted = LinearizerOption::new(Some(replica.options.trusted_lease()), false);
        let trusted = trusted.with_wait_timeout(Duration::ZERO);
        // openraft's clock stops during a suspend, in which another leader may have been elected.
        if let Ok(linearizer) = replica.raft.get_read_linearizer(trusted).await
            && !runtime::was_suspended_within(replica.options.trusted_lease())
        {
            return Ok(linearizer.read_log_id().index());
        }
    }
    if let Some(index) = confirmed_read_index(replica, asker).await {
        return Ok(index);
    }
    index_from_heartbeats(replica).await
}

/// Waits for openraft's heartbeats, for one lease or, while a quorum answers earlier ones, for two.
/// They are sent one at a time, so this can take two round trips. Answers also wait for the
/// followers' syncs, so a slow node waits longer.
async fn index_from_heartbeats(
    replica: &Replica,
) -> Result<u64, RaftError<TypeConfig, LinearizableReadError<TypeConfig>>> {
    let last_acked = || replica.with_metrics(|metrics| metrics.last_quorum_acked.map(|at| *at));
    let (acked_before, delay) = (last_acked(), replica.vitals.answer_delay());
    // An age of zero selects ReadIndex. The second request sends the heartbeat for both.
    let patient = LinearizerOption::new(Some(Duration::ZERO), false);
    let patient = patient.with_wait_timeout(2 * replica.options.lease() + delay);
    let mut patient = pin!(replica.raft.get_read_linearizer(patient));
    let linearizer = tokio::select! {
        biased;
        result = &mut patient => result,
        result = replica.raft.get_read_linearizer(ReadPolicy::ReadIndex) => {
            let has_hope = last_acked() > acked_before || !delay.is_zero();
            if result.is_err() && has_hope { patient.await } else { result }
        }
    };
    Ok(linearizer?.read_log_id().index())
}

fn read_error(
    replica: &Replica,
    error: RaftError<TypeConfig, LinearizableReadError<TypeConfig>>,
) -> ReadError {
    match error {
        RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)) => {
            replica.redirect(forward.leader_id, forward.leader_node.as_ref()).into()
        }
        RaftError::APIError(LinearizableReadError::QuorumNotEnough(error)) => {
            ReadError::Unavailable(no_majority(replica, &error))
        }
        RaftError::Fatal(fatal) => ReadError::Unavailable(fatal.to_string()),
    }
}

/// The error text that names the voters which answer this leader.
fn no_majority(replica: &Replica, error: &QuorumNotEnough<TypeConfig>) -> String {
    let list = |nodes: &mut dyn Iterator<Item = u64>| {
        let nodes: Vec<String> = nodes.map(|node| node.to_string()).collect();
        nodes.join(", ")
    };
    let voters = replica.with_metrics(|metrics| list(&mut metrics.membership_config.voter_ids()));
    let got = list(&mut error.got.iter().copied());
    format!("{} has no majority: of voters {voters}, only {got} responded", replica.group)
}

/// The leader's read index, requested over the network. Without an answer the leader may have died
/// and another been elected meanwhile: the request is repeated until the round's time is over.
async fn remote_index(replica: &Replica, lease: bool) -> Result<u64, ReadError> {
    loop {
        let this = replica.node;
        let leader = replica.leader().filter(|leader| *leader != this);
        let Some(leader) = leader else { return Err(replica.not_leader().into()) };
        match ask_leader(replica, leader, lease).await {
            Err(ReadError::Timeout(_)) => {}
            answer => return answer,
        }
    }
}

async fn question(replica: &Replica, lease: bool) -> Result<PeerRequest, ReadError> {
    let (kind, payload) = if lease {
        (MessageKind::ReadIndex, message::encode(&ReadIndexMessage { lease }))
    } else {
        // The metrics could lack a vote that has already been granted.
        let state = replica.raft.with_raft_state(|state| FollowerState {
            vote: (*state.vote_ref()).into(),
            last_log: state.log_ids.last().copied().map(Into::into),
        });
        let state = state.await.map_err(|fatal| ReadError::Unavailable(fatal.to_string()))?;
        (MessageKind::ReadIndexWithVote, message::encode(&state))
    };
    let payload = payload.map_err(|error| ReadError::Bug(error.to_string()))?;
    Ok(PeerRequest { group: replica.group, kind: kind as u8, payload })
}

async fn ask_leader(replica: &Replica, leader: NodeId, lease: bool) -> Result<u64, ReadError> {
    let patience = READ_INDEX_RETRY + replica.vitals.answer_delay();
    let timeout = replica.options.read_timeout().min(patience);
    let request = question(replica, lease).await?;
    let answer = replica.transport.call(leader, Lane::Consensus, request, timeout).await;
    let answer = answer.map_err(|error| unreachable_leader(leader, &error))?;
    match message::decode(&answer).map_err(|error| ReadError::Bug(error.to_string()))? {
        ReadIndexReply::Index(index, notice) => {
            // The index is valid only if the leader's log agrees with what is committed here.
            if let Err(problem) = check_history(replica, leader, &notice.header()) {
                return Err(ReadError::Unavailable(format!("leader {leader}: {problem}")));
            }
            if !replica.applied.has(index) {
                // If it fails, the next entry or heartbeat tells of the commit.
                let _ = requests::append(replica, leader, notice).await;
            }
            Ok(index)
        }
        ReadIndexReply::NotLeader(known) => Err(replica.redirect(known, None).into()),
        ReadIndexReply::NoQuorum(detail) => Err(ReadError::Unavailable(detail)),
    }
}

fn unreachable_leader(leader: NodeId, error: &TransportError) -> ReadError {
    match error {
        TransportError::Timeout { .. } => ReadError::Timeout(error.to_string()),
        _ => {
            ReadError::Unavailable(format!("cannot get a read index from leader {leader}: {error}"))
        }
    }
}

/// Answers a follower that asks for the read index.
pub(crate) async fn answer_read_index(
    leases: &LeaseKeeper,
    from: NodeId,
    lease: bool,
    state: Option<FollowerState>,
) -> ReadIndexReply {
    let replica = &*leases.replica;
    // The follower checks for locks in its own state, and does not report which it meets.
    if replica.state.locks().prepared_transactions() > 0 {
        replica.lock_contended.notify_one();
    }
    if let Some(problem) = replica.log_conflicts.with(from) {
        return ReadIndexReply::NoQuorum(format!(
            "{from} is not allowed to serve reads: {problem}"
        ));
    }
    // Only the leader knows which keys have expired.
    let deleted = overdue::catch_up(leases, Duration::ZERO)
        .await
        .and_then(|()| overdue::require_none_stuck(leases));
    if let Err(ReadError::Unavailable(detail)) = deleted {
        return ReadIndexReply::NoQuorum(detail);
    }
    match local_index(replica, lease, state.map(|state| (from, state))).await {
        Ok(index) => {
            replica.shared_index.raise(index);
            ReadIndexReply::Index(index, AppendMessage::without_entries(replica.known_commit()))
        }
        Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
            ReadIndexReply::NotLeader(forward.leader_id)
        }
        Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(error))) => {
            ReadIndexReply::NoQuorum(no_majority(replica, &error))
        }
        Err(RaftError::Fatal(fatal)) => ReadIndexReply::NoQuorum(fatal.to_string()),
    }
}
