//! The fast path of apply: small entries that need no disk, on the caller's own thread.
//!
//! The apply thread keeps the work of busy groups off the async workers. For a single small entry
//! the two thread switches cost more than the work, and a client waits for them. So an entry of a
//! few plain changes, to keys whose newest versions are in memory, is applied by the caller itself.

use aspen_core::etcd::{EtcdCommand, Keys, Step};
use aspen_core::{
    Command, CommitStep, InternalCommand, Key, Operation, Proposal, ReadConflict, Reply, Revision,
    Transaction, runtime,
};
use tokio::sync::mpsc;

use super::applier::{self, Applier};
use crate::state::sqlite::core::StateCore;
use crate::state::sqlite::flush::flusher::FlushJob;
use crate::state::sqlite::memtable::layers::Memtable;
use crate::state::{Entry, EntryPayload, StateError};

/// Above every revision: changes that readers do not see yet count too.
const NEWEST: Revision = Revision::new(u64::MAX);

/// The largest entry that is applied this way, in proposals and bytes: some ten microseconds of
/// work.
const PROPOSALS_MAX: usize = 4;
const ENTRY_BYTES_MAX: usize = 8 * 1024;

/// Applies `entries` if they are a single small one that needs no disk, and nothing else is being
/// applied; returns them otherwise.
pub(crate) fn try_apply(
    core: &StateCore,
    flush: &mpsc::Sender<FlushJob>,
    entries: Vec<Entry>,
) -> Result<Result<Vec<Vec<Reply>>, StateError>, Vec<Entry>> {
    let Some(mut applier) = core.applier.try_lock() else { return Err(entries) };
    match is_small(core, &applier, &entries) && !runtime::buggify("state-apply-on-thread") {
        true => Ok(applier::apply_next(core, flush, &mut applier, entries)),
        false => Err(entries),
    }
}

fn is_small(core: &StateCore, applier: &Applier, entries: &[Entry]) -> bool {
    let [Entry { position, payload: EntryPayload::Batch(bytes) }] = entries else { return false };
    if bytes.len() > ENTRY_BYTES_MAX || !applier.is_next(position) {
        return false;
    }
    let Ok(batch) = applier::decode(bytes) else { return false };
    let memtable = core.memtable.read();
    // If a key is evicted before it is changed, its row is read after all.
    batch.proposals.len() <= PROPOSALS_MAX
        && batch.proposals.iter().all(|it| is_known(&memtable, applier, it))
}

/// Whether everything that a proposal needs is in memory.
fn is_known(memtable: &Memtable, applier: &Applier, proposal: &Proposal) -> bool {
    let transaction = match &proposal.command {
        Command::Transaction(transaction) => Some(transaction),
        Command::Commit(CommitStep::Finish { id, commit: true }) => applier.prepared(*id),
        Command::Commit(step) => step.transaction(),
        Command::Internal(command) => return is_known_internal(memtable, command),
        _ => return false,
    };
    transaction.is_none_or(|transaction| has_keys_of(memtable, transaction))
}

fn is_known_internal(memtable: &Memtable, command: &InternalCommand) -> bool {
    let InternalCommand::Etcd(EtcdCommand::Txn(steps)) = command else {
        return matches!(command, InternalCommand::StartTtls { .. });
    };
    let is_known = |keys: &Keys| matches!(keys, Keys::One(key) if has_summary(memtable, key));
    steps.iter().all(|step| match step {
        Step::If { conditions, .. } => {
            conditions.iter().all(|it| !it.needs_value() && is_known(&it.keys))
        }
        Step::Put { key, value, .. } => value.is_some() && has_summary(memtable, key),
        Step::Delete(keys) => is_known(keys),
        Step::Skip(_) | Step::CheckLease(_) | Step::CheckRevision(_) => true,
    })
}

fn has_summary(memtable: &Memtable, key: &Key) -> bool {
    memtable.disk_revision == Revision::ZERO || memtable.summary(key).is_some()
}

fn has_keys_of(memtable: &Memtable, transaction: &Transaction) -> bool {
    // An empty on-disk state needs no lookups.
    let is_empty = memtable.disk_revision == Revision::ZERO;
    let has_value = |key| is_empty || memtable.at(key, NEWEST).is_some();
    let mut operations = transaction.success.iter().chain(&transaction.failure);
    transaction.compares.iter().all(|compare| has_value(&compare.key))
        && transaction.read_conflicts.iter().all(|read| match read {
            ReadConflict::Key { key, .. } => has_summary(memtable, key),
            ReadConflict::Range { .. } => false,
        })
        && operations.all(|operation| match operation {
            Operation::Put { key, .. } | Operation::Delete { key } => has_summary(memtable, key),
            _ => false,
        })
}
