//! The deadlines of private leases, on the TTL clock or the wall clock.

use std::collections::BTreeSet;
use std::time::Duration;

use aspen_core::expiry::KeyTtl;
use aspen_core::runtime::Instant;
use aspen_core::{EXPIRE_LEASES_MAX, LeaseId};
use aspen_storage::LeaseTerms;

use super::{HeldLease, LeaseDeadlines};

#[derive(Debug, Default)]
pub(super) struct KeyTtls {
    /// The start of the term, and what the TTL clock showed then.
    origin: Option<(Instant, Duration)>,
    /// Whether the group's state has a TTL clock.
    pub(super) has_clock: bool,
    /// How many leases run on the TTL clock.
    running: usize,
    /// Those of them whose deadline the next checkpoint must record.
    pub(super) unrecorded: BTreeSet<LeaseId>,
    /// The other leases, by their end in Unix milliseconds.
    by_wall_clock: BTreeSet<(u64, LeaseId)>,
}

impl KeyTtls {
    pub(super) fn resume(leases: &[(LeaseId, LeaseTerms)], now: Instant) -> Self {
        let clock = leases.iter().find(|(lease, _)| *lease == LeaseId::TTL_CLOCK);
        let clock = Duration::from_millis(clock.map_or(0, |(_, terms)| terms.ttl_ms));
        Self { origin: Some((now, clock)), ..Self::default() }
    }

    /// Returns the deadline of a lease that this leader first sees at `now`.
    pub(super) fn deadline(&self, terms: LeaseTerms, now: Instant) -> Instant {
        match terms.deadline_ms().zip(self.origin) {
            Some((deadline_ms, (origin, clock))) => {
                origin + Duration::from_millis(deadline_ms).saturating_sub(clock)
            }
            // A lease that ends by the wall clock does not use its deadline.
            None => now + Duration::from_millis(terms.ttl().remaining_ms(u64::MAX)),
        }
    }

    pub(super) fn insert(&mut self, lease: LeaseId, terms: LeaseTerms) {
        if let KeyTtl::Until(unix_ms) = terms.ttl() {
            self.by_wall_clock.insert((unix_ms, lease));
            return;
        }
        self.running += 1;
        if terms.deadline_ms().is_none() {
            self.unrecorded.insert(lease);
        }
    }

    pub(super) fn remove(&mut self, lease: LeaseId, terms: LeaseTerms) {
        if let KeyTtl::Until(unix_ms) = terms.ttl() {
            self.by_wall_clock.remove(&(unix_ms, lease));
            return;
        }
        self.running -= 1;
        self.unrecorded.remove(&lease);
    }

    pub(super) fn note_recorded(&mut self, lease: LeaseId, held: &HeldLease) {
        // It may have been renewed while the checkpoint was in flight.
        if held.terms.deadline_ms() > self.clock_ms(held.deadline) {
            self.unrecorded.remove(&lease);
        }
    }

    /// Converts an instant to the TTL clock, rounding down.
    fn clock_ms(&self, instant: Instant) -> Option<u64> {
        let (origin, clock) = self.origin?;
        u64::try_from((clock + instant.saturating_duration_since(origin)).as_millis()).ok()
    }
}

impl LeaseDeadlines {
    pub(crate) fn has_ttl_clock(&self) -> bool {
        self.keys.has_clock
    }

    pub(crate) fn needs_checkpoints(&self) -> bool {
        self.keys.running > 0
    }

    /// Returns the TTL clock and up to `count_max` deadlines to record. Returns `None` during a
    /// restore, whose TTLs start at its end, and if an outage has set `now` back before the term.
    pub(crate) fn checkpoint(
        &self,
        now: Instant,
        count_max: usize,
    ) -> Option<(u64, Vec<(LeaseId, u64)>)> {
        if self.is_being_restored() || now < self.keys.origin?.0 {
            return None;
        }
        let rounded_up = |lease: &LeaseId| {
            Some((*lease, self.keys.clock_ms(self.leases.get(lease)?.deadline)? + 1))
        };
        let deadlines = self.keys.unrecorded.iter().take(count_max).filter_map(rounded_up);
        Some((self.keys.clock_ms(now)?, deadlines.collect()))
    }

    /// Returns the time until the next lease ends by the wall clock. None ends in a closed shard.
    pub(crate) fn next_by_wall_clock(&self, unix_ms: u64) -> Option<Duration> {
        let (until_ms, _) = self.keys.by_wall_clock.first().filter(|_| self.mark.is_none())?;
        Some(Duration::from_millis(until_ms.saturating_sub(unix_ms)))
    }

    /// Makes leases due whose time has come. They leave half of a command to other leases.
    pub(crate) fn follow_wall_clock(&mut self, unix_ms: u64) {
        let due = self.keys.by_wall_clock.iter().take_while(|(until_ms, _)| *until_ms <= unix_ms);
        self.ending.extend(due.take(EXPIRE_LEASES_MAX / 2).map(|(_, lease)| *lease));
    }

    /// See [`aspen_core::Leases::aged_ttls`].
    pub(crate) fn aged_ttl(&self, lease: LeaseId, now: Instant) -> Option<u64> {
        let (ttl_ms, remaining) = self.remaining(lease, now)?;
        let remaining_ms = u64::try_from(remaining.as_millis() + 1).unwrap_or(ttl_ms);
        Some(match KeyTtl::decode(ttl_ms) {
            KeyTtl::Whole(_) if lease.is_private() => {
                KeyTtl::Aged { ttl_ms, remaining_ms }.encode()
            }
            _ => ttl_ms,
        })
    }
}
