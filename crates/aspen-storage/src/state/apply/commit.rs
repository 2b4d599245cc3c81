//! The steps of transactions over several shards; `docs/protocol/commit.md` explains them.

use aspen_core::{
    Access, CommitReply, CommitStep, InvalidRequest, Operation, OperationResult, RANGE_LOCKS_MAX,
    ReadConflict, Rejection, Reply, Resolution, Revision, ShardId, Transaction, TransactionId,
    TransactionPart, Validation, Versionstamp, runtime, wording,
};

use super::transaction::{self, DryRun, Refusal};
use super::{conflicts, leases::LeaseEffects};
use crate::state::transactions::{CommitRecord, RangeLimit};
use crate::state::{Prepared, StateError, Tables, TransactionState};

/// Carries out a step.
pub(super) fn apply<T: Tables + ?Sized>(
    tables: &mut T,
    step: CommitStep,
    rule: RangeLimit,
) -> Result<Reply, StateError> {
    to_reply(run(tables, step, rule))
}

/// Commits a transaction that this shard has prepared and also decides.
pub(super) fn decide_prepared<T: Tables + ?Sized>(
    tables: &mut T,
    id: TransactionId,
    coordinator: ShardId,
    participants: Vec<ShardId>,
) -> Result<Reply, StateError> {
    let committed = commit_prepared(tables, id, coordinator, participants);
    to_reply(committed.map(|()| CommitReply::Resolved(resolve(tables, id, false))))
}

fn to_reply(result: Result<CommitReply, Refusal>) -> Result<Reply, StateError> {
    match result {
        Ok(reply) => Ok(Reply::Commit(reply)),
        Err(Refusal::Rejected(rejection)) => Ok(Reply::Rejected(rejection)),
        Err(Refusal::Failed(error)) => Err(error),
    }
}

fn run<T: Tables + ?Sized>(
    tables: &mut T,
    step: CommitStep,
    rule: RangeLimit,
) -> Result<CommitReply, Refusal> {
    step.validate_at(tables.group().clock_ms)?;
    match step {
        CommitStep::Prepare { id, coordinator, lock_ms, transaction } => {
            if rule == RangeLimit::Ranges {
                let ranges = transaction.range_count();
                InvalidRequest::check_limit("RANGE_LOCKS_MAX", RANGE_LOCKS_MAX, ranges)?;
            }
            prepare(tables, id, Prepared { coordinator, lock_ms, transaction }, rule)
        }
        CommitStep::Decide { id, coordinator, participants, lock_ms, transaction } => {
            decide(tables, id, CommitRecord { coordinator, lock_ms, participants }, transaction)
        }
        CommitStep::Finish { id, commit } => Ok(finish(tables, id, commit, Vec::new())?),
        CommitStep::Resolve { id, abort } => Ok(CommitReply::Resolved(resolve(tables, id, abort))),
        CommitStep::Forget { id, told } => {
            tables.group_mut().transactions.forget(id, told);
            Ok(CommitReply::Forgotten)
        }
    }
}

/// Checks reads as a prepare would, and locks nothing. Only the locks of the replica's first
/// `prepares` count.
///
/// # Errors
/// When the tables fail.
pub fn validate<T: Tables + ?Sized>(
    tables: &T,
    reads: &[ReadConflict],
    prepares: u64,
) -> Result<Validation, StateError> {
    let locks = tables.group().transactions.locks();
    let locks = locks.check_first(prepares, reads.iter().map(Access::of_conflict));
    let checked = locks.map_err(|held| Refusal::from(Rejection::from(held)));
    match checked.and_then(|()| conflicts::check(tables, reads)) {
        Ok(()) => Ok(Validation::Unchanged),
        Err(Refusal::Rejected(rejection)) => Ok(Validation::Refused(rejection)),
        Err(Refusal::Failed(error)) => Err(error),
    }
}

fn prepare<T: Tables + ?Sized>(
    tables: &mut T,
    id: TransactionId,
    prepared: Prepared,
    rule: RangeLimit,
) -> Result<CommitReply, Refusal> {
    let transactions = &tables.group().transactions;
    match transactions.get(&id) {
        Some(TransactionState::Prepared(held)) => {
            let results = expected_results(tables, held.transaction.clone())?;
            return Ok(CommitReply::Prepared { results });
        }
        Some(_) => return Err(wording::decided_here().into()),
        None => {}
    }
    transactions.check_room(id, &prepared.transaction, rule).map_err(Rejection::from)?;
    transactions.locks().check(prepared.transaction.accesses()).map_err(Rejection::from)?;
    let results = expected_results(tables, prepared.transaction.clone())?;
    tables.group_mut().transactions.prepare(id, prepared);
    Ok(CommitReply::Prepared { results })
}

/// What a transaction's operations answer once it is committed, which its locks guarantee; the
/// revision that it will have is not known yet.
fn expected_results<T: Tables + ?Sized>(
    tables: &T,
    transaction: Transaction,
) -> Result<Vec<OperationResult>, Refusal> {
    let DryRun { mut results, overlay, .. } = transaction::dry_run(tables, transaction)?;
    LeaseEffects::of(&tables.group().leases, &overlay)?;
    results.iter_mut().for_each(|result| result.hide_revision(overlay.revision));
    Ok(results)
}

fn decide<T: Tables + ?Sized>(
    tables: &mut T,
    id: TransactionId,
    record: CommitRecord,
    transaction: Transaction,
) -> Result<CommitReply, Refusal> {
    let transactions = &tables.group().transactions;
    match transactions.get(&id) {
        Some(TransactionState::Committed(record)) => {
            let participants = record.participants.clone();
            return Ok(CommitReply::Resolved(Resolution::Committed { participants }));
        }
        Some(TransactionState::Finished) => {
            let participants = Vec::new();
            return Ok(CommitReply::Resolved(Resolution::Committed { participants }));
        }
        Some(TransactionState::Prepared(_)) => return Err(wording::decided_here().into()),
        _ if transactions.is_aborted(id) => {
            return Err(Rejection::Aborted { floor_ms: transactions.floor_ms_of(id) }.into());
        }
        _ => {}
    }
    transactions.check_records(id).map_err(Rejection::from)?;
    transactions.locks().check(transaction.accesses()).map_err(Rejection::from)?;
    let before = tables.group().revision;
    let outcome = transaction::execute(tables, transaction)?;
    note_part(tables, id, record.coordinator, record.participants.clone(), before);
    tables.group_mut().transactions.commit(id, record);
    Ok(CommitReply::Decided(outcome))
}

fn commit_prepared<T: Tables + ?Sized>(
    tables: &mut T,
    id: TransactionId,
    coordinator: ShardId,
    participants: Vec<ShardId>,
) -> Result<(), Refusal> {
    let transactions = &tables.group().transactions;
    let record = match transactions.get(&id) {
        Some(TransactionState::Committed(_) | TransactionState::Finished) => return Ok(()),
        // Resolvers would ask the other shard, and never clear a record here.
        Some(TransactionState::Prepared(held)) if held.coordinator != coordinator => {
            return Err(wording::decided_here().into());
        }
        // Below the floor, a participant may have been told to abort before the prepare arrived.
        Some(TransactionState::Prepared(held))
            if !transactions.is_aborted(id) || runtime::planted("decide-below-floor") =>
        {
            CommitRecord { coordinator, lock_ms: held.lock_ms, participants }
        }
        _ => return Err(Rejection::Aborted { floor_ms: transactions.floor_ms_of(id) }.into()),
    };
    transactions.check_records(id).map_err(Rejection::from)?;
    finish(tables, id, true, record.participants.clone())?;
    tables.group_mut().transactions.commit(id, record);
    Ok(())
}

/// Applies or discards a prepared part. Only the deciding shard lists `participants`.
fn finish<T: Tables + ?Sized>(
    tables: &mut T,
    id: TransactionId,
    commit: bool,
    participants: Vec<ShardId>,
) -> Result<CommitReply, StateError> {
    let transactions = &mut tables.group_mut().transactions;
    let held = match transactions.get(&id) {
        Some(TransactionState::Prepared(held)) => Some(held.clone()),
        _ => None,
    };
    if let Some(held) = held {
        transactions.remove(id);
        if commit {
            let before = tables.group().revision;
            let operations = without_ended_leases(tables, held.transaction.success.clone());
            transaction::apply_prepared(tables, operations)?;
            note_part(tables, id, held.coordinator, participants, before);
        }
    }
    Ok(CommitReply::Finished { revision: tables.group().revision })
}

/// Lists what was applied of a transaction since a revision, for watches.
fn note_part<T: Tables + ?Sized>(
    tables: &mut T,
    transaction: TransactionId,
    deciding_shard: ShardId,
    participants: Vec<ShardId>,
    before: Revision,
) {
    let group = tables.group_mut();
    let (revision, has_changes) = (group.revision, group.revision > before);
    debug_assert!(revision == before || revision == before.next(), "a part is one revision");
    group.transactions.add_part(TransactionPart {
        revision,
        transaction,
        deciding_shard,
        participants,
        has_changes,
    });
}

/// Turns puts whose lease has ended since they were prepared into deletions: the end of a lease
/// deletes its keys.
fn without_ended_leases<T: Tables + ?Sized>(
    tables: &T,
    operations: Vec<Operation>,
) -> Vec<Operation> {
    let stamp = Versionstamp::of(tables.group().revision.next());
    let ended = |lease| !tables.group().leases.contains_key(&lease);
    let remains = |operation| match operation {
        Operation::Put { key, lease: Some(lease), .. } if ended(lease) => Operation::Delete { key },
        Operation::PutVersionstamped { key, value, position, lease: Some(lease) }
            if ended(lease) =>
        {
            Operation::Delete { key: position.fill(key, value, stamp).0 }
        }
        operation => operation,
    };
    operations.into_iter().map(remains).collect()
}

fn resolve<T: Tables + ?Sized>(tables: &mut T, id: TransactionId, abort: bool) -> Resolution {
    let transactions = &mut tables.group_mut().transactions;
    match transactions.get(&id) {
        Some(TransactionState::Committed(record)) => {
            return Resolution::Committed { participants: record.participants.clone() };
        }
        Some(TransactionState::Finished) => {
            return Resolution::Committed { participants: Vec::new() };
        }
        Some(TransactionState::Aborted) => return Resolution::Aborted,
        None if id.begun_ms <= transactions.floor_ms_of(id) => return Resolution::Unknown,
        Some(TransactionState::Prepared(_)) | None if !abort => return Resolution::Undecided,
        Some(TransactionState::Prepared(_)) | None => {}
    }
    // This also discards a part that is prepared here.
    transactions.abort(id);
    Resolution::Aborted
}
