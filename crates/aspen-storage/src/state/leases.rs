//! The leases of a group, with the number of keys that each has.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use aspen_core::expiry::KeyTtl;
use aspen_core::{LeaseId, LoadId};

/// Tags of a `grant` that holds milliseconds. A private lease's id is never reused, so it can do
/// without a grant number.
const DEADLINE: u64 = 1 << 63;
const REMAINING: u64 = 1 << 62;

/// What a lease was granted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseTerms {
    /// Which of the group's grants made it, counted from 0, or a private lease's tagged time.
    pub grant: u64,
    /// Its time to live, in milliseconds.
    pub ttl_ms: u64,
}

impl LeaseTerms {
    /// Returns the deadline on the group's TTL clock, once a checkpoint has recorded it.
    pub fn deadline_ms(self) -> Option<u64> {
        self.grant.checked_sub(DEADLINE)
    }

    /// Returns the lifetime of a lease that has no recorded deadline.
    pub fn ttl(self) -> KeyTtl {
        match self.grant {
            REMAINING..DEADLINE => {
                KeyTtl::Aged { ttl_ms: self.ttl_ms, remaining_ms: self.grant - REMAINING }
            }
            _ => KeyTtl::decode(self.ttl_ms),
        }
    }

    /// Returns the Unix time in milliseconds at which the TTL clock showed zero, if these are the
    /// clock's terms and they have a date.
    pub fn epoch_ms(self) -> Option<i64> {
        self.deadline_ms().filter(|unix_ms| *unix_ms > 0)?.checked_signed_diff(self.ttl_ms)
    }

    /// Returns the `ttl_ms` for a copy of the lease in another store. `clock` is the group's TTL
    /// clock. A key's own TTL becomes the time at which it ends, if that is known.
    pub fn exported_ttl_ms(self, clock: Option<Self>) -> u64 {
        match self.deadline_ms().zip(clock.and_then(Self::epoch_ms)) {
            Some((deadline_ms, epoch_ms)) => {
                KeyTtl::Until(deadline_ms.saturating_add_signed(epoch_ms)).encode()
            }
            None => self.ttl_ms,
        }
    }

    /// Returns whether the lease is a key's own TTL that has no recorded deadline.
    fn is_unstarted(self, lease: LeaseId) -> bool {
        lease.is_private()
            && !LoadId::is_mark(lease)
            && self.deadline_ms().is_none()
            && !matches!(self.ttl(), KeyTtl::Until(_))
    }

    /// Returns whether the grant number is impossible after `grants` grants.
    pub(crate) fn is_beyond(self, grants: u64) -> bool {
        (grants..REMAINING).contains(&self.grant)
    }
}

/// A lease that is in force.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lease {
    /// What it was granted.
    pub terms: LeaseTerms,
    /// How many keys are attached to it.
    pub keys: usize,
}

/// A lease that was granted, or has ended (`None`).
pub type LeaseChange = (LeaseId, Option<LeaseTerms>);

/// The leases in force by id; it dereferences to that map. The numbers of keys are recomputed when
/// it is loaded: replies depend on them, so no replica may trust those on its own disk.
#[derive(Clone, Debug, Default)]
pub struct LeaseTable {
    granted: BTreeMap<LeaseId, Lease>,
    grants: u64,
    /// The keys' own TTLs that have no recorded deadline. It is derived from `granted`.
    unstarted: BTreeSet<LeaseId>,
    /// Leases that were granted or have ended since the last [`LeaseTable::take_changes`].
    changed: BTreeSet<LeaseId>,
    /// The TTLs of those that have ended since the last [`LeaseTable::take_ended`].
    ended: Vec<(LeaseId, u64)>,
    /// Set only while a command that may use the reserve is applied.
    pub(crate) is_reserve_open: bool,
}

/// Changes that were not taken yet are no part of the state.
impl PartialEq for LeaseTable {
    fn eq(&self, other: &Self) -> bool {
        (&self.granted, self.grants) == (&other.granted, other.grants)
    }
}

impl Eq for LeaseTable {}

impl Deref for LeaseTable {
    type Target = BTreeMap<LeaseId, Lease>;

    fn deref(&self) -> &Self::Target {
        &self.granted
    }
}

impl LeaseTable {
    /// Returns whether there is a private lease, or a mark in their range of ids.
    pub(crate) fn has_private(&self) -> bool {
        self.keys().next_back().is_some_and(|lease| lease.is_private())
    }

    /// The table of a group after `grants` grants, before its keys are counted.
    pub fn load(grants: u64, leases: impl IntoIterator<Item = (LeaseId, LeaseTerms)>) -> Self {
        let granted = leases.into_iter().map(|(lease, terms)| (lease, Lease { terms, keys: 0 }));
        let granted: BTreeMap<_, _> = granted.collect();
        let unstarted = granted.iter().filter(|(lease, it)| it.terms.is_unstarted(**lease));
        let unstarted = unstarted.map(|(lease, _)| *lease).collect();
        Self { granted, grants, unstarted, ..Self::default() }
    }

    /// Returns [`LeaseTerms::exported_ttl_ms`] of a lease that is in force.
    pub(crate) fn exported_ttl_ms(&self, lease: LeaseId) -> Option<u64> {
        let terms = |lease| self.granted.get(&lease).map(|granted| granted.terms);
        Some(terms(lease)?.exported_ttl_ms(terms(LeaseId::TTL_CLOCK)))
    }

    /// How many leases the group has ever granted.
    pub fn grants(&self) -> u64 {
        self.grants
    }

    /// Adds to the number of keys of a lease. Returns whether there is such a lease.
    pub fn attach(&mut self, lease: LeaseId, keys: usize) -> bool {
        let found = self.granted.get_mut(&lease);
        found.map(|lease| lease.keys += keys).is_some()
    }

    /// Grants a lease that is not in force.
    pub(super) fn grant(&mut self, lease: LeaseId, ttl_ms: u64) {
        let terms = match KeyTtl::decode(ttl_ms) {
            KeyTtl::Aged { ttl_ms, remaining_ms } => {
                LeaseTerms { grant: REMAINING | remaining_ms, ttl_ms }
            }
            _ => LeaseTerms { grant: self.grants, ttl_ms },
        };
        self.grants += 1;
        if terms.is_unstarted(lease) {
            self.unstarted.insert(lease);
        }
        self.granted.insert(lease, Lease { terms, keys: 0 });
        self.changed.insert(lease);
    }

    /// Grants a lease anew if it is in force with another TTL. It keeps its keys.
    pub(super) fn set_ttl(&mut self, lease: LeaseId, ttl_ms: u64) {
        if let Some(granted) = self.granted.get_mut(&lease)
            && granted.terms.ttl_ms != ttl_ms
        {
            granted.terms = LeaseTerms { grant: self.grants, ttl_ms };
            self.grants += 1;
            self.changed.insert(lease);
        }
    }

    /// Ends a lease.
    pub(super) fn end(&mut self, lease: LeaseId) {
        if let Some(ttl_ms) = self.exported_ttl_ms(lease) {
            self.granted.remove(&lease);
            self.unstarted.remove(&lease);
            self.changed.insert(lease);
            self.ended.push((lease, ttl_ms));
        }
    }

    /// Grants every lease anew with its whole TTL, unless the time that it has served is stored.
    pub(super) fn restart(&mut self) {
        let leases = self.granted.iter_mut().filter(|(lease, _)| **lease != LeaseId::TTL_CLOCK);
        for (lease, granted) in leases {
            if granted.terms.grant < REMAINING {
                granted.terms.grant = self.grants;
                self.changed.insert(*lease);
            }
            // The leader tells these grants from later ones by counting the leases.
            self.grants += 1;
        }
    }

    pub(super) fn has_ttl_clock(&self) -> bool {
        self.granted.contains_key(&LeaseId::TTL_CLOCK)
    }

    pub(super) fn start_ttl_clock(&mut self) {
        if !self.has_ttl_clock() {
            self.set_ttl_clock(0);
        }
    }

    /// Uses up no grant number, for the same reason that `restart` uses all.
    pub(super) fn set_ttl_clock(&mut self, clock_ms: u64) {
        let terms = LeaseTerms { grant: DEADLINE, ttl_ms: clock_ms };
        self.granted.insert(LeaseId::TTL_CLOCK, Lease { terms, keys: 0 });
        self.changed.insert(LeaseId::TTL_CLOCK);
    }

    /// Sets and dates the TTL clock, and lets every TTL that has no deadline count from there.
    pub(super) fn start_ttls(&mut self, clock_ms: u64, unix_ms: u64) {
        self.set_ttl_clock(clock_ms);
        self.set_deadline(LeaseId::TTL_CLOCK, unix_ms);
        for lease in std::mem::take(&mut self.unstarted) {
            let ttl_ms = self.granted.get(&lease).map_or(0, |it| it.terms.ttl().remaining_ms(0));
            // The clock was rounded down.
            self.set_deadline(lease, clock_ms.saturating_add(ttl_ms + 1));
        }
    }

    /// Records the deadline of a private lease that is in force. It never moves to an earlier time.
    /// For the TTL clock itself, it is the Unix time at which the clock showed its value.
    pub(super) fn set_deadline(&mut self, lease: LeaseId, deadline_ms: u64) {
        if let Some(granted) = self.granted.get_mut(&lease) {
            granted.terms.grant = granted.terms.grant.max(DEADLINE | deadline_ms);
            self.unstarted.remove(&lease);
            self.changed.insert(lease);
        }
    }

    /// The mark of the load that is under way. No lease has a higher id.
    pub(super) fn load_mark(&self) -> Option<LeaseId> {
        self.granted.last_key_value().map(|(lease, _)| *lease).filter(|it| LoadId::is_mark(*it))
    }

    /// The number of the resize that has closed the shard.
    pub(super) fn resize_number(&self) -> Option<u64> {
        self.load_mark().and_then(LoadId::resize_number)
    }

    /// Whether a restore of the whole store is under way.
    pub(super) fn is_restoring_whole(&self) -> bool {
        self.load_mark().is_some_and(|mark| LoadId::resize_number(mark).is_none())
            && self.granted.contains_key(&LeaseId::WHOLE_RESTORE)
    }

    /// Sets how many keys a lease has.
    pub(super) fn set_keys(&mut self, lease: LeaseId, keys: usize) {
        if let Some(lease) = self.granted.get_mut(&lease) {
            lease.keys = keys;
        }
    }

    /// Returns the leases that have ended since the last call, with their TTLs.
    pub(super) fn take_ended(&mut self) -> Vec<(LeaseId, u64)> {
        std::mem::take(&mut self.ended)
    }

    /// The leases that were granted or have ended since the last call, each in its current state.
    pub(super) fn take_changes(&mut self) -> Vec<LeaseChange> {
        let changed = std::mem::take(&mut self.changed);
        let now = |lease: LeaseId| self.granted.get(&lease).map(|lease| lease.terms);
        changed.into_iter().map(|lease| (lease, now(lease))).collect()
    }
}
