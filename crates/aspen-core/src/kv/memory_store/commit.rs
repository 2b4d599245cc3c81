//! The model of a shard's part in transactions over several shards.

use std::collections::BTreeMap;

use super::Contents;
use super::transaction;
use crate::wording::decided_here;
use crate::{
    ABORT_RECORDS_MAX, Access, COMMIT_RECORDS_MAX, CommitReply, CommitStep, FINISHED_RECORDS_MAX,
    LockHeld, Operation, OperationResult, PREPARED_BYTES_MAX, PREPARED_COUNT_MAX, RANGE_LOCKS_MAX,
    Rejection, Reply, Resolution, Revision, ShardId, Transaction, TransactionId, TransactionPart,
    Versionstamp,
};

/// The shard's record of a transaction.
#[derive(Clone, Debug)]
pub(super) enum Record {
    Prepared {
        coordinator: ShardId,
        lock_ms: u64,
        transaction: Transaction,
    },
    Committed {
        coordinator: ShardId,
        lock_ms: u64,
        participants: Vec<ShardId>,
    },
    /// Committed, and finished by every participant.
    Finished,
    Aborted,
}

/// The shard's records of all transactions over several shards.
#[derive(Clone, Debug, Default)]
pub(super) struct Transactions {
    records: BTreeMap<TransactionId, Record>,
    floor_ms: u64,
    /// What was applied, in the order of revisions.
    parts: Vec<TransactionPart>,
}

impl Transactions {
    /// How many are prepared.
    pub(super) fn prepared(&self) -> usize {
        self.records.values().filter(|record| matches!(record, Record::Prepared { .. })).count()
    }

    /// The oldest transaction whose lock blocks an access.
    pub(super) fn lock_on(&self, wanted: &Access) -> Option<LockHeld> {
        self.records.iter().find_map(|(holder, record)| {
            let Record::Prepared { coordinator, lock_ms, transaction } = record else {
                return None;
            };
            let in_the_way = transaction
                .accesses()
                .any(|lock| lock.span.overlaps(&wanted.span) && lock.mode.excludes(wanted.mode));
            let (holder, coordinator, lock_ms) = (*holder, *coordinator, *lock_ms);
            in_the_way.then_some(LockHeld { holder, coordinator, lock_ms })
        })
    }

    /// Refuses an access to something locked; names the holder for the first such access.
    pub(super) fn check(&self, mut accesses: impl Iterator<Item = Access>) -> Result<(), LockHeld> {
        accesses.find_map(|access| self.lock_on(&access)).map_or(Ok(()), Err)
    }

    /// The wanted ones of the prepared and committed transactions, oldest first.
    pub(super) fn held(&self, wanted: fn(&Record) -> bool) -> impl Iterator<Item = LockHeld> {
        let records = self.records.iter().filter(move |(_, record)| wanted(record));
        records.filter_map(|(holder, record)| match record {
            Record::Prepared { coordinator, lock_ms, .. }
            | Record::Committed { coordinator, lock_ms, .. } => {
                let (coordinator, lock_ms) = (*coordinator, *lock_ms);
                Some(LockHeld { holder: *holder, coordinator, lock_ms })
            }
            Record::Finished | Record::Aborted => None,
        })
    }

    /// The parts with changes after a revision, up to another.
    pub(super) fn parts(&self, after: Revision, through: Revision) -> Vec<TransactionPart> {
        let wanted = |part: &&TransactionPart| {
            part.has_changes && part.revision > after && part.revision <= through
        };
        self.parts.iter().filter(wanted).cloned().collect()
    }

    /// The part of a transaction here; `None` while it is prepared.
    pub(super) fn part_of(&self, id: TransactionId) -> Option<Option<&TransactionPart>> {
        match self.records.get(&id) {
            Some(Record::Prepared { .. }) => None,
            _ => Some(self.parts.iter().find(|part| part.transaction == id)),
        }
    }

    /// Refuses one more prepared transaction when there are too many.
    fn check_room(&self, more: &Transaction) -> Result<(), LockHeld> {
        let parts = || {
            self.records.values().filter_map(|record| match record {
                Record::Prepared { transaction, .. } => Some(transaction),
                _ => None,
            })
        };
        let bytes: usize = parts().map(Transaction::len_bytes).sum();
        let with_ranges = parts().filter(|part| part.range_count() > 0).count();
        let full = parts().count() >= PREPARED_COUNT_MAX
            || bytes + more.len_bytes() > PREPARED_BYTES_MAX
            || (more.range_count() > 0 && with_ranges >= RANGE_LOCKS_MAX);
        let oldest = self.held(|record| matches!(record, Record::Prepared { .. })).next();
        oldest.filter(|_| full).map_or(Ok(()), Err)
    }

    fn check_records(&self) -> Result<(), LockHeld> {
        let mut records = self.held(|record| matches!(record, Record::Committed { .. }));
        let oldest = records.next();
        let full = records.count() + 1 >= COMMIT_RECORDS_MAX;
        oldest.filter(|_| full).map_or(Ok(()), Err)
    }

    fn is_aborted(&self, id: TransactionId) -> bool {
        matches!(self.records.get(&id), Some(Record::Aborted)) || id.begun_ms <= self.floor_ms
    }

    /// Writes an abort record, and drops the oldest when there are too many.
    fn abort(&mut self, id: TransactionId) {
        self.records.insert(id, Record::Aborted);
        self.drop_oldest(ABORT_RECORDS_MAX, |record| matches!(record, Record::Aborted));
    }

    fn drop_oldest(&mut self, limit: usize, wanted: fn(&Record) -> bool) {
        let records = self.records.iter().filter(|(_, record)| wanted(record));
        let records: Vec<TransactionId> = records.map(|(id, _)| *id).collect();
        if let Some(oldest) = records.first().filter(|_| records.len() > limit) {
            self.records.remove(oldest);
            self.floor_ms = self.floor_ms.max(oldest.begun_ms);
        }
    }

    fn forget(&mut self, id: TransactionId, told: bool) {
        match self.records.get(&id) {
            Some(Record::Committed { .. } | Record::Finished) if told => {
                drop(self.records.remove(&id))
            }
            Some(Record::Committed { .. }) => {
                self.records.insert(id, Record::Finished);
                self.drop_oldest(FINISHED_RECORDS_MAX, |record| matches!(record, Record::Finished));
            }
            _ => {}
        }
    }

    fn resolve(&mut self, id: TransactionId, abort: bool) -> Resolution {
        match self.records.get(&id) {
            Some(Record::Committed { participants, .. }) => {
                return Resolution::Committed { participants: participants.clone() };
            }
            Some(Record::Finished) => return Resolution::Committed { participants: Vec::new() },
            Some(Record::Aborted) => return Resolution::Aborted,
            None if id.begun_ms <= self.floor_ms => return Resolution::Unknown,
            Some(Record::Prepared { .. }) | None if !abort => return Resolution::Undecided,
            Some(Record::Prepared { .. }) | None => {}
        }
        self.abort(id);
        Resolution::Aborted
    }
}

impl Contents {
    /// Carries out a step at this time of the group's clock.
    pub(super) fn commit_step(&mut self, step: &CommitStep, time_ms: u64) -> Reply {
        match self.try_commit_step(step, time_ms) {
            Ok(reply) => Reply::Commit(reply),
            Err(rejection) => Reply::Rejected(rejection),
        }
    }

    fn try_commit_step(
        &mut self,
        step: &CommitStep,
        time_ms: u64,
    ) -> Result<CommitReply, Rejection> {
        if step.transaction().is_some() {
            self.leases.check_open()?;
        }
        step.validate_at(time_ms)?;
        if let Some((id, shard, participants)) = step.decides_prepared() {
            return self.decide_prepared(id, shard, participants).map(CommitReply::Resolved);
        }
        match step {
            CommitStep::Prepare { id, coordinator, lock_ms, transaction } => {
                self.prepare(*id, *coordinator, *lock_ms, transaction)
            }
            CommitStep::Decide { id, coordinator, participants, lock_ms, transaction } => {
                let (coordinator, lock_ms) = (*coordinator, *lock_ms);
                let participants = participants.clone();
                let record = Record::Committed { coordinator, lock_ms, participants };
                self.decide(*id, record, transaction)
            }
            CommitStep::Finish { id, commit } => Ok(self.finish(*id, *commit, Vec::new())),
            CommitStep::Resolve { id, abort } => {
                Ok(CommitReply::Resolved(self.transactions.resolve(*id, *abort)))
            }
            CommitStep::Forget { id, told } => {
                self.transactions.forget(*id, *told);
                Ok(CommitReply::Forgotten)
            }
        }
    }

    fn prepare(
        &mut self,
        id: TransactionId,
        coordinator: ShardId,
        lock_ms: u64,
        transaction: &Transaction,
    ) -> Result<CommitReply, Rejection> {
        let held = match self.transactions.records.get(&id) {
            Some(Record::Prepared { transaction, .. }) => Some(transaction.clone()),
            Some(_) => return Err(decided_here()),
            None => None,
        };
        if let Some(held) = held {
            return Ok(CommitReply::Prepared { results: self.expected_results(&held)? });
        }
        self.transactions.check_room(transaction)?;
        self.transactions.check(transaction.accesses())?;
        let results = self.expected_results(transaction)?;
        let transaction = transaction.clone();
        let record = Record::Prepared { coordinator, lock_ms, transaction };
        self.transactions.records.insert(id, record);
        Ok(CommitReply::Prepared { results })
    }

    /// The results that a transaction's operations would have at present, computed on a copy.
    fn expected_results(
        &self,
        transaction: &Transaction,
    ) -> Result<Vec<OperationResult>, Rejection> {
        let (mut history, mut leases) = (self.history.clone(), self.leases.clone());
        let revision = history.revision().next();
        let outcome = transaction::execute(&mut history, &mut leases, transaction)?;
        let mut results = outcome.results;
        results.iter_mut().for_each(|result| result.hide_revision(revision));
        Ok(results)
    }

    fn decide(
        &mut self,
        id: TransactionId,
        record: Record,
        transaction: &Transaction,
    ) -> Result<CommitReply, Rejection> {
        match self.transactions.records.get(&id) {
            Some(Record::Committed { participants, .. }) => {
                let participants = participants.clone();
                return Ok(CommitReply::Resolved(Resolution::Committed { participants }));
            }
            Some(Record::Finished) => {
                let participants = Vec::new();
                return Ok(CommitReply::Resolved(Resolution::Committed { participants }));
            }
            Some(Record::Prepared { .. }) => return Err(decided_here()),
            _ if self.transactions.is_aborted(id) => {
                return Err(Rejection::Aborted { floor_ms: self.transactions.floor_ms });
            }
            _ => {}
        }
        self.transactions.check_records()?;
        self.transactions.check(transaction.accesses())?;
        let before = self.history.revision();
        let outcome = transaction::execute(&mut self.history, &mut self.leases, transaction)?;
        if let Record::Committed { coordinator, participants, .. } = &record {
            self.note_part(id, *coordinator, participants.clone(), before);
        }
        self.transactions.records.insert(id, record);
        Ok(CommitReply::Decided(outcome))
    }

    fn decide_prepared(
        &mut self,
        id: TransactionId,
        shard: ShardId,
        participants: Vec<ShardId>,
    ) -> Result<Resolution, Rejection> {
        let (coordinator, lock_ms) = match self.transactions.records.get(&id) {
            Some(Record::Committed { .. } | Record::Finished) => {
                return Ok(self.transactions.resolve(id, false));
            }
            Some(Record::Prepared { coordinator, .. }) if *coordinator != shard => {
                return Err(decided_here());
            }
            Some(Record::Prepared { coordinator, lock_ms, .. })
                if !self.transactions.is_aborted(id) =>
            {
                (*coordinator, *lock_ms)
            }
            _ => return Err(Rejection::Aborted { floor_ms: self.transactions.floor_ms }),
        };
        self.transactions.check_records()?;
        self.finish(id, true, participants.clone());
        let record = Record::Committed { coordinator, lock_ms, participants };
        self.transactions.records.insert(id, record);
        Ok(self.transactions.resolve(id, false))
    }

    fn finish(&mut self, id: TransactionId, commit: bool, others: Vec<ShardId>) -> CommitReply {
        if matches!(self.transactions.records.get(&id), Some(Record::Prepared { .. }))
            && let Some(Record::Prepared { transaction, coordinator, .. }) =
                self.transactions.records.remove(&id)
            && commit
        {
            let before = self.history.revision();
            let revision = before.next();
            let operations = transaction.success.into_iter();
            let operations: Vec<Operation> =
                operations.map(|operation| self.without_ended_lease(operation, revision)).collect();
            transaction::finish(&mut self.history, &mut self.leases, &operations);
            self.note_part(id, coordinator, others, before);
        }
        CommitReply::Finished { revision: self.history.revision() }
    }

    /// Adds what was applied of a transaction since a revision to the list.
    fn note_part(
        &mut self,
        transaction: TransactionId,
        deciding_shard: ShardId,
        participants: Vec<ShardId>,
        before: Revision,
    ) {
        let revision = self.history.revision();
        let has_changes = revision > before;
        let part =
            TransactionPart { revision, transaction, deciding_shard, participants, has_changes };
        self.transactions.parts.push(part);
    }

    /// Turns a put whose lease has ended since the prepare into a delete: the key ended with the
    /// lease.
    fn without_ended_lease(&self, operation: Operation, revision: Revision) -> Operation {
        let ended = |lease| !self.leases.granted.contains_key(&lease);
        match operation {
            Operation::Put { key, lease: Some(lease), .. } if ended(lease) => {
                Operation::Delete { key }
            }
            Operation::PutVersionstamped { key, value, position, lease: Some(lease) }
                if ended(lease) =>
            {
                let (key, _) = position.fill(key, value, Versionstamp::of(revision));
                Operation::Delete { key }
            }
            operation => operation,
        }
    }
}
