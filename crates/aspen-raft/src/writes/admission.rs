//! The checks of proposals before they wait for a log entry. Each is refused on its own.

use aspen_core::{
    Command, InvalidRequest, Proposal, TRANSACTION_BYTES_MAX, WriteError, WriteFailure, codec,
};

use crate::leases::clock::LeaseKeeper;
use crate::leases::{ttl_clock, write_needs};
use crate::replica::Replica;
use crate::writes::proposer::{Proposer, WriteResults};

/// Refuses an internal command that is too large, or that some replica might not know.
pub(crate) fn check(replica: &Replica, command: &Command) -> Result<(), WriteFailure> {
    let Some(internal) = command.internal() else { return Ok(()) };
    if internal.needs_finished_upgrade() && !replica.is_upgrade_finished() {
        let detail = "this needs a finished upgrade; see `aspen cluster upgrade status`";
        return Err(WriteFailure::Unavailable(detail.to_owned()));
    }
    // A transaction or a load has the same limit as without its wrapper.
    let unwrapped = command.without_reserve();
    let counted = match (unwrapped, unwrapped.transaction()) {
        (Command::Load(step), _) => step.len_bytes(),
        (_, Some(transaction)) => transaction.len_bytes(),
        _ => codec::encoded_len(internal).map_err(|it| InvalidRequest::new(it.to_string()))?,
    };
    Ok(InvalidRequest::check_limit("TRANSACTION_BYTES_MAX", TRANSACTION_BYTES_MAX, counted)?)
}

/// Proposes those that pass [`check`], after starting the TTL clock if any needs it. If that fails,
/// so do they.
pub(crate) async fn propose(
    keeper: &LeaseKeeper,
    proposer: &Proposer,
    mut proposals: Vec<Proposal>,
) -> WriteResults {
    let needs_clock = |proposal: &Proposal| proposal.command.tagged_ttl().is_some();
    let mut clock = Ok(());
    if proposals.iter().any(needs_clock) {
        clock = ttl_clock::start(keeper, proposer).await;
    }
    let mut refusals = Vec::with_capacity(proposals.len());
    proposals.retain(|proposal| {
        let clock = if needs_clock(proposal) { clock.clone() } else { Ok(()) };
        let verdict = clock
            .and_then(|()| check(&keeper.replica, &proposal.command))
            .and_then(|()| write_needs::require_none_stuck(keeper, &proposal.command));
        refusals.push_mut(verdict.err()).is_none()
    });
    let mut results = proposer.propose(proposals).await.into_iter();
    let result = |refusal: Option<WriteFailure>| match refusal {
        Some(failure) => Some(Err(WriteError::not_applied(failure))),
        None => results.next(),
    };
    refusals.into_iter().filter_map(result).collect()
}
