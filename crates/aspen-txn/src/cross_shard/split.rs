//! The split of a transaction into a part for each shard, and the merge of their results.

use std::collections::BTreeMap;

use aspen_core::{
    Access, InvalidRequest, LockMode, Operation, OperationResult, ReadConflict, ShardId,
    Transaction, WriteError, WriteFailure,
};
use aspen_sharding::{Router, ShardSet};

use super::commit::{Parts, Results};

/// A transaction as a part for each shard.
pub(super) struct SplitTransaction {
    pub(super) parts: BTreeMap<ShardId, Transaction>,
    /// The shards that run each operation, in the order of the operations.
    shards_of_operations: Vec<ShardSet>,
}

impl SplitTransaction {
    /// Splits read conflicts and the operations of one branch.
    ///
    /// # Errors
    /// When a range over several shards was read at one revision, which names a state of one shard.
    pub(super) fn of(
        router: &Router,
        conflicts: Vec<ReadConflict>,
        operations: &[Operation],
    ) -> Result<Self, InvalidRequest> {
        let mut parts = BTreeMap::<ShardId, Transaction>::new();
        for conflict in conflicts {
            let shard = router.shards_for_conflict(&conflict).sole().ok_or_else(|| {
                InvalidRequest::new("a revision applies to one shard, but the range spans several")
            })?;
            parts.entry(shard).or_default().read_conflicts.push(conflict);
        }
        let mut shards_of_operations = Vec::with_capacity(operations.len());
        for operation in operations {
            let shards = router.shards_for_operation(operation);
            for shard in shards.iter() {
                parts.entry(shard).or_default().success.push(operation.clone());
            }
            shards_of_operations.push(shards);
        }
        Ok(Self { parts, shards_of_operations })
    }

    /// The parts and the deciding shard: that of the first key that is written, or of the first
    /// that is read if there are no writes.
    pub(super) fn parts(&self, operations: &[Operation]) -> Parts {
        let writes =
            |operation: &Operation| Access::of_operation(operation).mode == LockMode::Exclusive;
        let first = operations.iter().position(writes).unwrap_or(0);
        let shard = self.shards_of_operations.get(first).and_then(|shards| shards.iter().next());
        let deciding_shard =
            shard.or_else(|| self.parts.keys().next().copied()).unwrap_or_default();
        Parts { deciding_shard, parts: self.parts.clone() }
    }

    /// One result for each operation.
    ///
    /// # Errors
    /// `Bug` when a shard has returned too few results.
    pub(super) fn join(
        &self,
        operations: &[Operation],
        results: Results,
    ) -> Result<Vec<OperationResult>, WriteError> {
        let mut results: BTreeMap<ShardId, _> =
            results.into_iter().map(|(shard, results)| (shard, results.into_iter())).collect();
        let steps = operations.iter().zip(&self.shards_of_operations);
        let joined = steps.map(|(operation, shards)| {
            let parts = shards.iter().filter_map(|shard| results.get_mut(&shard)?.next());
            parts.reduce(|a, b| merge(operation, a, b)).ok_or_else(|| {
                let bug = WriteFailure::Bug("an operation has no result".to_owned());
                WriteError::maybe_applied(bug)
            })
        });
        joined.collect()
    }
}

/// Merges the results of two shards for one operation.
fn merge(operation: &Operation, a: OperationResult, b: OperationResult) -> OperationResult {
    match (a, b) {
        (OperationResult::Deleted { count: a }, OperationResult::Deleted { count: b }) => {
            OperationResult::Deleted { count: a + b }
        }
        (
            OperationResult::Scan { mut entries, more },
            OperationResult::Scan { entries: others, more: more_there },
        ) => {
            entries.extend(others);
            entries.sort_by(|a, b| a.key.cmp(&b.key));
            let limit = match operation {
                Operation::Scan { limit, .. } => *limit as usize,
                _ => usize::MAX,
            };
            let more = more || more_there || entries.len() > limit;
            entries.truncate(limit);
            OperationResult::Scan { entries, more }
        }
        (a, _) => a,
    }
}
