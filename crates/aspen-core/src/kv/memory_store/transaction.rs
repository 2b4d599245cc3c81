//! The execution of transactions on a state.

use std::collections::BTreeMap;

use super::history::{History, State};
use super::leases::GrantedLeases;
use crate::{
    ATOMIC_BYTES_MAX, AtomicEffect, AtomicOperation, Conflict, DELETE_RANGE_KEYS_MAX,
    InvalidRequest, Key, KeyRange, KeyValue, LeaseId, Operation, OperationResult, ReadConflict,
    Rejection, Revision, SCAN_BYTES_MAX, SCAN_RESULTS_MAX, Transaction, TransactionOutcome, Value,
    Versionstamp,
};

/// Runs a transaction on a copy of the current state and keeps the copy.
pub(super) fn execute(
    history: &mut History,
    leases: &mut GrantedLeases,
    transaction: &Transaction,
) -> Result<TransactionOutcome, Rejection> {
    transaction.validate()?;
    let before = history.state_at(history.revision());
    for conflict in &transaction.read_conflicts {
        check(history, &before, conflict)?;
    }
    let succeeded =
        transaction.compares.iter().all(|compare| compare.holds(before.get(&compare.key)));
    let operations = if succeeded { &transaction.success } else { &transaction.failure };
    check_leases(leases, operations)?;
    let effects = Effects::of(&before, history.revision().next(), leases, operations);
    effects.check_limits(operations, leases, &before)?;
    let results = effects.commit(history, leases, &before);
    Ok(TransactionOutcome { revision: history.revision(), succeeded, results })
}

/// Runs operations whose transaction has passed its checks earlier.
pub(super) fn finish(history: &mut History, leases: &mut GrantedLeases, operations: &[Operation]) {
    let before = history.state_at(history.revision());
    let effects = Effects::of(&before, history.revision().next(), leases, operations);
    effects.commit(history, leases, &before);
}

/// Checks that nothing has changed of what was read.
pub(super) fn check_all(history: &History, conflicts: &[ReadConflict]) -> Result<(), Rejection> {
    let state = history.state_at(history.revision());
    conflicts.iter().try_for_each(|conflict| check(history, &state, conflict))
}

/// The effects of operations, computed on a copy.
struct Effects {
    execution: Execution,
    leases: GrantedLeases,
    results: Vec<OperationResult>,
}

impl Effects {
    fn of(
        before: &State,
        revision: Revision,
        leases: &GrantedLeases,
        operations: &[Operation],
    ) -> Self {
        let (state, private) = (before.clone(), BTreeMap::new());
        let mut execution = Execution { state, revision, atomic_bytes: 0, private };
        let steps = operations.iter().enumerate();
        let results = steps.map(|(place, operation)| execution.step(place, operation)).collect();
        let leases = leases.after_transaction(&execution.state, &execution.private);
        Self { execution, leases, results }
    }

    fn check_limits(
        &self,
        operations: &[Operation],
        leases: &GrantedLeases,
        before: &State,
    ) -> Result<(), Rejection> {
        check_limits(operations, &self.results)?;
        let found = self.execution.atomic_bytes;
        InvalidRequest::check_limit("ATOMIC_BYTES_MAX", ATOMIC_BYTES_MAX, found)?;
        self.leases.check_limits(&self.execution.state, leases, before)
    }

    fn commit(
        self,
        history: &mut History,
        leases: &mut GrantedLeases,
        before: &State,
    ) -> Vec<OperationResult> {
        *leases = self.leases;
        history.push(self.execution.revision, before, self.execution.state);
        self.results
    }
}

fn check(history: &History, state: &State, conflict: &ReadConflict) -> Result<(), Rejection> {
    match conflict {
        ReadConflict::Key { key, expected } => {
            let actual = state.get(key).map_or(Revision::ZERO, |entry| entry.mod_revision);
            if actual != *expected {
                let (key, expected) = (key.clone(), *expected);
                return Err(Conflict { key, shard: None, range: None, expected, actual }.into());
            }
        }
        ReadConflict::Range { range, read_revision } => {
            let requested = *read_revision;
            history.check_known_since(requested)?;
            if let Some((key, actual)) = history.changed_after(range, requested) {
                let range = Some(range.clone());
                return Err(
                    Conflict { key, shard: None, range, expected: requested, actual }.into()
                );
            }
        }
    }
    Ok(())
}

/// Every lease that a step names must be in force.
fn check_leases(leases: &GrantedLeases, operations: &[Operation]) -> Result<(), Rejection> {
    operations.iter().try_for_each(|operation| match operation {
        Operation::Put { lease: Some(lease), .. }
        | Operation::PutVersionstamped { lease: Some(lease), .. }
            if !leases.granted.contains_key(lease) =>
        {
            Err(Rejection::NoSuchLease { lease: *lease })
        }
        _ => Ok(()),
    })
}

/// A branch in execution. An entry whose `mod_revision` is this transaction's was changed by it.
struct Execution {
    state: State,
    revision: Revision,
    /// The bytes of values that atomic operations have read.
    atomic_bytes: usize,
    /// The private leases of keys that were given a TTL, with that TTL.
    private: BTreeMap<LeaseId, u64>,
}

impl Execution {
    fn step(&mut self, place: usize, operation: &Operation) -> OperationResult {
        match operation {
            Operation::Put { key, value, lease } => self.put(key, value, *lease),
            Operation::Delete { key } => self.delete(key),
            Operation::DeleteRange { range } => {
                let before = self.state.len();
                self.state.retain(|key, _| !range.contains(key.as_bytes()));
                OperationResult::Deleted { count: (before - self.state.len()) as u64 }
            }
            Operation::Get { key } => OperationResult::Get(self.state.get(key).cloned()),
            Operation::Scan { range, limit } => self.scan(range, *limit as usize),
            Operation::Atomic { key, operation } => self.atomic(key, operation),
            Operation::PutVersionstamped { key, value, position, lease } => {
                let stamp = Versionstamp::of(self.revision);
                let (key, value) = position.fill(key.clone(), value.clone(), stamp);
                self.put(&key, &value, *lease)
            }
            Operation::PutTtl { key, value, ttl_ms } => {
                let lease = LeaseId::private(self.revision, place);
                self.private.insert(lease, *ttl_ms);
                self.put(key, value, Some(lease))
            }
        }
    }

    fn delete(&mut self, key: &Key) -> OperationResult {
        OperationResult::Deleted { count: u64::from(self.state.remove(key).is_some()) }
    }

    fn atomic(&mut self, key: &Key, operation: &AtomicOperation) -> OperationResult {
        let found = self.state.get(key);
        self.atomic_bytes += found.map_or(0, |entry| entry.value.len());
        let lease = found.and_then(|entry| entry.lease);
        match operation.effect(found.map(|entry| &entry.value)) {
            AtomicEffect::Put(value) => self.put(key, &value, lease),
            AtomicEffect::Delete => self.delete(key),
            AtomicEffect::Unchanged => OperationResult::Deleted { count: 0 },
        }
    }

    fn put(&mut self, key: &Key, value: &Value, lease: Option<LeaseId>) -> OperationResult {
        let (version, create_revision) = match self.state.get(key) {
            None => (1, self.revision),
            Some(entry) if entry.mod_revision == self.revision => {
                (entry.version, entry.create_revision)
            }
            Some(entry) => (entry.version + 1, entry.create_revision),
        };
        let entry = KeyValue {
            key: key.clone(),
            value: value.clone(),
            version,
            create_revision,
            mod_revision: self.revision,
            lease,
        };
        self.state.insert(key.clone(), entry);
        OperationResult::Put { version, create_revision }
    }

    fn scan(&self, range: &KeyRange, limit: usize) -> OperationResult {
        let inside = self.state.values().filter(|entry| range.contains(entry.key.as_bytes()));
        let mut entries: Vec<KeyValue> = inside.cloned().collect();
        let more = entries.len() > limit;
        entries.truncate(limit);
        OperationResult::Scan { entries, more }
    }
}

/// Checks, after the execution, how much a transaction read and deleted, step by step, so that the
/// error names the limit that was reached first.
fn check_limits(operations: &[Operation], results: &[OperationResult]) -> Result<(), Rejection> {
    let (mut deleted, mut read, mut bytes) = (0, 0, 0);
    let mut reads = |entry: &KeyValue| {
        read += 1;
        bytes += entry.len_bytes();
        InvalidRequest::check_limit("SCAN_RESULTS_MAX", SCAN_RESULTS_MAX as usize, read)?;
        InvalidRequest::check_limit("SCAN_BYTES_MAX", SCAN_BYTES_MAX, bytes)
    };
    let checked = operations.iter().zip(results).try_for_each(|step| match step {
        (Operation::DeleteRange { .. }, OperationResult::Deleted { count }) => {
            deleted += *count as usize;
            InvalidRequest::check_limit("DELETE_RANGE_KEYS_MAX", DELETE_RANGE_KEYS_MAX, deleted)
        }
        (_, OperationResult::Get(found)) => found.iter().try_for_each(&mut reads),
        (_, OperationResult::Scan { entries, .. }) => entries.iter().try_for_each(&mut reads),
        _ => Ok(()),
    });
    Ok(checked?)
}
