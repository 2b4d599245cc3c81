//! The records that a group keeps of transactions over several shards.

mod quotas;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

use aspen_core::access::TicketTag;
use aspen_core::runtime::limit;
use aspen_core::{
    ABORT_RECORDS_MAX, COMMIT_RECORDS_MAX, FINISHED_RECORDS_MAX, LockHeld, PREPARED_BYTES_MAX,
    PREPARED_COUNT_MAX, PartState, PartsReply, PartsRequest, RANGE_LOCKS_MAX, Revision, ShardId,
    Transaction, TransactionId, TransactionPart,
};
use serde::{Deserialize, Serialize};

use self::quotas::Quotas;
use super::{LockTable, PartTable, Prepared, StateError};

/// A commit record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitRecord {
    /// The shard of this group.
    pub coordinator: ShardId,
    /// How long its coordinator has to finish it before others do, in milliseconds.
    pub lock_ms: u64,
    /// The shards that must finish it.
    pub participants: Vec<ShardId>,
}

/// The record of one transaction. Disks and snapshots hold its encoding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransactionState {
    /// It waits for the outcome.
    Prepared(Arc<Prepared>),
    /// It was committed here.
    Committed(Arc<CommitRecord>),
    /// It was aborted here.
    Aborted,
    /// It was committed here, and every participant has finished it.
    Finished,
}

/// What [`RANGE_LOCKS_MAX`] counts. The log entry of a prepare says which rule applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RangeLimit {
    /// Every range, as up to version 0.1.4.
    Ranges,
    /// Every transaction that locks ranges.
    Transactions,
}

impl RangeLimit {
    /// Returns whether `more` would exceed `limit`, beside `holders` that lock `ranges` in all.
    fn is_exceeded(self, limit: usize, holders: usize, ranges: usize, more: &Transaction) -> bool {
        match (self, more.range_count()) {
            (_, 0) => false,
            (Self::Ranges, more) => ranges + more > limit,
            (Self::Transactions, _) => holders >= limit,
        }
    }
}

/// A transaction after its last change; `None` when its record was removed.
pub type TransactionChange = (TransactionId, Option<TransactionState>);

/// The transactions over several shards by id; it dereferences to that map. What follows from them
/// (locks, totals) is updated with every change and recomputed when they are loaded.
#[derive(Clone, Debug, Default)]
pub struct TransactionTable {
    states: BTreeMap<TransactionId, TransactionState>,
    floor_ms: u64,
    locks: LockTable,
    prepared_bytes: usize,
    aborted: BTreeSet<TransactionId>,
    finished: BTreeSet<TransactionId>,
    quotas: Quotas,
    /// Those that have changed since the last [`TransactionTable::take_changes`].
    changed: BTreeSet<TransactionId>,
    parts: PartTable,
    /// Parts added since the last [`TransactionTable::take_parts`].
    new_parts: Vec<TransactionPart>,
}

/// Changes that were not taken yet are no part of the state. Nor are the parts, which serve watches
/// only: one replica's list may reach further back than another's.
impl PartialEq for TransactionTable {
    fn eq(&self, other: &Self) -> bool {
        (&self.states, self.floor_ms) == (&other.states, other.floor_ms)
    }
}

impl Eq for TransactionTable {}

impl Deref for TransactionTable {
    type Target = BTreeMap<TransactionId, TransactionState>;

    fn deref(&self) -> &Self::Target {
        &self.states
    }
}

impl TransactionTable {
    /// The table of these transactions.
    pub fn load(floor_ms: u64, states: BTreeMap<TransactionId, TransactionState>) -> Self {
        let mut table = Self { floor_ms, ..Self::default() };
        for (id, state) in states {
            table.set(id, state);
        }
        table.changed.clear();
        table.locks.forget_order();
        table
    }

    /// The same table with a list of parts.
    pub(crate) fn with_parts(self, parts: PartTable) -> Self {
        Self { parts, ..self }
    }

    /// The parts that were applied here.
    pub fn parts(&self) -> &PartTable {
        &self.parts
    }

    /// Answers a request for parts, whatever their range.
    pub(super) fn list_parts(&self, request: &PartsRequest) -> Result<PartsReply, StateError> {
        request.validate()?;
        let (parts, through) = self.parts.between(request.after, request.through)?;
        let states = request.transactions.iter().map(|id| self.part_state(*id)).collect();
        Ok(PartsReply { parts, through, states })
    }

    fn part_state(&self, id: TransactionId) -> PartState {
        if let Some(TransactionState::Prepared(_)) = self.states.get(&id) {
            return PartState::Prepared;
        }
        match self.parts.of(id) {
            None => PartState::Unlisted,
            Some(part) => PartState::Applied {
                revision: part.has_changes.then_some(part.revision),
                participants: part.participants.clone(),
            },
        }
    }

    /// Adds a part that was applied.
    pub(super) fn add_part(&mut self, part: TransactionPart) {
        self.parts.add(part.clone());
        self.new_parts.push(part);
    }

    /// Drops the parts up to a revision, whose history is gone.
    pub(super) fn forget_parts(&mut self, horizon: Revision) {
        self.parts.forget(horizon);
    }

    /// The parts added since the last call.
    pub(super) fn take_parts(&mut self) -> Vec<TransactionPart> {
        std::mem::take(&mut self.new_parts)
    }

    /// Every undecided transaction that began at or before this is aborted.
    pub fn floor_ms(&self) -> u64 {
        self.floor_ms
    }

    /// Returns the floor that applies to a transaction: the shard's, or its ticket's if higher.
    pub(super) fn floor_ms_of(&self, id: TransactionId) -> u64 {
        self.quotas.floor(id).map_or(0, |floor| floor.begun_ms).max(self.floor_ms)
    }

    /// The locks of prepared transactions.
    pub fn locks(&self) -> &LockTable {
        &self.locks
    }

    /// Whether a transaction can never be committed here.
    pub fn is_aborted(&self, id: TransactionId) -> bool {
        self.aborted.contains(&id) || id.begun_ms <= self.floor_ms_of(id)
    }

    /// # Errors
    /// Names the oldest prepared transaction when there is no room for one more.
    pub(super) fn check_room(
        &self,
        id: TransactionId,
        more: &Transaction,
        rule: RangeLimit,
    ) -> Result<(), LockHeld> {
        self.blocked_by(self.quotas.blocks_prepare(id, more, rule))?;
        let (locks, range_limit) = (&self.locks, limit("RANGE_LOCKS_MAX", RANGE_LOCKS_MAX, 2));
        let full = locks.len() >= limit("PREPARED_COUNT_MAX", PREPARED_COUNT_MAX, 3)
            || self.prepared_bytes + more.len_bytes() > PREPARED_BYTES_MAX
            || rule.is_exceeded(range_limit, locks.range_holders(), locks.ranges(), more);
        match self.locks.oldest().filter(|_| full) {
            Some(oldest) => Err(oldest),
            None => Ok(()),
        }
    }

    /// # Errors
    /// Names the oldest committed transaction when there is no room for one more record.
    pub(super) fn check_records(&self, id: TransactionId) -> Result<(), LockHeld> {
        self.blocked_by(self.quotas.blocks_commit(id))?;
        let mut records = self.locks.records();
        let full = records.len() >= limit("COMMIT_RECORDS_MAX", COMMIT_RECORDS_MAX, 8);
        records.next().filter(|_| full).map_or(Ok(()), Err)
    }

    fn blocked_by(&self, holder: Option<TransactionId>) -> Result<(), LockHeld> {
        let Some(holder) = holder else { return Ok(()) };
        let (coordinator, lock_ms) = match self.states.get(&holder) {
            Some(TransactionState::Prepared(it)) => (it.coordinator, it.lock_ms),
            Some(TransactionState::Committed(it)) => (it.coordinator, it.lock_ms),
            _ => return Ok(()),
        };
        Err(LockHeld { holder, coordinator, lock_ms })
    }

    /// Keeps a transaction as prepared.
    pub(super) fn prepare(&mut self, id: TransactionId, prepared: Prepared) {
        debug_assert!(!self.states.contains_key(&id), "a transaction is prepared once");
        self.set(id, TransactionState::Prepared(Arc::new(prepared)));
    }

    /// Writes a commit record.
    pub(super) fn commit(&mut self, id: TransactionId, record: CommitRecord) {
        debug_assert!(!self.aborted.contains(&id), "a transaction has one outcome");
        self.set(id, TransactionState::Committed(Arc::new(record)));
    }

    /// Writes an abort record, and drops the oldest when there are too many.
    pub(super) fn abort(&mut self, id: TransactionId) {
        debug_assert!(!self.finished.contains(&id), "a transaction has one outcome");
        self.set(id, TransactionState::Aborted);
        self.evict(id);
    }

    /// Every participant has finished a committed transaction: removes the record, or keeps the
    /// outcome for a coordinator that has not learned it, dropping the oldest when there are too
    /// many.
    pub(super) fn forget(&mut self, id: TransactionId, told: bool) {
        match self.states.get(&id) {
            Some(TransactionState::Committed(_) | TransactionState::Finished) if told => {
                self.remove(id);
            }
            Some(TransactionState::Committed(_)) => {
                self.set(id, TransactionState::Finished);
                self.evict(id);
            }
            _ => {}
        }
    }

    /// Evicts the outcomes that exceed a limit since that of `added` was stored.
    fn evict(&mut self, added: TransactionId) {
        if let Some((oldest, tag)) = self.quotas.excess(added).zip(TicketTag::of(&added.nonce)) {
            let begun_ms = self.floor_ms_of(oldest).max(oldest.begun_ms);
            for replaced in self.quotas.floor(oldest).into_iter().chain([oldest]) {
                self.remove(replaced);
            }
            let floor = TransactionId { begun_ms, nonce: tag.floor_nonce() };
            self.set(floor, TransactionState::Aborted);
        }
        let is_full = self.aborted.len() > limit("ABORT_RECORDS_MAX", ABORT_RECORDS_MAX, 1);
        self.drop_record(self.aborted.first().copied().filter(|_| is_full));
        let is_full = self.finished.len() > limit("FINISHED_RECORDS_MAX", FINISHED_RECORDS_MAX, 1);
        self.drop_record(self.finished.first().copied().filter(|_| is_full));
    }

    /// Drops a record, and with it whatever began no later and is not decided.
    fn drop_record(&mut self, oldest: Option<TransactionId>) {
        if let Some(oldest) = oldest {
            self.remove(oldest);
            self.floor_ms = self.floor_ms.max(oldest.begun_ms);
        }
    }

    /// Removes the record of a transaction.
    pub(super) fn remove(&mut self, id: TransactionId) -> Option<TransactionState> {
        let removed = self.states.remove(&id)?;
        self.changed.insert(id);
        self.quotas.remove(id, &removed);
        self.locks.remove(id);
        match &removed {
            TransactionState::Prepared(prepared) => {
                self.prepared_bytes -= prepared.transaction.len_bytes();
            }
            TransactionState::Committed(_) => {}
            TransactionState::Aborted => drop(self.aborted.remove(&id)),
            TransactionState::Finished => drop(self.finished.remove(&id)),
        }
        debug_assert!(!self.states.is_empty() || self.prepared_bytes == 0);
        Some(removed)
    }

    fn set(&mut self, id: TransactionId, state: TransactionState) {
        self.remove(id);
        self.locks.set(id, &state);
        match &state {
            TransactionState::Prepared(prepared) => {
                self.prepared_bytes += prepared.transaction.len_bytes();
            }
            TransactionState::Committed(_) => {}
            TransactionState::Aborted => drop(self.aborted.insert(id)),
            TransactionState::Finished => drop(self.finished.insert(id)),
        }
        self.quotas.insert(id, &state);
        self.states.insert(id, state);
        self.changed.insert(id);
    }

    /// The transactions that have changed since the last call, each in its current state.
    pub(super) fn take_changes(&mut self) -> Vec<TransactionChange> {
        let changed = std::mem::take(&mut self.changed);
        changed.into_iter().map(|id| (id, self.states.get(&id).cloned())).collect()
    }
}

impl LockTable {
    /// Applies the changes of a transaction table.
    pub(super) fn follow(&mut self, changes: &[TransactionChange]) {
        for (id, state) in changes {
            match state {
                Some(state) => self.set(*id, state),
                None => self.remove(*id),
            }
        }
    }

    fn set(&mut self, id: TransactionId, state: &TransactionState) {
        match state {
            TransactionState::Prepared(prepared) => self.insert(id, prepared.clone()),
            TransactionState::Committed(record) => self.keep_record(id, record.clone()),
            TransactionState::Aborted | TransactionState::Finished => self.keep_outcome(id),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(begun_ms: u64) -> TransactionId {
        TransactionId { begun_ms, nonce: [0; 16] }
    }

    #[test]
    fn what_is_dropped_of_aborts_stays_aborted() {
        let mut table = TransactionTable::default();
        let last = ABORT_RECORDS_MAX as u64 + 1;
        for begun_ms in (1..=last).rev() {
            table.abort(id(begun_ms));
        }
        assert_eq!((table.len(), table.floor_ms()), (ABORT_RECORDS_MAX, 1));
        assert!(table.is_aborted(id(1)) && table.is_aborted(id(last)));
        assert!(!table.is_aborted(id(last + 1)));
    }

    #[test]
    fn a_full_table_names_its_oldest() {
        let mut table = TransactionTable::default();
        let record = |lock_ms| CommitRecord {
            coordinator: ShardId::new(1),
            lock_ms,
            participants: Vec::new(),
        };
        for begun_ms in 1..=COMMIT_RECORDS_MAX as u64 {
            assert_eq!(table.check_records(id(0)), Ok(()));
            table.commit(id(begun_ms), record(begun_ms));
        }
        let oldest = LockHeld { holder: id(1), coordinator: ShardId::new(1), lock_ms: 1 };
        assert_eq!(table.check_records(id(0)), Err(oldest));
        table.remove(id(1));
        assert_eq!(table.check_records(id(0)), Ok(()));
    }
}
