//! Clients' commands that are logged as internal ones. Their own tags keep the stricter rules with
//! which stored logs must be replayed.

use aspen_core::{
    Command, CommitStep, InternalCommand, LEASE_COUNT_MAX, Operation, Proposal, runtime,
};
use aspen_layers::coordination::is_queue_claim;
use aspen_raft::Group;

/// Returns clients' proposals as the group should log them.
pub(crate) fn logged_forms(group: &Group, proposals: Vec<Proposal>) -> Vec<Proposal> {
    let crowd = runtime::limit("LEASE_COUNT_MAX", LEASE_COUNT_MAX, 0) / 2;
    let is_crowded = group.lease_count().is_some_and(|leases| leases > crowd);
    let logged = |Proposal { session, command }| Proposal {
        session,
        command: logged_form(command, is_crowded),
    };
    proposals.into_iter().map(logged).collect()
}

fn logged_form(command: Command, is_crowded: bool) -> Command {
    if is_crowded && may_use_lease_reserve(&command) {
        return InternalCommand::UseLeaseReserve(command).into();
    }
    let Command::Commit(step) = command else { return command };
    if matches!(&step, CommitStep::Prepare { transaction, .. } if transaction.range_count() > 0) {
        InternalCommand::LockRanges(step).into()
    } else if let Some((id, coordinator, participants)) = step.decides_prepared() {
        InternalCommand::DecidePrepared { id, coordinator, participants }.into()
    } else {
        Command::Commit(step)
    }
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
