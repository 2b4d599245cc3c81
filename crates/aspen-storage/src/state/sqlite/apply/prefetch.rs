//! Parallel lookups of the keys that entries are about to change.
//!
//! Every write needs the version that it replaces. The apply thread looks keys up one by one, which
//! would limit a store that is larger than memory to one write per disk read.

use aspen_core::etcd::{EtcdCommand, Keys, Step};
use aspen_core::{Command, InternalCommand, Key, Operation, Transaction};

use crate::state::apply::log_batch;
use crate::state::sqlite::core::StateCore;
use crate::state::sqlite::read::pool::ReadPool;
use crate::state::{Entry, EntryPayload};

/// Bound the work on an async worker.
const DECODED_BYTES_MAX: usize = 2 * 1024 * 1024;
const PREFETCH_KEYS_MAX: usize = 4_096;

/// Fewer keys are not worth the handoff.
const PREFETCH_KEYS_MIN: usize = 3;

/// Caches the summaries that `entries` need. Errors are left for the apply thread to find.
pub(crate) async fn prefetch(core: &StateCore, pool: &ReadPool, entries: &[Entry]) {
    let mut keys = written_keys(entries);
    let (generation, flushed) = {
        let memtable = core.memtable.read();
        keys.retain(|key| memtable.summary(key).is_none());
        (memtable.generation, memtable.flushed.clone())
    };
    if keys.len() < PREFETCH_KEYS_MIN {
        return;
    }
    // Neighbours go to the same reader.
    keys.sort_unstable();
    keys.dedup();
    let found = pool.summaries(&keys).await;
    let mut memtable = core.memtable.write();
    // Unless a flush has ended, any version that the readers have missed is still in the memtable.
    if memtable.generation == generation && memtable.flushed == flushed {
        for (key, summary) in found {
            if memtable.summary(&key).is_none() {
                memtable.summaries.insert(key, summary);
            }
        }
    }
}

fn written_keys(entries: &[Entry]) -> Vec<Key> {
    let (mut keys, mut decoded_bytes) = (Vec::new(), 0);
    for entry in entries {
        let EntryPayload::Batch(bytes) = &entry.payload else { continue };
        decoded_bytes += bytes.len();
        if decoded_bytes > DECODED_BYTES_MAX || keys.len() == PREFETCH_KEYS_MAX {
            break;
        }
        let Ok(batch) = log_batch::decode(bytes) else { break };
        let commands = || batch.proposals.iter().map(|proposal| &proposal.command);
        let native = commands().filter_map(Command::transaction).flat_map(native_keys);
        let etcd = commands().filter_map(Command::internal).flat_map(etcd_keys);
        keys.extend(native.chain(etcd).take(PREFETCH_KEYS_MAX - keys.len()).cloned());
    }
    keys
}

fn native_keys(transaction: &Transaction) -> impl Iterator<Item = &Key> {
    transaction.success.iter().filter_map(|operation| match operation {
        Operation::Put { key, .. }
        | Operation::PutTtl { key, .. }
        | Operation::Delete { key }
        | Operation::Atomic { key, .. } => Some(key),
        _ => None,
    })
}

fn etcd_keys(command: &InternalCommand) -> impl Iterator<Item = &Key> {
    let steps = match command {
        InternalCommand::Etcd(EtcdCommand::Txn(steps)) => &steps[..],
        _ => &[],
    };
    steps.iter().filter_map(|step| match step {
        Step::Put { key, .. } | Step::Delete(Keys::One(key)) => Some(key),
        _ => None,
    })
}
