//! The TTL clock: the replicated total of the time that a group's leaders have served.
//!
//! A leader writes checkpoints while any key has a TTL. Each holds the clock and the deadlines of
//! the keys that are new since the last one. The next leader applies all of them before it lets the
//! clock continue, so no time is counted twice, and no wall clock is involved.

use std::sync::Weak;
use std::time::Duration;

use aspen_core::capability::Capability;
use aspen_core::{Proposal, ReadError, WriteError, WriteFailure, runtime};
use aspen_storage::state::apply::{ExtendedCommand, ExtendedProposal};

use super::clock::{LeaseKeeper, leading};
use super::expiry::write_in_term;
use crate::adapter::types::LeaderId;
use crate::metrics::is_sole_voter;
use crate::writes::proposer::{Proposer, WriteResults};

/// The served time that a crash or a leader change can lose. Each checkpoint is a log entry.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(2);

/// A term's first checkpoint is early, so that TTLs also run down in a crash loop.
const FIRST_CHECKPOINT_AFTER: Duration = Duration::from_millis(500);

/// How long a shutdown waits for the last checkpoint.
const LAST_CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(2);

/// The maximum number of deadlines in one log entry.
const CHECKPOINT_DEADLINES_MAX: usize = 2_000;

const OVERDUE_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Writes checkpoints until it is dropped.
pub(super) async fn keep(keeper: &LeaseKeeper, leader: LeaderId) {
    runtime::sleep(FIRST_CHECKPOINT_AFTER).await;
    loop {
        if let Err(error) = checkpoint(keeper, leader).await {
            tracing::debug!(group = %keeper.replica.group, %error, "no TTL checkpoint");
        }
        runtime::sleep(CHECKPOINT_INTERVAL).await;
    }
}

/// Writes the last checkpoint of a replica that shuts down, if it leads.
pub(crate) async fn save(keeper: &LeaseKeeper) {
    if let Some(leader) = leading(&keeper.replica) {
        // After a failure, keys only live longer.
        let _ = runtime::timeout(LAST_CHECKPOINT_TIMEOUT, checkpoint(keeper, leader)).await;
    }
}

/// Records the clock and all new deadlines, if the group needs that and the cluster allows it.
pub(super) async fn checkpoint(keeper: &LeaseKeeper, leader: LeaderId) -> Result<(), ReadError> {
    let homes = keeper.replica.lease_homes.get().and_then(Weak::upgrade);
    let has_moved = homes.is_some_and(|homes| homes.has_moved(keeper.replica.group));
    if has_moved || !is_enabled(keeper) || runtime::planted("ttls-restart") {
        return Ok(());
    }
    let _in_order = keeper.checkpointing.lock().await;
    loop {
        keeper.update().await?;
        keeper.check_term(leader)?;
        if keeper.with_deadlines(|deadlines| deadlines.needs_checkpoints()) == Some(false) {
            return Ok(());
        }
        // The time can go back, so it must be read after that of every deadline.
        let next = keeper.with_deadlines(|deadlines| {
            deadlines.checkpoint(keeper.now(), CHECKPOINT_DEADLINES_MAX)
        });
        let paused = || ReadError::Unavailable("the TTL clock is paused".to_owned());
        let (clock_ms, deadlines) = next.flatten().ok_or_else(paused)?;
        let is_last = deadlines.len() < CHECKPOINT_DEADLINES_MAX;
        let command = ExtendedCommand::TtlCheckpoint { clock_ms, deadlines };
        let extended = vec![ExtendedProposal { session: None, command }];
        write_in_term(keeper, leader, Vec::new(), extended)
            .await
            .map_err(ReadError::Unavailable)?;
        if is_last {
            return Ok(());
        }
    }
}

pub(super) fn is_enabled(keeper: &LeaseKeeper) -> bool {
    let homes = keeper.replica.lease_homes.get().and_then(Weak::upgrade);
    is_started(keeper) || homes.is_some_and(|homes| homes.is_ttl_clock_enabled())
}

fn is_started(keeper: &LeaseKeeper) -> bool {
    keeper.with_deadlines(|deadlines| deadlines.has_ttl_clock()) == Some(true)
}

fn needs_clock(proposal: &Proposal) -> bool {
    proposal.command.tagged_ttl().is_some()
}

/// Returns whether the proposals must go through [`start_and_propose`].
pub(crate) fn is_missing(keeper: &LeaseKeeper, proposals: &[Proposal]) -> bool {
    proposals.iter().any(needs_clock) && !is_started(keeper)
}

/// Starts the clock, and then proposes. If that fails, so do the proposals that need the clock.
pub(crate) async fn start_and_propose(
    keeper: &LeaseKeeper,
    proposer: &Proposer,
    mut proposals: Vec<Proposal>,
) -> WriteResults {
    let Err(failure) = start(keeper, proposer).await else {
        return proposer.propose(proposals).await;
    };
    let refused: Vec<bool> = proposals.iter().map(needs_clock).collect();
    proposals.retain(|proposal| !needs_clock(proposal));
    let mut results = proposer.propose(proposals).await.into_iter();
    let refusal = Err(WriteError::not_applied(failure));
    let result = |is_refused| if is_refused { Some(refusal.clone()) } else { results.next() };
    refused.into_iter().filter_map(result).collect()
}

/// Starts the clock if `command` needs it.
pub(crate) async fn start_for(
    keeper: &LeaseKeeper,
    proposer: &Proposer,
    command: &ExtendedCommand,
) -> Result<(), WriteError> {
    if command.tagged_ttl().is_some() && !is_started(keeper) {
        start(keeper, proposer).await.map_err(WriteError::not_applied)?;
    }
    Ok(())
}

async fn start(keeper: &LeaseKeeper, proposer: &Proposer) -> Result<(), WriteFailure> {
    if !is_enabled(keeper) {
        return Err(WriteFailure::Unavailable(format!(
            "expires_at needs `{}`, which is not enabled yet; finish the upgrade first",
            Capability::TTL_CLOCK
        )));
    }
    let proposal = ExtendedProposal { session: None, command: ExtendedCommand::StartTtlClock };
    proposer.propose_extended(proposal).await.map(drop).map_err(|error| error.failure)
}

/// See [`crate::Group::overdue_keys_deleted`].
pub(crate) async fn wait_for_overdue(keeper: &LeaseKeeper) {
    let (replica, unix_ms) = (&keeper.replica, runtime::unix_time_ms());
    let is_done = || {
        let next = keeper.with_deadlines(|deadlines| deadlines.next_by_wall_clock(unix_ms));
        next.is_some_and(|next| next != Some(Duration::ZERO))
    };
    while replica.leader().is_some() && replica.with_metrics(is_sole_voter) && !is_done() {
        runtime::sleep(OVERDUE_POLL_INTERVAL).await;
    }
}
