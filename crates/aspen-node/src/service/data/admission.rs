//! The admission of a batch's writes against the node's disk space and memory.

use aspen_core::memory::{OutOfMemory, RequestMemory, ReservedMemory};
use aspen_core::{
    Command, Operation, Proposal, Reply, SCAN_BYTES_MAX, VALUE_BYTES_MAX, WriteError,
};
use aspen_raft::Group;

use crate::core::Core;
use crate::disk_guard::{Cost, DiskAdmission};
use crate::service::cross_shard::extended_commits;

/// Proposes the commands for which there is room, and returns all results in order.
pub(super) async fn propose(
    core: &Core,
    group: &Group,
    mut proposals: Vec<Proposal>,
) -> Vec<Result<Reply, WriteError>> {
    let mut disk = DiskAdmission::new(&core.guard, &core.host, group);
    let (mut reserved, mut refusals) = (Vec::new(), Vec::new());
    for (place, Proposal { command, .. }) in proposals.iter().enumerate() {
        let admitted = match reserve_for_results(group, command) {
            Ok(memory) => disk.admit(Cost::of(command)).await.map(|()| reserved.extend(memory)),
            Err(error) => Err(WriteError::not_applied(error)),
        };
        refusals.extend(admitted.err().map(|refusal| (place, refusal)));
    }
    for (place, _) in refusals.iter().rev() {
        proposals.remove(*place);
    }
    let mut results = extended_commits::propose(core, group, proposals).await;
    for (place, refusal) in refusals {
        results.insert(place.min(results.len()), Err(refusal));
    }
    results
}

/// The reads of a transaction are made in `apply`, which cannot refuse them.
fn reserve_for_results(
    group: &Group,
    command: &Command,
) -> Result<Option<ReservedMemory>, OutOfMemory> {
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
