//! Upper estimates of the disk space that writes take before any of it is freed again.

use std::sync::Arc;

use aspen_core::etcd::{EtcdCommand, Keys, Step};
use aspen_core::{
    Command, DELETE_RANGE_KEYS_MAX, InternalCommand, Key, KeyRange, LEASE_KEYS_MAX, LeaseId,
    Operation, Projection, SCAN_RESULTS_MAX, ScanRequest,
};
use aspen_storage::StateMachine;
use aspen_storage::state::{DiskAccount, DiskCharge};

/// A value goes into the log, the write-ahead log and the database. Each may round it up to twice
/// its size.
const VALUE_COPIES: u64 = 6;

/// A changed key goes into the same three, and into the history of the last two.
const KEY_COPIES: u64 = 5;
const KEY_OVERHEAD_BYTES: u64 = 32;

/// A row with a longer key takes a page of its own.
const KEY_IN_ROW_BYTES: u64 = 900;
const PAGE_BYTES: u64 = 4_096;

/// How many bytes a transaction that deletes may store on a full disk. Layers mark what they remove
/// first, and keep counts.
const REMOVAL_MARK_BYTES_MAX: usize = 4 * 1024;

/// What a write does to the disk in the long run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Nothing worth counting. Sessions, compaction and the ends of transactions must go on.
    Negligible,
    Frees,
    Grows,
}

#[derive(Debug)]
pub(crate) struct Cost {
    pub(super) effect: Effect,
    pub(super) bytes: u64,
    /// Deletions whose size only the state knows.
    ranges: Vec<KeyRange>,
    lease: Option<LeaseId>,
    /// The number of keys above which the state rejects the write.
    keys_max: Option<usize>,
}

impl Cost {
    fn new(effect: Effect, bytes: u64) -> Self {
        Self { effect, bytes, ranges: Vec::new(), lease: None, keys_max: None }
    }

    pub(crate) fn of(command: &Command) -> Self {
        match command {
            Command::Transaction(it) => Self::of_branches(&it.success, &it.failure),
            Command::Commit(step) => {
                Self::of_branches(step.transaction().map_or(&[], |part| &part.success), &[])
            }
            Command::Load(step) if !step.is_empty() => {
                let bytes = step.len_bytes() as u64 + step.len() as u64 * KEY_OVERHEAD_BYTES;
                Self::new(Effect::Grows, VALUE_COPIES * bytes)
            }
            // A pin keeps revisions from being removed.
            Command::GrantLease { .. } | Command::PinRevision { .. } => {
                Self::new(Effect::Grows, key_cost(0))
            }
            Command::RevokeLease { lease } => Self::of_revocation(*lease),
            Command::Internal(command) => match &**command {
                InternalCommand::Etcd(command) | InternalCommand::EtcdLargeDelete(command) => {
                    Self::of_etcd(command)
                }
                InternalCommand::UseLeaseReserve(command) => Self::of(command),
                other => Self::of_branches(other.transaction().map_or(&[], |it| &it.success), &[]),
            },
            Command::Load(_)
            | Command::OpenSession { .. }
            | Command::Compact { .. }
            | Command::ExpireLeases { .. } => Self::new(Effect::Negligible, 0),
        }
    }

    fn of_etcd(command: &EtcdCommand) -> Self {
        if let EtcdCommand::RevokeWithin(lease, _) = command {
            return Self::of_revocation(*lease);
        }
        let mut cost = Self::new(Effect::Negligible, 0);
        for step in command.steps() {
            match step {
                Step::Put { key, .. } | Step::Delete(Keys::One(key)) => cost.add_key(key),
                Step::Delete(Keys::Range(range)) => cost.ranges.push(range.clone()),
                _ => continue,
            }
            cost.effect = Effect::Frees;
        }
        if command.stored_bytes() > 0 {
            cost.effect = Effect::Grows;
            cost.bytes += VALUE_COPIES * command.stored_bytes() as u64;
        }
        cost
    }

    fn of_revocation(lease: LeaseId) -> Self {
        Self { lease: Some(lease), ..Self::new(Effect::Frees, key_cost(0)) }
    }

    fn of_branches(success: &[Operation], failure: &[Operation]) -> Self {
        let mut cost = Self::new(Effect::Negligible, 0);
        for operation in success.iter().chain(failure) {
            match operation {
                Operation::Get { .. } | Operation::Scan { .. } => continue,
                Operation::DeleteRange { range } => cost.ranges.push(range.clone()),
                Operation::Delete { key } => cost.add_key(key),
                Operation::Put { key, .. }
                | Operation::PutTtl { key, .. }
                | Operation::PutVersionstamped { key, .. }
                | Operation::Atomic { key, .. } => {
                    cost.add_key(key);
                    cost.bytes += VALUE_COPIES * operation.len_bytes() as u64;
                }
            }
            cost.effect = Effect::Frees;
        }
        cost.keys_max = (cost.ranges.len() == 1).then_some(DELETE_RANGE_KEYS_MAX);
        if grows(success) || grows(failure) {
            cost.effect = Effect::Grows;
        }
        cost
    }

    fn add_key(&mut self, key: &Key) {
        self.bytes += key_cost(key.as_bytes().len() as u64);
    }

    /// Returns the room that the write needs. A delete may take half of what is above the floor, so
    /// a large one leaves room for small ones.
    pub(super) fn needed(&self, account: &DiskAccount) -> i64 {
        match self.effect {
            Effect::Negligible => i64::MIN,
            Effect::Frees => account.floor().saturating_add_unsigned(self.bytes.saturating_mul(2)),
            Effect::Grows => account.reserve().saturating_add_unsigned(self.bytes),
        }
    }

    pub(super) fn charge(&self, account: &Arc<DiskAccount>) -> Option<DiskCharge> {
        account.try_charge(self.bytes, self.needed(account))
    }

    pub(super) fn is_complete(&self) -> bool {
        self.ranges.is_empty() && self.lease.is_none()
    }

    /// Adds the keys that ranges and leases have now. It stops counting above `bytes_max`.
    pub(super) async fn complete(&mut self, state: &dyn StateMachine, bytes_max: u64) {
        let cost_of = |key: &Key| key_cost(key.as_bytes().len() as u64);
        if let Some(lease) = self.lease.take() {
            let leased = state.leases().leased(lease, LEASE_KEYS_MAX).await.ok().flatten();
            self.bytes += leased.iter().flat_map(|it| &it.keys).map(cost_of).sum::<u64>();
        }
        let (other_bytes, mut keys) = (self.bytes, 0);
        let bytes_max = if self.keys_max.is_some() { u64::MAX } else { bytes_max };
        while let Some(range) = self.ranges.pop().filter(|_| self.bytes <= bytes_max) {
            let mut request = ScanRequest::new(range.clone());
            (request.limit, request.projection) = (SCAN_RESULTS_MAX, Projection::KeysOnly);
            // A state that cannot be read cannot apply the write either.
            let Ok(page) = state.scan(request, None).await else { return };
            self.bytes += page.entries.iter().map(|entry| cost_of(&entry.key)).sum::<u64>();
            keys += page.entries.len();
            if self.keys_max.is_some_and(|keys_max| keys > keys_max) {
                // The rejection tells clients to delete the range in steps.
                self.bytes = other_bytes;
                return;
            }
            let last = page.entries.last().filter(|_| page.cursor.is_some());
            self.ranges.extend(last.map(|last| KeyRange { start: last.key.successor(), ..range }));
        }
    }
}

fn key_cost(key_bytes: u64) -> u64 {
    let overflow = if key_bytes > KEY_IN_ROW_BYTES { 2 * PAGE_BYTES } else { 0 };
    KEY_COPIES * (key_bytes + KEY_OVERHEAD_BYTES) + overflow
}

/// Whether operations store more than the marks and counts of a removal.
fn grows(operations: &[Operation]) -> bool {
    let stored = operations.iter().filter(|operation| operation.stores());
    let stored_bytes: usize = stored.map(Operation::len_bytes).sum();
    stored_bytes > 0 && (stored_bytes > REMOVAL_MARK_BYTES_MAX || !operations.iter().any(deletes))
}

fn deletes(operation: &Operation) -> bool {
    matches!(operation, Operation::Delete { .. } | Operation::DeleteRange { .. })
}
