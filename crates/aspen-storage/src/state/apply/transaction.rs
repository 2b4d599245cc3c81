//! The execution of a transaction: read conflicts, compares, then the chosen branch.

use aspen_core::{
    ATOMIC_BYTES_MAX, AtomicEffect, AtomicOperation, Compare, Conflict, DELETE_RANGE_KEYS_MAX,
    InvalidRequest, Key, KeyRange, KeyValue, LeaseId, Operation, OperationResult, Rejection, Reply,
    Transaction, TransactionOutcome, Value, Versionstamp, runtime,
};

use super::conflicts;
use super::delete_budget::DeleteBudget;
use super::leases::{self, LeaseEffects};
use super::overlay::Overlay;
use super::results::ReadBudget;
use crate::state::{StateError, Tables};

/// Why a transaction has no effect: it is rejected, or the tables fail.
pub(super) enum Refusal {
    /// The reply.
    Rejected(Rejection),
    /// There is no reply.
    Failed(StateError),
}

impl From<Rejection> for Refusal {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

impl From<Conflict> for Refusal {
    fn from(conflict: Conflict) -> Self {
        Self::Rejected(conflict.into())
    }
}

impl From<InvalidRequest> for Refusal {
    fn from(error: InvalidRequest) -> Self {
        Self::Rejected(error.into())
    }
}

impl From<StateError> for Refusal {
    fn from(error: StateError) -> Self {
        Self::Failed(error)
    }
}

/// Applies a transaction.
pub(super) fn apply<T: Tables + ?Sized>(
    tables: &mut T,
    transaction: Transaction,
) -> Result<Reply, StateError> {
    match run(tables, transaction) {
        Ok(outcome) => Ok(Reply::Transaction(outcome)),
        Err(Refusal::Rejected(rejection)) => Ok(Reply::Rejected(rejection)),
        Err(Refusal::Failed(error)) => Err(error),
    }
}

fn run<T: Tables + ?Sized>(
    tables: &mut T,
    transaction: Transaction,
) -> Result<TransactionOutcome, Refusal> {
    // The proposer has checked it, but a hostile client may be its own proposer.
    transaction.validate()?;
    tables.group().transactions.locks().check(transaction.accesses()).map_err(Rejection::from)?;
    execute(tables, transaction)
}

/// Runs a transaction that meets no locks.
pub(super) fn execute<T: Tables + ?Sized>(
    tables: &mut T,
    transaction: Transaction,
) -> Result<TransactionOutcome, Refusal> {
    let DryRun { succeeded, results, overlay } = dry_run(tables, transaction)?;
    let effects = LeaseEffects::of(&tables.group().leases, &overlay)?;
    commit(tables, overlay, effects)?;
    Ok(TransactionOutcome { revision: tables.group().revision, succeeded, results })
}

/// The result of a dry run.
pub(super) struct DryRun {
    pub(super) succeeded: bool,
    pub(super) results: Vec<OperationResult>,
    pub(super) overlay: Overlay,
}

/// Checks a transaction and runs it without changing the tables.
pub(super) fn dry_run<T: Tables + ?Sized>(
    tables: &T,
    transaction: Transaction,
) -> Result<DryRun, Refusal> {
    conflicts::check(tables, &transaction.read_conflicts)?;
    let succeeded = compares_hold(tables, &transaction.compares)?;
    let operations = if succeeded { transaction.success } else { transaction.failure };
    leases::check(tables.group(), &operations)?;
    let (results, overlay) = run_branch(tables, operations, DeleteBudget::ORDINARY)?;
    Ok(DryRun { succeeded, results, overlay })
}

pub(super) fn run_branch<T: Tables + ?Sized>(
    tables: &T,
    operations: Vec<Operation>,
    deletes: DeleteBudget,
) -> Result<(Vec<OperationResult>, Overlay), Refusal> {
    let mut branch = Branch::new(tables, deletes);
    let results = operations
        .into_iter()
        .map(|operation| branch.run(operation))
        .collect::<Result<Vec<_>, _>>()?;
    Ok((results, branch.overlay))
}

/// Applies operations that were prepared: a dry run has checked them, and their locks have kept its
/// result valid, so that they cannot be rejected. Leases may exceed their limits by what was
/// prepared.
pub(super) fn apply_prepared<T: Tables + ?Sized>(
    tables: &mut T,
    operations: Vec<Operation>,
) -> Result<(), StateError> {
    let overlay = match run_branch(tables, operations, DeleteBudget::ORDINARY) {
        Ok((_, overlay)) => overlay,
        Err(Refusal::Failed(error)) => return Err(error),
        Err(Refusal::Rejected(rejection)) => {
            let detail = format!("a prepared transaction cannot be carried out: {rejection}");
            return Err(StateError::Corrupt(detail));
        }
    };
    let effects = LeaseEffects::unchecked(&tables.group().leases, &overlay);
    commit(tables, overlay, effects)
}

fn compares_hold<T: Tables + ?Sized>(tables: &T, compares: &[Compare]) -> Result<bool, StateError> {
    for compare in compares {
        let current = tables.latest(&compare.key)?;
        let current = current.and_then(|version| version.to_key_value(&compare.key));
        if !compare.holds(current.as_ref()) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The revision advances only when something changed, so that revisions count changes.
pub(super) fn commit<T: Tables + ?Sized>(
    tables: &mut T,
    overlay: Overlay,
    effects: LeaseEffects,
) -> Result<(), StateError> {
    if overlay.changes.is_empty() {
        return Ok(());
    }
    debug_assert_eq!(overlay.revision, tables.group().revision.next());
    tables.commit(overlay.revision, overlay.changes)?;
    tables.group_mut().revision = overlay.revision;
    effects.apply(&mut tables.group_mut().leases);
    Ok(())
}

/// A running branch.
struct Branch<'a, T: ?Sized> {
    tables: &'a T,
    overlay: Overlay,
    read: ReadBudget,
    range_deletes: DeleteBudget,
    /// Bytes of the values that atomic operations have read.
    atomic_bytes: usize,
    /// How many operations have begun.
    steps: usize,
}

impl<'a, T: Tables + ?Sized> Branch<'a, T> {
    fn new(tables: &'a T, range_deletes: DeleteBudget) -> Self {
        Self {
            tables,
            overlay: Overlay::new(tables.group().revision.next()),
            read: ReadBudget::default(),
            range_deletes,
            atomic_bytes: 0,
            steps: 0,
        }
    }

    fn run(&mut self, operation: Operation) -> Result<OperationResult, Refusal> {
        let place = self.steps;
        self.steps += 1;
        match operation {
            Operation::Put { key, lease, .. } if runtime::planted("applies-differently") => {
                Ok(self.put(key, Value::default(), lease)?)
            }
            Operation::Put { key, value, lease } => Ok(self.put(key, value, lease)?),
            Operation::Delete { key } => Ok(self.delete(key)?),
            Operation::DeleteRange { range } => self.delete_range(&range),
            Operation::Get { key } => self.get(key),
            Operation::Scan { range, limit } => self.scan(&range, limit as usize),
            Operation::Atomic { key, operation } => self.atomic(key, &operation),
            Operation::PutVersionstamped { key, value, position, lease } => {
                let stamp = Versionstamp::of(self.overlay.revision);
                let (key, value) = position.fill(key, value, stamp);
                Ok(self.put(key, value, lease)?)
            }
            Operation::PutTtl { key, value, ttl_ms } => {
                let lease = LeaseId::private(self.overlay.revision, place);
                self.overlay.private.insert(lease, ttl_ms);
                Ok(self.put(key, value, Some(lease))?)
            }
        }
    }

    fn put(
        &mut self,
        key: Key,
        value: Value,
        lease: Option<LeaseId>,
    ) -> Result<OperationResult, StateError> {
        let (version, create_revision) = self.overlay.put(self.tables, key, value, lease)?;
        Ok(OperationResult::Put { version, create_revision })
    }

    fn delete(&mut self, key: Key) -> Result<OperationResult, StateError> {
        let existed = self.overlay.delete(self.tables, key)?;
        Ok(OperationResult::Deleted { count: u64::from(existed) })
    }

    fn atomic(
        &mut self,
        key: Key,
        operation: &AtomicOperation,
    ) -> Result<OperationResult, Refusal> {
        let (value, lease) = match self.overlay.get(self.tables, &key)? {
            Some(found) => (Some(found.value), found.lease),
            None => (None, None),
        };
        self.atomic_bytes += value.as_ref().map_or(0, Value::len);
        InvalidRequest::check_limit("ATOMIC_BYTES_MAX", ATOMIC_BYTES_MAX, self.atomic_bytes)?;
        Ok(match operation.effect(value.as_ref()) {
            AtomicEffect::Put(value) => self.put(key, value, lease)?,
            AtomicEffect::Delete => self.delete(key)?,
            AtomicEffect::Unchanged => OperationResult::Deleted { count: 0 },
        })
    }

    fn get(&mut self, key: Key) -> Result<OperationResult, Refusal> {
        let found = self.overlay.get(self.tables, &key)?;
        found.iter().try_for_each(|entry| self.read.charge(entry))?;
        Ok(OperationResult::Get(found))
    }

    fn scan(&mut self, range: &KeyRange, limit: usize) -> Result<OperationResult, Refusal> {
        let mut entries: Vec<KeyValue> = Vec::new();
        let mut merged = self.overlay.scan(self.tables, range, limit.saturating_add(1));
        while let Some(entry) = merged.next()? {
            if entries.len() == limit {
                return Ok(OperationResult::Scan { entries, more: true });
            }
            self.read.charge(&entry)?;
            entries.push(entry);
        }
        Ok(OperationResult::Scan { entries, more: false })
    }

    fn delete_range(&mut self, range: &KeyRange) -> Result<OperationResult, Refusal> {
        let mut found = Vec::new();
        let mut merged =
            self.overlay.scan(self.tables, range, DELETE_RANGE_KEYS_MAX).without_values();
        while let Some(entry) = merged.next()? {
            self.range_deletes.charge(&entry.key)?;
            found.push((entry.key, entry.lease));
        }
        let count = found.len() as u64;
        for (key, lease) in found {
            self.overlay.delete_existing(self.tables, key, lease)?;
        }
        Ok(OperationResult::Deleted { count })
    }
}
