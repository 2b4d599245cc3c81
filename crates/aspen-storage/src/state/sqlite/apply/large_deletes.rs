//! Turns for the entries that can delete more keys than a memtable holds.
//!
//! A write enters the memtable whole. If every shard of a node took such a delete at once, the node
//! would exceed its budget many times over. So small memtables take them in turns, and only once
//! all are back within their limits.

use std::time::Duration;

use aspen_core::etcd::EtcdCommand;
use aspen_core::{
    Command, CommitStep, DELETE_RANGE_KEYS_MAX, InternalCommand, Operation, Transaction, runtime,
};
use tokio::sync::OwnedMutexGuard;

use super::applier;
use crate::state::sqlite::core::StateCore;
use crate::state::sqlite::flush::throttle::Activity;
use crate::state::sqlite::memtable::layers::VERSION_OVERHEAD_BYTES;
use crate::state::{Entry, EntryPayload};

/// How often a waiting entry records its delay and looks at the memtables again.
const WAIT_STEP: Duration = Duration::from_millis(10);

/// Waits for a turn if `entries` need one. It must be held until they are applied.
pub(crate) async fn take_turn(core: &StateCore, entries: &[Entry]) -> Option<OwnedMutexGuard<()>> {
    let always_fits = DELETE_RANGE_KEYS_MAX * VERSION_OVERHEAD_BYTES <= core.head_bytes_max();
    if always_fits || !entries.iter().any(|entry| may_delete_many(core, entry)) {
        return None;
    }
    let account = core.account();
    let turn = account.large_deletes.clone().lock_owned().await;
    while account.states().iter().any(|state| is_overfull(state)) {
        let began = runtime::now();
        runtime::sleep(WAIT_STEP).await;
        core.throttle.lock().note_delay(Activity::Flush, began, runtime::now());
    }
    Some(turn)
}

/// Returns whether a flush is about to bring the memtable back within its limit. Nobody waits for
/// one that fails, because a full disk needs the deletes.
fn is_overfull(state: &StateCore) -> bool {
    let progress = *state.progress.borrow();
    let limit = 3 * state.head_bytes_max();
    !progress.failing && !progress.closed && state.memtable.read().bytes() > limit
}

fn may_delete_many(core: &StateCore, entry: &Entry) -> bool {
    let EntryPayload::Batch(bytes) = &entry.payload else { return false };
    applier::decode(bytes).is_ok_and(|batch| {
        batch.proposals.iter().any(|it| is_unbounded(core, it.command.without_reserve()))
    })
}

fn is_unbounded(core: &StateCore, command: &Command) -> bool {
    let finished = match (command, command.internal()) {
        (Command::ExpireLeases { leases }, _) => {
            return leases.iter().any(|it| !it.lease.is_private());
        }
        (Command::RevokeLease { .. }, _)
        | (_, Some(InternalCommand::EtcdLargeDelete(_)))
        | (_, Some(InternalCommand::Etcd(EtcdCommand::RevokeWithin(..)))) => return true,
        (Command::Commit(CommitStep::Finish { id, commit: true }), _)
        | (_, Some(InternalCommand::DecidePrepared { id, .. })) => *id,
        _ => return command.transaction().is_some_and(deletes_range),
    };
    // The flush thread may have the applier, and an async worker must not wait for it.
    core.applier.try_lock().is_none_or(|it| it.prepared(finished).is_some_and(deletes_range))
}

fn deletes_range(transaction: &Transaction) -> bool {
    let mut operations = transaction.success.iter().chain(&transaction.failure);
    operations.any(|it| matches!(it, Operation::DeleteRange { .. }))
}
