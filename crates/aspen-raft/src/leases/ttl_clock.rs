//! The TTL clock: the replicated clock on which keys' TTLs run.
//!
//! Within a term it follows the leader's monotonic clock, so that no jump of a wall clock moves it.
//! The leader *dates* it with the time of a majority ([`super::group_time`]): in every entry that
//! sets a TTL, and in periodic checkpoints. The next leader adds the time that has surely passed
//! since the last date, and so counts failovers and stops.

use std::sync::Weak;
use std::time::Duration;

use aspen_core::capability::Capability;
use aspen_core::runtime::{self, BootInstant};
use aspen_core::{
    BATCH_PROPOSALS_MAX, Command, CommitStep, LeaseId, Proposal, ReadError, WriteError,
    WriteFailure,
};
use aspen_storage::state::apply::{ExtendedCommand, ExtendedProposal};

use super::clock::{LeaseKeeper, leading};
use super::expiry::write_in_term;
use super::group_time::GroupTime;
use super::write_needs::WriteNeeds;
use crate::adapter::types::LeaderId;
use crate::writes::proposer::{Proposer, WriteResults};

/// How often the voters' clocks are read while keys wait. Each checkpoint is a log entry.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(2);

/// A term's first checkpoint is early, so that undated TTLs also run down in a crash loop.
const FIRST_CHECKPOINT_AFTER: Duration = Duration::from_millis(500);

/// How long a proposal may wait for its entry, and still find the time known.
const BATCHING_TIME: Duration = Duration::from_millis(500);

/// How long a shutdown waits for the last checkpoint.
const LAST_CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(2);

/// The maximum number of deadlines in one log entry.
const CHECKPOINT_DEADLINES_MAX: usize = 2_000;

/// Writes checkpoints until it is dropped.
pub(super) async fn keep(keeper: &LeaseKeeper, leader: LeaderId) {
    runtime::sleep(FIRST_CHECKPOINT_AFTER).await;
    loop {
        if let Err(error) = renew(keeper, leader).await {
            tracing::debug!(group = %keeper.replica.group, %error, "no TTL checkpoint");
        }
        runtime::sleep(CHECKPOINT_INTERVAL).await;
    }
}

/// Writes the last checkpoint of a replica that shuts down, if it leads.
pub(crate) async fn save(keeper: &LeaseKeeper) {
    if let Some(leader) = leading(&keeper.replica) {
        // After a failure, the next leader continues from an earlier date.
        let _ = runtime::timeout(LAST_CHECKPOINT_TIMEOUT, renew(keeper, leader)).await;
    }
}

/// Reads the time and writes a checkpoint, if there are keys that need it.
async fn renew(keeper: &LeaseKeeper, leader: LeaderId) -> Result<(), ReadError> {
    keeper.update().await?;
    if has_moved(keeper) || keeper.with_keys(|keys| keys.count() > 0) != Some(true) {
        return Ok(());
    }
    read_time(keeper).await?;
    checkpoint(keeper, leader).await
}

pub(super) async fn ask_time(keeper: &LeaseKeeper) -> Result<GroupTime, ReadError> {
    let silent = || ReadError::Unavailable("no majority has told the time".to_owned());
    GroupTime::ask(&keeper.replica).await.ok_or_else(silent)
}

/// Reads the voters' clocks.
pub(super) async fn read_time(keeper: &LeaseKeeper) -> Result<(), ReadError> {
    let time = ask_time(keeper).await?;
    keeper.with_keys(|keys| keys.set_time(time));
    keeper.key_due.notify_one();
    Ok(())
}

pub(super) fn knows_time(keeper: &LeaseKeeper, now: BootInstant) -> bool {
    keeper.with_keys(|keys| keys.knows_time(now, BATCHING_TIME)) == Some(true)
}

/// Reads the voters' clocks, unless that was done recently. Concurrent callers share a reading.
pub(super) async fn ensure_time(keeper: &LeaseKeeper) -> Result<(), ReadError> {
    keeper.wait_for_term().await?;
    let _alone = keeper.reading_time.lock().await;
    if knows_time(keeper, BootInstant::now()) { Ok(()) } else { read_time(keeper).await }
}

/// Records the clock and all new deadlines, if the group needs that and the cluster allows it.
pub(super) async fn checkpoint(keeper: &LeaseKeeper, leader: LeaderId) -> Result<(), ReadError> {
    if has_moved(keeper) || !is_enabled(keeper) || runtime::planted("ttls-restart") {
        return Ok(());
    }
    let _in_order = keeper.checkpointing.lock().await;
    loop {
        ensure_time(keeper).await?;
        keeper.update().await?;
        keeper.check_term(leader)?;
        let next = keeper.with_keys(|keys| {
            let date = keys.needs_checkpoints().then(|| keys.date(BootInstant::now()))?;
            Some((date, keys.unrecorded(CHECKPOINT_DEADLINES_MAX)))
        });
        let Some(((clock_ms, unix_ms), mut deadlines)) = next.flatten() else { return Ok(()) };
        let is_last = deadlines.len() < CHECKPOINT_DEADLINES_MAX;
        // Replicas before 0.2.0 store the date like a deadline, and never read it.
        deadlines.extend(unix_ms.map(|unix_ms| (LeaseId::TTL_CLOCK, unix_ms)));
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

/// Returns the command that ends an entry which may set a TTL, so that the TTL's start survives a
/// crash. Without it, the next checkpoint records the deadline.
pub(crate) fn start_of_ttls(
    keeper: &LeaseKeeper,
    proposals: &[Proposal],
    extended: &[ExtendedProposal],
) -> Option<ExtendedProposal> {
    let sets_ttl = proposals.iter().any(|proposal| may_set_ttl(&proposal.command))
        || extended.iter().any(|proposal| match &proposal.command {
            ExtendedCommand::UseLeaseReserve(command) => may_set_ttl(command),
            other => matches!(other, ExtendedCommand::DecidePrepared { .. }),
        });
    // A dispute must be last in its entry.
    let is_dispute = |it: &ExtendedProposal| matches!(it.command, ExtendedCommand::Dispute { .. });
    let has_room = extended.len() < BATCH_PROPOSALS_MAX && !extended.last().is_some_and(is_dispute);
    if !sets_ttl || !has_room || runtime::planted("ttls-restart") {
        return None;
    }
    let (clock_ms, unix_ms) = keeper.with_keys(|keys| keys.date(BootInstant::now()))?;
    let command = ExtendedCommand::StartTtls { clock_ms, unix_ms: unix_ms? };
    has_capability(keeper, command.capability())
        .then_some(ExtendedProposal { session: None, command })
}

fn may_set_ttl(command: &Command) -> bool {
    match command {
        Command::Commit(CommitStep::Prepare { .. }) => false,
        Command::Commit(CommitStep::Finish { commit, .. }) => *commit,
        _ => WriteNeeds::of([command]).sets_ttl,
    }
}

fn has_moved(keeper: &LeaseKeeper) -> bool {
    let homes = keeper.replica.lease_homes.get().and_then(Weak::upgrade);
    homes.is_some_and(|homes| homes.has_moved(keeper.replica.group))
}

fn has_capability(keeper: &LeaseKeeper, capability: Capability) -> bool {
    let homes = keeper.replica.lease_homes.get().and_then(Weak::upgrade);
    homes.is_some_and(|homes| homes.is_enabled(capability))
}

pub(super) fn is_enabled(keeper: &LeaseKeeper) -> bool {
    is_started(keeper) || has_capability(keeper, Capability::TTL_CLOCK)
}

fn is_started(keeper: &LeaseKeeper) -> bool {
    keeper.with_keys(|keys| keys.has_clock) == Some(true)
}

fn needs_clock(proposal: &Proposal) -> bool {
    proposal.command.tagged_ttl().is_some()
}

/// Proposes, after starting the clock if proposals need it. If that fails, so do they.
pub(crate) async fn start_and_propose(
    keeper: &LeaseKeeper,
    proposer: &Proposer,
    mut proposals: Vec<Proposal>,
) -> WriteResults {
    if !proposals.iter().any(needs_clock) || is_started(keeper) {
        return proposer.propose(proposals).await;
    }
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
