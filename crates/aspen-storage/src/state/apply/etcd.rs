//! The commands of the etcd keyspace. A transaction's chosen path becomes a list of operations.

use aspen_core::etcd::{Condition, EtcdCommand, Keys, Step, TxnOutcome};
use aspen_core::{
    DELETE_RANGE_KEYS_MAX, InvalidRequest, Key, KeyValue, LeaseId, Operation, Rejection, Reply,
    Revision, Value, wording,
};
use bytes::Bytes;

use super::delete_budget::DeleteBudget;
use super::leases::LeaseEffects;
use super::overlay::Overlay;
use super::transaction::{self, Refusal};
use crate::state::{GroupState, StateError, Tables};

/// How many keys the range comparisons of a transaction may visit. All other writes wait for them.
const COMPARE_KEYS_MAX: usize = DELETE_RANGE_KEYS_MAX;

pub(super) fn apply<T: Tables + ?Sized>(
    tables: &mut T,
    command: EtcdCommand,
    deletes: DeleteBudget,
) -> Result<Reply, StateError> {
    let group = tables.group_mut();
    group.revision = group.revision.max(group.horizon.next());
    let applied = match command {
        EtcdCommand::Txn(steps) => {
            txn(tables, steps, deletes).map(|it| Reply::Transaction(it.into()))
        }
        EtcdCommand::Compact(revision) => compact(tables, revision),
        EtcdCommand::RevokeWithin(lease, allowed) => {
            match tables.leased(lease, usize::MAX)?.iter().all(|it| allowed.contains(it.as_bytes()))
            {
                true => Ok(super::leases::revoke(tables, lease)?),
                false => Err(wording::permission_denied().into()),
            }
        }
    };
    match applied {
        Ok(reply) => Ok(reply),
        Err(Refusal::Rejected(rejection)) => Ok(Reply::Rejected(rejection)),
        Err(Refusal::Failed(error)) => Err(error),
    }
}

fn compact<T: Tables + ?Sized>(tables: &mut T, revision: Revision) -> Result<Reply, Refusal> {
    let horizon = Revision::new(revision.get().saturating_sub(1));
    if tables.group().horizon > Revision::ZERO {
        check_revision(tables.group(), horizon)?;
    }
    check_revision(tables.group(), horizon.next())?;
    Ok(super::compact(tables, horizon)?)
}

pub(super) fn defragment<T: Tables + ?Sized>(
    tables: &mut T,
    revision: Revision,
) -> Result<Reply, StateError> {
    let group = tables.group_mut();
    if group.revision != revision || group.horizon.next() != revision {
        return Ok(Reply::Compacted { horizon: group.horizon });
    }
    group.revision = revision.next();
    super::compact(tables, revision)
}

fn txn<T: Tables + ?Sized>(
    tables: &mut T,
    steps: Vec<Step>,
    deletes: DeleteBudget,
) -> Result<TxnOutcome, Refusal> {
    let before = tables.group().revision;
    let (succeeded, operations) = choose_path(tables, steps)?;
    let (_, overlay) = transaction::run_branch(tables, operations, deletes)?;
    let effects = LeaseEffects::of(&tables.group().leases, &overlay)?;
    transaction::commit(tables, overlay, effects)?;
    Ok(TxnOutcome { before, after: tables.group().revision, succeeded })
}

/// Returns whether the first conditions held, and the operations on the path.
fn choose_path<T: Tables + ?Sized>(
    tables: &T,
    steps: Vec<Step>,
) -> Result<(bool, Vec<Operation>), Refusal> {
    let (mut succeeded, mut operations) = (None, Vec::new());
    let (mut skipped, mut visited) = (0, 0);
    // etcd reports a failed put before a failed read, whatever their order.
    let mut reads = Ok(());
    for step in steps {
        match step {
            _ if skipped > 0 => skipped -= 1,
            Step::If { conditions, skip } => {
                let mut all_hold = true;
                for condition in &conditions {
                    all_hold = all_hold && holds(tables, condition, &mut visited)?;
                }
                succeeded.get_or_insert(all_hold);
                skipped = if all_hold { 0 } else { skip };
            }
            Step::Skip(skip) => skipped = skip,
            Step::Put { key, value, lease } => operations.push(put(tables, key, value, lease)?),
            Step::Delete(Keys::One(key)) => operations.push(Operation::Delete { key }),
            Step::Delete(Keys::Range(range)) => operations.push(Operation::DeleteRange { range }),
            Step::CheckLease(lease) => check_lease(tables.group(), lease)?,
            Step::CheckRevision(at) => reads = reads.and(check_revision(tables.group(), at)),
        }
    }
    reads?;
    Ok((succeeded.unwrap_or(true), operations))
}

fn holds<T: Tables + ?Sized>(
    tables: &T,
    condition: &Condition,
    visited: &mut usize,
) -> Result<bool, Refusal> {
    let range = match &condition.keys {
        Keys::One(key) => {
            return Ok(condition.holds(get(tables, key, condition.needs_value())?.as_ref()));
        }
        Keys::Range(range) => range,
    };
    let (unchanged, visited_before) = (Overlay::new(tables.group().revision), *visited);
    let mut entries = unchanged.scan(tables, range, COMPARE_KEYS_MAX);
    while let Some(entry) = entries.next()? {
        *visited += 1;
        InvalidRequest::check_limit("COMPARE_KEYS_MAX", COMPARE_KEYS_MAX, *visited)?;
        if !condition.holds(Some(&entry)) {
            return Ok(false);
        }
    }
    Ok(*visited > visited_before || condition.holds(None))
}

/// Reads a key. Without its value, it is usually found in memory.
fn get<T: Tables + ?Sized>(
    tables: &T,
    key: &Key,
    with_value: bool,
) -> Result<Option<KeyValue>, StateError> {
    if with_value {
        return Ok(tables.latest(key)?.and_then(|version| version.to_key_value(key)));
    }
    Ok(tables.latest_summary(key)?.and_then(|summary| {
        let (key, value, lease) = (key.clone(), Value::default(), summary.lease);
        let ((version, create_revision), mod_revision) = (summary.live?, summary.mod_revision);
        Some(KeyValue { key, value, version, create_revision, mod_revision, lease })
    }))
}

fn put<T: Tables + ?Sized>(
    tables: &T,
    key: Key,
    value: Option<Bytes>,
    lease: Option<LeaseId>,
) -> Result<Operation, Refusal> {
    let current = |with_value| {
        let missing = || Refusal::from(wording::key_not_found());
        get(tables, &key, with_value)?.ok_or_else(missing)
    };
    let value = match value {
        Some(bytes) => Value::stored(bytes)?,
        None => current(true)?.value,
    };
    let lease = match lease {
        Some(LeaseId::UNCHOSEN) => None,
        Some(lease) => check_lease(tables.group(), lease).map(|()| Some(lease))?,
        None => current(false)?.lease,
    };
    Ok(Operation::Put { key, value, lease })
}

fn check_lease(group: &GroupState, lease: LeaseId) -> Result<(), Rejection> {
    if group.leases.contains_key(&lease) { Ok(()) } else { Err(Rejection::NoSuchLease { lease }) }
}

fn check_revision(group: &GroupState, requested: Revision) -> Result<(), Rejection> {
    if requested <= group.horizon {
        return Err(Rejection::Compacted { requested, horizon: group.horizon.next() });
    }
    if requested > group.revision {
        return Err(Rejection::FutureRevision { requested, current: group.revision });
    }
    Ok(())
}
