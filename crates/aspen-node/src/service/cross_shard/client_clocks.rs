//! Keeps a client's fast clock from harming other clients.
//!
//! A transaction's id holds its client's time. When a shard evicts an outcome, its floor rises to
//! that time, and everybody's ids must exceed it. Outcomes from the future must therefore never
//! fill the table. Current clients ask for a node's time and correct theirs, but older ones do not.

use aspen_core::access::quota;
use aspen_core::request::RequestError;
use aspen_core::request::health::GetTime;
use aspen_core::{
    Caller, Command, CommitStep, FINISHED_RECORDS_MAX, GroupId, InvalidRequest, runtime,
};

use crate::base::core::Core;

/// How far ahead of this node's clock a transaction may begin without counting as in the future.
pub(crate) const CLOCK_AHEAD_MS_MAX: u64 = 5_000;

/// How many outcomes from the future a shard keeps before it decides no later transaction.
const FUTURE_OUTCOMES_MAX: usize = quota(FINISHED_RECORDS_MAX);

pub(crate) async fn time(_: &Core, _: Caller, _: GetTime) -> Result<u64, RequestError> {
    Ok(runtime::unix_time_ms())
}

/// Refuses a decide from the future once too many such transactions have left their outcomes.
pub(crate) fn admit(core: &Core, group: GroupId, command: &Command) -> Result<(), InvalidRequest> {
    let Command::Commit(CommitStep::Decide { id, .. }) = command else { return Ok(()) };
    let now_ms = runtime::unix_time_ms();
    let future_ms = now_ms + CLOCK_AHEAD_MS_MAX;
    let replica = (id.begun_ms > future_ms).then(|| core.host.group(group)).flatten();
    let kept = replica.map_or(0, |replica| replica.state().locks().future_outcomes(future_ms, *id));
    if kept < FUTURE_OUTCOMES_MAX {
        return Ok(());
    }
    Err(InvalidRequest::new(format!(
        "the client's clock is {} s ahead of the node's, and the shard already keeps \
         {FUTURE_OUTCOMES_MAX} transactions from the future (FUTURE_OUTCOMES_MAX); set the clock",
        (id.begun_ms - now_ms) / 1_000
    )))
}
