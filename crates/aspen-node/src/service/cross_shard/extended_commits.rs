//! Commands that are logged as extended commands, because older replicas would reject them.

use aspen_core::capability::{Capabilities, Capability};
use aspen_core::{
    Command, CommitStep, InvalidRequest, LEASE_COUNT_MAX, Operation, Proposal, RANGE_LOCKS_MAX,
    Reply, WriteError, runtime,
};
use aspen_layers::coordination::is_queue_claim;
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
    let crowd = runtime::limit("LEASE_COUNT_MAX", LEASE_COUNT_MAX, 0) / 2;
    let is_crowded = group.lease_count().is_some_and(|leases| leases > crowd);
    if !is_crowded && !proposals.iter().any(|it| matches!(it.command, Command::Commit(_))) {
        return group.propose(proposals).await;
    }
    let registry = core.registry();
    let (mut ordinary, mut extended, mut is_extended) = (Vec::new(), Vec::new(), Vec::new());
    for proposal in proposals {
        let has_reserve = is_crowded && registry.enabled.contains(Capability::LEASE_RESERVE);
        let command = match has_reserve && may_use_lease_reserve(&proposal.command) {
            true => Some(ExtendedCommand::UseLeaseReserve(proposal.command.clone())),
            false => extended_form(&proposal.command, &registry.enabled),
        };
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

/// Locks and queues may, and so may the copies of shards that have used it. Other keys with a TTL
/// may not.
pub(crate) fn may_use_lease_reserve(command: &Command) -> bool {
    let operations =
        command.transaction().into_iter().flat_map(|it| it.success.iter().chain(&it.failure));
    let mut ttls = operations.filter_map(|operation| match operation {
        Operation::PutTtl { key, .. } => Some(is_queue_claim(key)),
        _ => None,
    });
    matches!(command, Command::GrantLease { .. } | Command::Load(_))
        || (ttls.next() == Some(true) && ttls.all(|is_claim| is_claim))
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
