//! The account of disk space: what is free, less what the states owe and what admitted writes may
//! still take.

use std::sync::atomic::{AtomicI64, Ordering::SeqCst};

use aspen_storage::own_files::reserve_bytes;

use super::DiskSpace;
use super::cost::{Cost, Effect};

/// Deletes must leave this share of the reserve, for the log and for the compaction of history.
const FLOOR_SHARE: i64 = 16;

/// The limit until the disk has been measured, and for good if its size is unknown.
const UNLIMITED: i64 = i64::MAX / 2;

pub(super) struct Account {
    /// The total cost of all writes that were admitted, and of those that have ended.
    charged: AtomicI64,
    ended: AtomicI64,
    /// The value of `charged` at which no space is left.
    limit: AtomicI64,
    reserve: AtomicI64,
}

/// The cost of a write that has not been applied yet.
pub(crate) struct DiskCharge<'a> {
    account: &'a Account,
    bytes: i64,
}

impl Drop for DiskCharge<'_> {
    fn drop(&mut self) {
        self.account.ended.fetch_add(self.bytes, SeqCst);
    }
}

/// The start of a measurement. Bytes move from writes to the states' debts to the disk, and are
/// counted in that order, so that none is missed.
pub(super) struct Measurement(i64);

impl Account {
    pub(super) fn new() -> Self {
        Self { charged: 0.into(), ended: 0.into(), limit: UNLIMITED.into(), reserve: 0.into() }
    }

    pub(super) fn begin(&self) -> Measurement {
        Measurement(self.ended.load(SeqCst))
    }

    pub(super) fn update(&self, Measurement(ended): Measurement, owed: u64, space: DiskSpace) {
        let room = signed(space.free_bytes) - signed(owed);
        self.reserve.store(signed(reserve_bytes(space.size_bytes)), SeqCst);
        self.limit.store(ended + room, SeqCst);
    }

    /// Returns the room without the writes in flight. It is negative if more is owed than is free.
    pub(super) fn room(&self) -> i64 {
        self.limit.load(SeqCst) - self.ended.load(SeqCst)
    }

    pub(super) fn reserve(&self) -> i64 {
        self.reserve.load(SeqCst)
    }

    /// Returns the room below which the disk counts as full. The margin spares a disk that is
    /// nearly so from being settled for every write.
    pub(super) fn full_below(&self) -> i64 {
        self.reserve() + self.reserve() / FLOOR_SHARE / 4
    }

    pub(super) fn floor(&self) -> i64 {
        self.reserve() / FLOOR_SHARE
    }

    /// Returns the room that a write needs. A delete may take half of what is above the floor, so
    /// a large one leaves room for small ones.
    pub(super) fn needed(&self, cost: &Cost) -> i64 {
        match cost.effect {
            Effect::Negligible => i64::MIN,
            Effect::Frees => self.floor() + 2 * signed(cost.bytes),
            Effect::Grows => self.reserve() + signed(cost.bytes),
        }
    }

    pub(super) fn try_charge(&self, cost: &Cost) -> Option<DiskCharge<'_>> {
        let (bytes, needed, limit) =
            (signed(cost.bytes), self.needed(cost), self.limit.load(SeqCst));
        let charge = |charged| (limit - charged >= needed).then_some(charged + bytes);
        self.charged.try_update(SeqCst, SeqCst, charge).ok()?;
        Some(DiskCharge { account: self, bytes })
    }
}

fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).map_or(UNLIMITED, |bytes| bytes.min(UNLIMITED / 4))
}
