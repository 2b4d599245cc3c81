//! The admission of a batch's writes against the node's disk space and memory.

use std::sync::OnceLock;

use aspen_core::runtime::memory::{OutOfMemory, Permit, RequestMemory};
use aspen_core::{
    Command, Operation, Proposal, Rejection, Reply, SCAN_BYTES_MAX, VALUE_BYTES_MAX, WriteError,
};
use aspen_raft::Group;

use crate::base::core::Core;
use crate::disk::guard::{Cost, DiskAdmission, DiskGuard};
use crate::replicas::health::table_fill::leases_in_memory;
use crate::service::cross_shard::logged_forms;

/// Proposes the commands for which there is room, and returns all results in order.
pub(super) async fn propose(
    core: &Core,
    guard: &DiskGuard,
    group: &Group,
    mut proposals: Vec<Proposal>,
) -> Vec<Result<Reply, WriteError>> {
    let mut disk = DiskAdmission::new(guard, &core.host, group);
    let (mut reserved, mut refusals) = (Vec::new(), Vec::new());
    let leases = OnceLock::new();
    for (place, Proposal { command, .. }) in proposals.iter().enumerate() {
        let memory = require_memory_for_leases(core, group, command, &leases)
            .and_then(|()| reserve_for_results(group, command).map_err(WriteError::not_applied));
        let admitted = match memory {
            Ok(memory) => disk.admit(Cost::of(command)).await.map(|()| reserved.extend(memory)),
            Err(error) => Err(error),
        };
        refusals.extend(admitted.err().map(|refusal| (place, refusal)));
    }
    for (place, _) in refusals.iter().rev() {
        proposals.remove(*place);
    }
    let mut results = group.propose(logged_forms::logged_forms(group, proposals)).await;
    for (place, refusal) in refusals {
        results.insert(place.min(results.len()), Err(refusal));
    }
    results
}

/// Refuses new leases once the node's replicas hold as many as fit into its memory. As in a shard's
/// own table, locks and queues may use a tenth more. `leases` keeps the count for the whole batch.
fn require_memory_for_leases(
    core: &Core,
    group: &Group,
    command: &Command,
    leases: &OnceLock<usize>,
) -> Result<(), WriteError> {
    let mut operations =
        command.transaction().into_iter().flat_map(|it| it.success.iter().chain(&it.failure));
    let adds_lease = matches!(command, Command::GrantLease { .. })
        || operations.any(|operation| matches!(operation, Operation::PutTtl { .. }));
    let Some(max) = core.source.leases_max().filter(|_| adds_lease) else { return Ok(()) };
    let reserve = if logged_forms::may_use_lease_reserve(command) { max / 10 } else { 0 };
    let is_full = *leases.get_or_init(|| leases_in_memory(core)) >= max + reserve;
    // A follower's answer is the leader's address.
    match is_full && group.leader() == Some(core.node) {
        true => Err(WriteError::not_applied(Rejection::TooManyLeases { limit: max as u64 })),
        false => Ok(()),
    }
}

/// The reads of a transaction are made in `apply`, which cannot refuse them.
fn reserve_for_results(group: &Group, command: &Command) -> Result<Option<Permit>, OutOfMemory> {
    let bytes_of = |operation: &Operation| match operation {
        Operation::Get { key } => {
            let found = group.state().read_in_memory(std::slice::from_ref(key), None);
            found.map_or(VALUE_BYTES_MAX, |it| {
                it.values.iter().flatten().map(|it| it.value.len()).sum()
            })
        }
        Operation::Scan { limit, .. } => (*limit as usize).saturating_mul(VALUE_BYTES_MAX),
        _ => 0,
    };
    let Some((transaction, memory)) = command.transaction().zip(RequestMemory::current()) else {
        return Ok(None);
    };
    let operations = transaction.success.iter().chain(&transaction.failure);
    match operations.map(bytes_of).fold(0, usize::saturating_add).min(SCAN_BYTES_MAX) {
        0 => Ok(None),
        bytes => memory.try_reserve(bytes).map(Some).ok_or(OutOfMemory),
    }
}
