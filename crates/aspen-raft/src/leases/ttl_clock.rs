//! The TTL clock: the replicated clock on which keys' TTLs run.
//!
//! Within a term it follows the leader's monotonic clock, so that no jump of a wall clock moves it.
//! The leader *dates* it with the time of a majority ([`super::group_time`]): in every entry that
//! sets a TTL, and in periodic checkpoints. The next leader adds the time that has surely passed
//! since the last date, and so counts failovers and stops.

use std::time::Duration;

use aspen_core::runtime::{self, BootInstant};
use aspen_core::{
    BATCH_PROPOSALS_MAX, Command, CommitStep, InternalCommand, LeaseId, Proposal, ReadError,
    WriteFailure,
};
use aspen_storage::state::apply::log_batch::EntrySection;

use super::clock::{LeaseKeeper, leading};
use super::expiry::write_in_term;
use super::group_time::GroupTime;
use super::write_needs::WriteNeeds;
use crate::adapter::types::LeaderId;
use crate::writes::proposer::{Proposer, only_result};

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

/// Records the clock and all new deadlines, if the group needs that.
pub(super) async fn checkpoint(keeper: &LeaseKeeper, leader: LeaderId) -> Result<(), ReadError> {
    if has_moved(keeper) || runtime::planted("ttls-restart") {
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
        let command = InternalCommand::TtlCheckpoint { clock_ms, deadlines };
        write_in_term(keeper, leader, command.into()).await.map_err(ReadError::Unavailable)?;
        if is_last {
            return Ok(());
        }
    }
}

/// Returns the command that ends an entry which may set a TTL, so that the TTL's start survives a
/// crash. Without it, the next checkpoint records the deadline.
pub(crate) fn start_of_ttls(keeper: &LeaseKeeper, proposals: &[Proposal]) -> Option<Proposal> {
    if !proposals.iter().any(|it| may_set_ttl(&it.command)) || runtime::planted("ttls-restart") {
        return None;
    }
    let sections = || proposals.iter().map(EntrySection::of);
    // A dispute must be last in its entry.
    let has_room = sections().filter(|it| *it == EntrySection::Internal).count()
        < BATCH_PROPOSALS_MAX
        && sections().all(|it| it != EntrySection::Dispute);
    let (clock_ms, unix_ms) = keeper.with_keys(|keys| keys.date(BootInstant::now()))?;
    let command = InternalCommand::StartTtls { clock_ms, unix_ms: unix_ms? };
    (has_room && keeper.replica.is_upgrade_finished()).then(|| command.into())
}

fn may_set_ttl(command: &Command) -> bool {
    match command.without_reserve() {
        Command::Commit(CommitStep::Prepare { .. }) => false,
        Command::Commit(CommitStep::Finish { commit, .. }) => *commit,
        Command::Internal(command) => matches!(**command, InternalCommand::DecidePrepared { .. }),
        other => WriteNeeds::of([other]).sets_ttl,
    }
}

fn has_moved(keeper: &LeaseKeeper) -> bool {
    keeper.replica.homes().is_some_and(|homes| homes.has_moved(keeper.replica.group))
}

/// Starts the clock, unless the group has one.
pub(crate) async fn start(keeper: &LeaseKeeper, proposer: &Proposer) -> Result<(), WriteFailure> {
    if keeper.with_keys(|keys| keys.has_clock) == Some(true) {
        return Ok(());
    }
    let results = proposer.propose(vec![InternalCommand::StartTtlClock.into()]).await;
    only_result(results).map(drop).map_err(|error| error.failure)
}
