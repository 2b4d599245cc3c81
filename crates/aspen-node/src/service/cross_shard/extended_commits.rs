//! Commit steps that are logged as extended commands, because older replicas would reject them.

use aspen_core::capability::{Capabilities, Capability};
use aspen_core::{
    Command, CommitStep, InvalidRequest, Proposal, RANGE_LOCKS_MAX, Reply, WriteError,
};
use aspen_raft::Group;
use aspen_storage::state::apply::{ExtendedCommand, ExtendedProposal};
use futures_util::future::{join, join_all};

use crate::core::Core;

/// Proposes clients' commands, and returns their results in order.
pub(crate) async fn propose(
    core: &Core,
    group: &Group,
    proposals: Vec<Proposal>,
) -> Vec<Result<Reply, WriteError>> {
    if !proposals.iter().any(|proposal| matches!(proposal.command, Command::Commit(_))) {
        return group.propose(proposals).await;
    }
    let registry = core.registry();
    let (mut ordinary, mut extended, mut is_extended) = (Vec::new(), Vec::new(), Vec::new());
    for proposal in proposals {
        let command = extended_form(&proposal.command, &registry.enabled);
        is_extended.push(command.is_some());
        match command {
            Some(command) => {
                let proposal = ExtendedProposal { session: proposal.session, command };
                extended.push(group.propose_extended(proposal, &registry.enabled));
            }
            None => ordinary.push(proposal),
        }
    }
    let (ordinary, extended) = join(group.propose(ordinary), join_all(extended)).await;
    let (mut ordinary, mut extended) = (ordinary.into_iter(), extended.into_iter());
    let next = |is_extended| if is_extended { extended.next() } else { ordinary.next() };
    is_extended.into_iter().filter_map(next).collect()
}

/// Refuses a prepare that has too many ranges for now, with advice that the shard's own rejection
/// cannot give: replicas of all versions must agree on that one.
pub(crate) fn admit(core: &Core, command: &Command) -> Result<(), InvalidRequest> {
    let Command::Commit(CommitStep::Prepare { transaction, .. }) = command else { return Ok(()) };
    let (ranges, needed) = (transaction.range_count(), Capability::RANGE_LOCKS);
    if ranges <= RANGE_LOCKS_MAX || core.registry().enabled.contains(needed) {
        return Ok(());
    }
    let limit = InvalidRequest::limit("RANGE_LOCKS_MAX", RANGE_LOCKS_MAX, ranges);
    Err(InvalidRequest::new(format!("{limit}; more ranges need `{needed}`, so finish the upgrade")))
}

fn extended_form(command: &Command, enabled: &Capabilities) -> Option<ExtendedCommand> {
    let Command::Commit(step) = command else { return None };
    if let CommitStep::Prepare { transaction, .. } = step {
        let is_extended =
            transaction.range_count() > 0 && enabled.contains(Capability::RANGE_LOCKS);
        return is_extended.then(|| ExtendedCommand::LockRanges(step.clone()));
    }
    let (id, coordinator, participants) = step.decides_prepared()?;
    Some(ExtendedCommand::DecidePrepared { id, coordinator, participants })
}
