//! The part of a shard's transaction table that each scoped ticket may use.
//!
//! A ticket has a floor of its own, so that evicting its records aborts nobody else's transactions.
//! The floor is stored as an abort record with a reserved nonce. If the shard evicts that record,
//! the shard's floor rises at least as high.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::access::{TicketTag, quota};
use aspen_core::{
    ABORT_RECORDS_MAX, COMMIT_RECORDS_MAX, FINISHED_RECORDS_MAX, PREPARED_BYTES_MAX,
    PREPARED_COUNT_MAX, RANGE_LOCKS_MAX, Transaction, TransactionId,
};

use super::{RangeLimit, TransactionState};

/// Indexes the records by ticket. Each method looks at the ticket whose tag is in `id`.
#[derive(Clone, Debug, Default)]
pub(super) struct Quotas(BTreeMap<TicketTag, TicketUsage>);

#[derive(Clone, Debug, Default, PartialEq)]
struct TicketUsage {
    prepared: BTreeSet<TransactionId>,
    prepared_bytes: usize,
    ranges: usize,
    range_holders: usize,
    committed: BTreeSet<TransactionId>,
    aborted: BTreeSet<TransactionId>,
    finished: BTreeSet<TransactionId>,
    floors: BTreeSet<TransactionId>,
}

impl TicketUsage {
    fn ids(&mut self, state: &TransactionState, is_floor: bool) -> &mut BTreeSet<TransactionId> {
        match state {
            TransactionState::Prepared(_) => &mut self.prepared,
            TransactionState::Committed(_) => &mut self.committed,
            TransactionState::Aborted if is_floor => &mut self.floors,
            TransactionState::Aborted => &mut self.aborted,
            TransactionState::Finished => &mut self.finished,
        }
    }
}

impl Quotas {
    pub(super) fn insert(&mut self, id: TransactionId, state: &TransactionState) {
        let Some(tag) = TicketTag::of(&id.nonce) else { return };
        let usage = self.0.entry(tag).or_default();
        usage.ids(state, id.nonce == tag.floor_nonce()).insert(id);
        if let TransactionState::Prepared(prepared) = state {
            usage.prepared_bytes += prepared.transaction.len_bytes();
            let ranges = prepared.transaction.range_count();
            usage.ranges += ranges;
            usage.range_holders += usize::from(ranges > 0);
        }
    }

    pub(super) fn remove(&mut self, id: TransactionId, state: &TransactionState) {
        let Some(tag) = TicketTag::of(&id.nonce) else { return };
        let Some(usage) = self.0.get_mut(&tag) else { return };
        usage.ids(state, id.nonce == tag.floor_nonce()).remove(&id);
        if let TransactionState::Prepared(prepared) = state {
            usage.prepared_bytes -= prepared.transaction.len_bytes();
            let ranges = prepared.transaction.range_count();
            usage.ranges -= ranges;
            usage.range_holders -= usize::from(ranges > 0);
        }
        if *usage == TicketUsage::default() {
            self.0.remove(&tag);
        }
    }

    fn usage(&self, id: TransactionId) -> Option<&TicketUsage> {
        self.0.get(&TicketTag::of(&id.nonce)?)
    }

    /// Returns the oldest prepared transaction if there is no room for `more`.
    pub(super) fn blocks_prepare(
        &self,
        id: TransactionId,
        more: &Transaction,
        rule: RangeLimit,
    ) -> Option<TransactionId> {
        let usage = self.usage(id)?;
        let is_full = usage.prepared.len() >= quota(PREPARED_COUNT_MAX)
            || usage.prepared_bytes + more.len_bytes() > quota(PREPARED_BYTES_MAX)
            || rule.is_exceeded(quota(RANGE_LOCKS_MAX), usage.range_holders, usage.ranges, more);
        usage.prepared.first().copied().filter(|_| is_full)
    }

    /// Returns the oldest commit record if there is no room for another.
    pub(super) fn blocks_commit(&self, id: TransactionId) -> Option<TransactionId> {
        let committed = &self.usage(id)?.committed;
        committed.first().copied().filter(|_| committed.len() >= quota(COMMIT_RECORDS_MAX))
    }

    /// Returns the outcome to evict, if too many are kept.
    pub(super) fn excess(&self, id: TransactionId) -> Option<TransactionId> {
        let TicketUsage { aborted, finished, .. } = self.usage(id)?;
        let limits = [(aborted, ABORT_RECORDS_MAX), (finished, FINISHED_RECORDS_MAX)];
        limits.into_iter().find(|(ids, limit)| ids.len() > quota(*limit))?.0.first().copied()
    }

    /// Returns the record of the floor.
    pub(super) fn floor(&self, id: TransactionId) -> Option<TransactionId> {
        self.usage(id)?.floors.last().copied()
    }
}

#[cfg(test)]
mod tests {
    use aspen_core::{Key, KeyRange, Operation, ShardId, TicketId, Value};

    use super::super::{CommitRecord, Prepared, TransactionTable};
    use super::*;

    fn id(ticket: u8, begun_ms: usize) -> TransactionId {
        let nonce = TicketId::new([ticket; 16]).tag().mark([0; 16]);
        TransactionId { begun_ms: begun_ms as u64, nonce }
    }

    fn record() -> CommitRecord {
        CommitRecord { coordinator: ShardId::new(0), lock_ms: 1, participants: Vec::new() }
    }

    fn reloaded(table: &TransactionTable) -> TransactionTable {
        TransactionTable::load(table.floor_ms(), (**table).clone())
    }

    #[test]
    fn a_ticket_at_its_quota_waits_for_its_own_oldest_transaction() {
        let large =
            Operation::put(Key::try_from("k").unwrap(), Value::new(vec![0; 1_000_000]).unwrap());
        let range = Operation::DeleteRange { range: KeyRange::prefix("k") };
        for (success, rule, fit) in [
            (vec![], RangeLimit::Ranges, 2_500),
            (vec![large], RangeLimit::Ranges, 16),
            (vec![range.clone(); 2], RangeLimit::Ranges, 125),
            (vec![range; 2], RangeLimit::Transactions, 250),
        ] {
            let (mut table, more) =
                (TransactionTable::default(), Transaction { success, ..Transaction::default() });
            for id in (1..=fit).map(|it| id(1, it)).chain([id(2, 0)]) {
                table.check_room(id, &more, rule).unwrap();
                let transaction = more.clone();
                table.prepare(
                    id,
                    Prepared { coordinator: ShardId::new(1), lock_ms: 1, transaction },
                );
            }
            assert_eq!(
                reloaded(&table).check_room(id(1, 0), &more, rule).unwrap_err().holder,
                id(1, 1)
            );
            table.remove(id(1, 1));
            table.check_room(id(1, 0), &more, rule).unwrap();
        }
        let mut table = TransactionTable::default();
        (1..=2_500).for_each(|it| table.commit(id(1, it), record()));
        assert_eq!(table.check_records(id(1, 0)).unwrap_err().holder, id(1, 1));
        table.check_records(id(2, 0)).unwrap();
    }

    #[test]
    fn evicted_outcomes_raise_only_their_tickets_floor_and_it_never_falls() {
        for commits in [false, true] {
            let mut table = TransactionTable::default();
            for id in (1..=12_500).map(|it| id(1, it)) {
                if commits {
                    table.commit(id, record())
                } else {
                    table.abort(id)
                }
                table.forget(id, false);
            }
            assert_eq!(table.len(), 2_501);
            (1..=12_500).for_each(|it| table.forget(id(1, it), true));
            let mut table = reloaded(&table);
            assert_eq!([1, 2].map(|ticket| table.floor_ms_of(id(ticket, 0))), [10_000, 0]);
            for begun_ms in 20_000..30_000 {
                table.abort(TransactionId { begun_ms, nonce: [0; 16] });
                assert!(table.is_aborted(id(1, 10_000)));
            }
            assert!(table.quotas.0.is_empty());
        }
    }
}
