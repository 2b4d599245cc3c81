//! A node's account of disk space: what is free, less what the states owe and what is charged.
//!
//! Clients' writes are charged against the node's last measurement. The states' own work, such as a
//! merge, measures for itself and *claims* a share of the room.

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::core::StateCore;
use crate::own_files::reserve_bytes;

/// Deletes must leave this share of the reserve, for the log and for merges.
const FLOOR_SHARE: i64 = 16;

/// The limit until the disk has been measured, and for good if its size is unknown.
const UNLIMITED: i64 = i64::MAX / 2;

/// The disk space that the states of one node share.
#[doc(hidden)]
pub struct DiskAccount {
    /// The total of all charges, and of those that have ended.
    charged: AtomicI64,
    ended: AtomicI64,
    /// The value of `charged` at which no space is left.
    limit: AtomicI64,
    reserve: AtomicI64,
    states: Mutex<Vec<Weak<StateCore>>>,
    /// Held during a claim, so that no two get the same room.
    claiming: Mutex<()>,
    /// See [`super::apply::large_deletes`].
    pub(super) large_deletes: Arc<tokio::sync::Mutex<()>>,
}

/// The space that work in progress may take.
#[doc(hidden)]
pub struct DiskCharge {
    account: Arc<DiskAccount>,
    bytes: i64,
}

impl DiskCharge {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes.cast_unsigned()
    }
}

impl Drop for DiskCharge {
    fn drop(&mut self) {
        self.account.ended.fetch_add(self.bytes, SeqCst);
    }
}

/// The start of a measurement. Bytes move from charges to the states' debts to the disk, and are
/// counted in that order, so that none is missed.
#[doc(hidden)]
pub struct Measurement(i64);

/// What a state claims space for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose {
    /// Work that returns its space when it is done. It may use a quarter of the reserve at a time,
    /// or as much as it needs to make progress.
    Freeing { needed_bytes: u64 },
    /// Copies of old values, which stay until history is removed.
    History,
    /// A merge whose input stays until history is removed. It must not make the disk full.
    KeptMerge,
}

impl Default for DiskAccount {
    fn default() -> Self {
        let (charged, ended, reserve, states, claiming, large_deletes) = Default::default();
        Self { charged, ended, limit: UNLIMITED.into(), reserve, states, claiming, large_deletes }
    }
}

impl DiskAccount {
    /// Call this before asking the states for their debts, and then the file system.
    pub fn begin(&self) -> Measurement {
        Measurement(self.ended.load(SeqCst))
    }

    /// Completes a measurement.
    pub fn update(&self, Measurement(ended): Measurement, owed: u64, free: u64, size: u64) {
        self.reserve.store(signed(reserve_bytes(size)), SeqCst);
        self.limit.store(ended + signed(free) - signed(owed), SeqCst);
    }

    /// Returns the room without the work in progress. It is negative if more is owed than is free.
    pub fn room(&self) -> i64 {
        self.limit.load(SeqCst) - self.ended.load(SeqCst)
    }

    /// Returns what puts must leave free; 0 until the disk has been measured.
    pub fn reserve(&self) -> i64 {
        self.reserve.load(SeqCst)
    }

    /// Returns the room below which the disk counts as full. The margin spares a disk that is
    /// nearly so from being settled for every write.
    pub fn full_below(&self) -> i64 {
        self.reserve() + self.floor() / 4
    }

    /// Returns what deletes must leave free.
    pub fn floor(&self) -> i64 {
        self.reserve() / FLOOR_SHARE
    }

    /// Charges `bytes` if there is at least the `needed` room.
    pub fn try_charge(self: &Arc<Self>, bytes: u64, needed: i64) -> Option<DiskCharge> {
        let (bytes, limit) = (signed(bytes), self.limit.load(SeqCst));
        let charge = |charged| (limit - charged >= needed).then_some(charged + bytes);
        self.charged.try_update(SeqCst, SeqCst, charge).ok()?;
        Some(DiskCharge { account: self.clone(), bytes })
    }

    pub(super) fn add_state(&self, core: &Arc<StateCore>) {
        let mut states = self.states.lock();
        states.retain(|state| state.strong_count() > 0);
        states.push(Arc::downgrade(core));
    }

    pub(super) fn states(&self) -> Vec<Arc<StateCore>> {
        self.states.lock().iter().filter_map(Weak::upgrade).collect()
    }

    /// Charges as many of `bytes` as the purpose may take now. The caller must hold no lock of a
    /// state.
    pub(super) fn claim(
        self: &Arc<Self>,
        purpose: Purpose,
        bytes: RangeInclusive<u64>,
        free_bytes: impl FnOnce() -> u64,
    ) -> Option<DiskCharge> {
        let _alone = self.claiming.lock();
        let Measurement(ended) = self.begin();
        let owed = self.states().iter().map(|state| state.owed_bytes()).sum();
        let room = signed(free_bytes()) - signed(owed) - (self.charged.load(SeqCst) - ended);
        let granted = self.share(purpose, room).max(0).cast_unsigned().min(*bytes.end());
        if bytes.contains(&granted) { self.try_charge(granted, i64::MIN) } else { None }
    }

    fn share(&self, purpose: Purpose, room: i64) -> i64 {
        let reserve = match self.reserve() {
            0 => signed(reserve_bytes(u64::MAX)),
            known => known,
        };
        match purpose {
            Purpose::Freeing { needed_bytes } => {
                let step = (reserve / 4).max(signed(needed_bytes));
                ((room - reserve) / 2).max(step.min(room / 2))
            }
            Purpose::History => (room - reserve / FLOOR_SHARE) / 4,
            Purpose::KeptMerge => (room - 2 * reserve) / 2,
        }
    }
}

fn signed(bytes: u64) -> i64 {
    bytes.min(UNLIMITED.cast_unsigned() / 4).cast_signed()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const FREEING: Purpose = Purpose::Freeing { needed_bytes: 0 };

    fn account(free_mib: u64) -> Arc<DiskAccount> {
        let account = Arc::new(DiskAccount::default());
        account.update(account.begin(), 0, free_mib * MIB, 512 * MIB);
        account
    }

    #[test]
    fn claims_of_many_states_share_the_room_with_each_other_and_with_writes() {
        let account = account(150);
        let claim = || account.claim(FREEING, MIB..=u64::MAX, || 150 * MIB);
        let claims: Vec<_> = std::iter::from_fn(claim).collect();
        assert!(claims.len() > 4 && claims.iter().map(DiskCharge::bytes).sum::<u64>() < 150 * MIB);
        assert!(account.try_charge(MIB, account.reserve()).is_none());
        drop(claims);
        let _write = account.try_charge(149 * MIB, 0);
        assert!(claim().is_none());
    }

    #[test]
    fn only_work_that_returns_its_space_may_take_the_last_of_it() {
        let may = |purpose, free| account(free).claim(purpose, MIB..=MIB, || free * MIB).is_some();
        assert!(may(FREEING, 8));
        assert!(!may(Purpose::History, 8) && may(Purpose::History, 128));
        assert!(!may(Purpose::KeptMerge, 200) && may(Purpose::KeptMerge, 300));
    }
}
