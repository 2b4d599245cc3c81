//! Writes among claims: those that would invalidate protected reads wait, and commits end turns.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use aspen_core::request::RequestError;
use aspen_core::request::contention::TakeTurn;
use aspen_core::turn::Grant;
use aspen_core::{
    Caller, ClientResponse, Command, CommitStep, GroupId, LOCK_MS_MAX, LockHeld, Proposal,
    Rejection, Reply, TransactionId, WriteError, WriteFailure, runtime,
};
use futures_util::future::join;

use super::{Answers, WritePath, propose};
use crate::base::core::Core;
use crate::base::held_back::held_back;
use crate::base::locate::led_shard;
use crate::replicas::contention::{self, Contention};
use crate::service::read_now;

/// How long a write waits here before its client is told to try again. The other writes of its
/// batch are answered only after that.
const PROTECTION_PATIENCE: Duration = Duration::from_millis(10);

type Proposals = (Vec<usize>, Vec<Proposal>);

/// Proposes the writes at these positions of a batch, unless a protection keeps them out.
pub(crate) async fn propose_in_turn(
    core: &Core,
    writes: &WritePath,
    caller: Caller,
    group: GroupId,
    (positions, proposals): Proposals,
) -> Answers {
    let (contention, owner) = (&writes.contention, caller.endpoint);
    let turns = contention.turns_of(group, owner, positions.iter().copied().zip(&proposals));
    let answers = if contention.protections.is_empty() || led_shard(core, group).is_err() {
        propose(core, writes, group, positions, proposals).await
    } else {
        // Boxed, so that other writes do not pay for the size of this future.
        Box::pin(propose_around(core, writes, caller, group, (positions, proposals))).await
    };
    // Waiting for the client to end its turn would idle the keys for a round trip.
    for (position, id) in turns {
        let answer = answers.iter().find(|(answered, _)| *answered == position);
        if let Some((_, ClientResponse::Propose(Ok(Reply::Transaction(_))))) = answer {
            contention.end(group, owner, id);
        }
    }
    answers
}

async fn propose_around(
    core: &Core,
    writes: &WritePath,
    caller: Caller,
    group: GroupId,
    all: Proposals,
) -> Answers {
    let protections = &writes.contention.protections;
    let is_held = |proposal: &Proposal| {
        let write = proposal.command.transaction();
        write.is_some_and(|write| {
            protections.holds_back(group, caller.endpoint, write, runtime::now())
        })
    };
    let partition = |(positions, proposals): Proposals| {
        let mut parts: [Proposals; 2] = Default::default();
        for (position, proposal) in positions.into_iter().zip(proposals) {
            parts[usize::from(is_held(&proposal))].extend([(position, proposal)]);
        }
        parts
    };
    let [free, held] = partition(all);
    let delayed = async {
        writes.contention.counters.delayed_writes.fetch_add(held.1.len() as u64, Relaxed);
        let released = runtime::wait_until(&protections.ended, || !held.1.iter().any(is_held));
        let _ = runtime::timeout(PROTECTION_PATIENCE, released).await;
        let [free, held] = partition(held);
        let mut answers = propose(core, writes, group, free.0, free.1).await;
        let refusals = held.1.iter().map(|proposal| refusal(group, &proposal.command));
        answers.extend(held.0.into_iter().zip(refusals));
        answers
    };
    let (mut answers, delayed) = join(propose(core, writes, group, free.0, free.1), delayed).await;
    answers.extend(delayed);
    answers
}

/// Refuses a prepare that would keep a waiting read from getting a clean revision.
pub(crate) fn refuse_for_reads(
    core: &Core,
    contention: &Contention,
    group: GroupId,
    command: &Command,
) -> Option<ClientResponse> {
    let Command::Commit(CommitStep::Prepare { transaction, .. }) = command else { return None };
    core.host.group(group)?.holds_back_prepare(transaction).then(|| {
        contention.counters.delayed_writes.fetch_add(1, Relaxed);
        refusal(group, command)
    })
}

/// Refuses a write without a log entry. This is an error and not a reply, so a client that has
/// sent the write before does not conclude that it was never applied.
fn refusal(group: GroupId, command: &Command) -> ClientResponse {
    let failure = match command {
        // This makes the coordinator release its other locks, which the protected reads may be
        // waiting for. The holder does not exist, and is never worth aborting.
        Command::Commit(_) => WriteFailure::Rejected(Rejection::LockHeld(LockHeld {
            holder: TransactionId { begun_ms: runtime::unix_time_ms(), nonce: [0; 16] },
            coordinator: group.shard_id().unwrap_or_default(),
            lock_ms: LOCK_MS_MAX,
        })),
        // Clients of every release send the write again under the same stamp.
        _ => held_back(),
    };
    ClientResponse::Propose(Err(WriteError::not_applied(failure)))
}

/// Waits for a turn. The values that come with it pass the checks of any other read.
pub(crate) async fn take_turn(
    core: &Core,
    contention: &Contention,
    caller: Caller,
    request: TakeTurn,
) -> Result<Option<Grant>, RequestError> {
    contention::take_turn(core, contention, caller, request, read_now).await
}
