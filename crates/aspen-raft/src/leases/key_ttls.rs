//! The deadlines of keys' private leases in one term of a leader. No clock is read here.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aspen_core::expiry::KeyTtl;
use aspen_core::runtime::BootInstant;
use aspen_core::{ExpiringLease, LeaseId, LoadId};
use aspen_storage::{LeaseChange, LeaseTerms};

use super::deadlines::KeepAliveOutcome;
use super::group_time::GroupTime;

/// The TTL clock is not dated by a time that was read longer ago.
const TIME_AGE_MAX: Duration = Duration::from_secs(3);

/// A smaller change of the epoch comes from rounding, and would add up over many short runs.
const EPOCH_NOISE_MS: u64 = 2;

/// Every private lease with its deadline. A `Duration` here is a value of the TTL clock.
#[derive(Debug)]
pub(super) struct KeyTtls {
    /// The start of the term, and what the TTL clock showed then.
    origin: (BootInstant, Duration),
    /// Whether the group's state has a TTL clock.
    pub(super) has_clock: bool,
    time: Option<GroupTime>,
    /// An upper bound on the Unix time at which the TTL clock showed zero.
    epoch_ms: Option<i64>,
    leases: BTreeMap<LeaseId, HeldKey>,
    /// The leases that run on the TTL clock.
    by_ttl_clock: BTreeSet<(Duration, LeaseId)>,
    /// Those of them whose deadline the next checkpoint must record.
    unrecorded: BTreeSet<LeaseId>,
    /// The other leases, by their end in Unix milliseconds.
    by_wall_clock: BTreeSet<(u64, LeaseId)>,
    /// Every key that was due by then has been deleted, unless it was locked.
    swept: Option<Duration>,
}

#[derive(Clone, Copy, Debug)]
struct HeldKey {
    terms: LeaseTerms,
    end: End,
}

#[derive(Clone, Copy, Debug)]
enum End {
    TtlClock(Duration),
    UnixMs(u64),
}

/// Returns whether a lease is that of a key's own TTL.
pub(super) fn is_of_key(lease: LeaseId) -> bool {
    lease.is_private() && lease != LeaseId::TTL_CLOCK && !LoadId::is_mark(lease)
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn whole_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl KeyTtls {
    /// Starts a term. The clock makes up for the time that has surely passed since its last date.
    pub(super) fn begin(leases: &[LeaseChange], time: Option<GroupTime>, now: BootInstant) -> Self {
        let stored = leases.iter().find(|(lease, _)| *lease == LeaseId::TTL_CLOCK);
        let stored = stored.and_then(|(_, terms)| *terms);
        let epoch_ms = stored.and_then(LeaseTerms::epoch_ms);
        let by_date = time.filter(|time| time.is_agreed).zip(epoch_ms);
        let by_date = by_date.map(|(time, epoch)| time.earliest_ms.saturating_sub_signed(epoch));
        let clock_ms = stored.map(|terms| terms.ttl_ms).max(by_date).unwrap_or(0);
        let (leases_held, by_ttl_clock, unrecorded, by_wall_clock) = Default::default();
        let mut keys = Self {
            origin: (time.map_or(now, |time| time.at), ms(clock_ms)),
            has_clock: false,
            time: None,
            epoch_ms,
            leases: leases_held,
            by_ttl_clock,
            unrecorded,
            by_wall_clock,
            swept: None,
        };
        time.inspect(|time| keys.set_time(*time));
        keys.apply(leases, now);
        keys
    }

    fn clock(&self, instant: BootInstant) -> Duration {
        self.origin.1 + instant.saturating_duration_since(self.origin.0)
    }

    /// Takes in a new reading of the voters' clocks. It moves no deadline on the TTL clock.
    pub(super) fn set_time(&mut self, time: GroupTime) {
        let epoch_ms = time.latest_ms.checked_signed_diff(whole_ms(self.clock(time.at)));
        let is_noise = |(old, new): (i64, i64)| old.abs_diff(new) <= EPOCH_NOISE_MS;
        if !self.epoch_ms.zip(epoch_ms).is_some_and(is_noise) {
            self.epoch_ms = epoch_ms;
        }
        self.time = Some(time);
    }

    /// Returns whether the voters' clocks were read recently enough, and will be for `margin`.
    pub(super) fn knows_time(&self, now: BootInstant, margin: Duration) -> bool {
        self.time.is_some_and(|time| now + margin <= time.at + TIME_AGE_MAX)
    }

    /// Returns the TTL clock in milliseconds, with its Unix time if a majority has confirmed that.
    pub(super) fn date(&self, now: BootInstant) -> (u64, Option<u64>) {
        let clock_ms = whole_ms(self.clock(now));
        let is_known =
            self.knows_time(now, Duration::ZERO) && self.time.is_some_and(|time| time.is_agreed);
        let epoch_ms = self.epoch_ms.filter(|_| is_known);
        (clock_ms, epoch_ms.and_then(|epoch_ms| clock_ms.checked_add_signed(epoch_ms)))
    }

    /// Records leases that were granted or have ended. It ignores those that are not private.
    pub(super) fn apply(&mut self, changes: &[LeaseChange], now: BootInstant) {
        for (lease, terms) in changes.iter().copied() {
            self.has_clock |= lease == LeaseId::TTL_CLOCK;
            match terms {
                Some(terms) if is_of_key(lease) => self.granted(lease, terms, now),
                Some(_) => {}
                None => self.remove(lease),
            }
        }
    }

    /// Replaces all leases. Known ones keep their deadlines.
    pub(super) fn load(&mut self, leases: &[LeaseChange], now: BootInstant) {
        let present: BTreeSet<LeaseId> = leases.iter().map(|(lease, _)| *lease).collect();
        let has_ended = |lease: &&LeaseId| !present.contains(lease);
        let ended: Vec<_> = self.leases.keys().filter(has_ended).map(|it| (*it, None)).collect();
        self.apply(&ended, now);
        self.apply(leases, now);
    }

    fn granted(&mut self, lease: LeaseId, terms: LeaseTerms, now: BootInstant) {
        let end = match (self.leases.get(&lease), terms.ttl()) {
            (Some(held), _) => held.end,
            (None, KeyTtl::Until(unix_ms)) => End::UnixMs(unix_ms),
            (None, ttl) => {
                let afresh = self.clock(now) + ms(ttl.remaining_ms(0));
                End::TtlClock(terms.deadline_ms().map_or(afresh, |it| afresh.min(ms(it))))
            }
        };
        self.insert(lease, HeldKey { terms, end });
    }

    fn insert(&mut self, lease: LeaseId, held: HeldKey) {
        self.leases.insert(lease, held);
        match held.end {
            End::UnixMs(unix_ms) => drop(self.by_wall_clock.insert((unix_ms, lease))),
            End::TtlClock(deadline) => {
                self.by_ttl_clock.insert((deadline, lease));
                // A lease may have been renewed while its checkpoint was in flight.
                if held.terms.deadline_ms().map(ms) < Some(deadline) {
                    self.unrecorded.insert(lease);
                } else {
                    self.unrecorded.remove(&lease);
                }
            }
        }
    }

    fn remove(&mut self, lease: LeaseId) {
        match self.leases.remove(&lease).map(|held| held.end) {
            Some(End::UnixMs(unix_ms)) => drop(self.by_wall_clock.remove(&(unix_ms, lease))),
            Some(End::TtlClock(deadline)) => {
                self.by_ttl_clock.remove(&(deadline, lease));
                self.unrecorded.remove(&lease);
            }
            None => {}
        }
    }

    /// Returns `None` for a time on the wall clock, until the voters' clocks have been read.
    fn deadline(&self, end: End) -> Option<Duration> {
        match end {
            End::TtlClock(deadline) => Some(deadline),
            End::UnixMs(unix_ms) => self.time.map(|time| {
                (self.clock(time.at) + ms(unix_ms)).saturating_sub(ms(time.earliest_ms))
            }),
        }
    }

    /// Gives a lease its whole TTL from `now` on, unless it is due.
    pub(super) fn keep_alive(&mut self, lease: LeaseId, now: BootInstant) -> KeepAliveOutcome {
        let Some(&HeldKey { terms, end: End::TtlClock(deadline) }) = self.leases.get(&lease) else {
            return KeepAliveOutcome::Gone;
        };
        if deadline <= self.clock(now) {
            return KeepAliveOutcome::Ending;
        }
        let end = End::TtlClock(deadline.max(self.clock(now) + ms(terms.ttl_ms)));
        self.remove(lease);
        self.insert(lease, HeldKey { terms, end });
        KeepAliveOutcome::Alive(terms.ttl_ms)
    }

    /// Returns whether leases wait for a time on the wall clock, which has not been read yet.
    pub(super) fn lacks_time(&self) -> bool {
        self.time.is_none() && !self.by_wall_clock.is_empty()
    }

    /// Returns the earliest deadline. A lease whose deadline is unknown may be long overdue.
    fn first_deadline(&self) -> Option<Duration> {
        let by_wall_clock = self.by_wall_clock.first().map(|(unix_ms, _)| End::UnixMs(*unix_ms));
        let by_wall_clock = by_wall_clock.map(|end| self.deadline(end).unwrap_or_default());
        by_wall_clock.into_iter().chain(self.by_ttl_clock.first().map(|it| it.0)).min()
    }

    /// Returns when the next lease is due, or the start of the term if that is later.
    pub(super) fn first_due(&self) -> Option<BootInstant> {
        Some(self.origin.0 + self.first_deadline()?.saturating_sub(self.origin.1))
    }

    /// Returns up to `count_max` leases that are due.
    pub(super) fn due(&self, now: BootInstant, count_max: usize) -> Vec<ExpiringLease> {
        let clock = self.clock(now);
        let by_ttl = self.by_ttl_clock.iter().take_while(|(deadline, _)| *deadline <= clock);
        let is_due = |unix_ms| self.deadline(End::UnixMs(unix_ms)).is_some_and(|it| it <= clock);
        let by_wall_clock = self.by_wall_clock.iter().take_while(|(unix_ms, _)| is_due(*unix_ms));
        let due = by_ttl.map(|it| it.1).chain(by_wall_clock.map(|it| it.1)).take(count_max);
        let named =
            |lease| Some(ExpiringLease { lease, grant: self.leases.get(&lease)?.terms.grant });
        due.filter_map(named).collect()
    }

    /// Records that all keys which were due at `instant` have been deleted or are locked.
    pub(super) fn note_swept(&mut self, instant: BootInstant) {
        self.swept = Some(self.clock(instant));
    }

    /// Returns whether a key that was due `grace` before `instant` still awaits its deletion. The
    /// first keys of a term get no grace.
    pub(super) fn is_behind(&self, instant: BootInstant, grace: Duration) -> bool {
        let target =
            self.clock(instant).saturating_sub(self.swept.map_or(Duration::ZERO, |_| grace));
        self.swept < Some(target) && self.first_deadline().is_some_and(|first| first <= target)
    }

    /// Returns how long a lease has left; `None` if it is unknown.
    pub(super) fn remaining(&self, lease: LeaseId, now: BootInstant) -> Option<Duration> {
        Some(self.deadline(self.leases.get(&lease)?.end)?.saturating_sub(self.clock(now)))
    }

    /// Returns the encoded TTL of a lease.
    pub(super) fn ttl_ms(&self, lease: LeaseId) -> Option<u64> {
        self.leases.get(&lease).map(|held| held.terms.ttl_ms)
    }

    /// See [`aspen_core::Leases::aged_ttls`].
    pub(super) fn aged_ttl(&self, lease: LeaseId, now: BootInstant) -> Option<u64> {
        Some(match KeyTtl::decode(self.ttl_ms(lease)?) {
            KeyTtl::Whole(ttl_ms) => {
                let remaining_ms = whole_ms(self.remaining(lease, now)?) + 1;
                KeyTtl::Aged { ttl_ms, remaining_ms }.encode()
            }
            other => other.encode(),
        })
    }

    pub(super) fn count(&self) -> usize {
        self.leases.len()
    }

    pub(super) fn needs_checkpoints(&self) -> bool {
        !self.by_ttl_clock.is_empty()
    }

    /// Returns up to `count_max` deadlines that a checkpoint must record, rounded up.
    pub(super) fn unrecorded(&self, count_max: usize) -> Vec<(LeaseId, u64)> {
        let deadline = |lease: &LeaseId| self.deadline(self.leases.get(lease)?.end);
        let rounded_up = |lease: &LeaseId| Some((*lease, whole_ms(deadline(lease)?) + 1));
        self.unrecorded.iter().take(count_max).filter_map(rounded_up).collect()
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    const OWN: LeaseId = LeaseId::PRIVATE_FIRST;
    const RECORDED: u64 = 1 << 63;

    fn row(lease: LeaseId, grant: u64, ttl_ms: u64) -> LeaseChange {
        (lease, Some(LeaseTerms { grant, ttl_ms }))
    }

    fn time(at: BootInstant, unix_ms: u64) -> GroupTime {
        GroupTime { at, earliest_ms: unix_ms, latest_ms: unix_ms, is_agreed: true }
    }

    #[test]
    fn a_deadline_is_recorded_once_unless_it_is_renewed() {
        let start = BootInstant::now();
        let leases = [row(OWN, 0, 5_000), row(LeaseId::TTL_CLOCK, RECORDED, 700)];
        let mut keys = KeyTtls::begin(&leases, None, start);
        assert_eq!((keys.date(start), keys.unrecorded(10)), ((700, None), vec![(OWN, 5_701)]));
        let later = start + ms(100);
        keys.keep_alive(OWN, later);
        keys.apply(&[row(OWN, RECORDED | 5_701, 5_000)], later);
        assert_eq!(keys.unrecorded(10), [(OWN, 5_801)]);
        keys.apply(&[row(OWN, RECORDED | 5_801, 5_000)], later);
        assert_eq!(keys.unrecorded(10), []);
        keys.apply(&[(OWN, None)], later);
        assert!(!keys.needs_checkpoints());
    }

    #[test]
    fn only_a_dated_clock_counts_a_stop_and_it_never_goes_back() {
        let now = BootInstant::now();
        let left = |dated_ms, time| {
            let clock = row(LeaseId::TTL_CLOCK, RECORDED | dated_ms, 1_000);
            let leases = [row(OWN, RECORDED | 6_000, 9_000), clock];
            KeyTtls::begin(&leases, Some(time), now).remaining(OWN, now)
        };
        assert_eq!(left(50_000, time(now, 52_000)), Some(ms(3_000)));
        assert_eq!(left(50_000, time(now, 10_000)), Some(ms(5_000)));
        assert_eq!(left(0, time(now, 52_000)), Some(ms(5_000)));
        let unconfirmed = GroupTime { is_agreed: false, ..time(now, 52_000) };
        assert_eq!(left(50_000, unconfirmed), Some(ms(5_000)));
    }

    #[test]
    fn a_jump_of_the_wall_clocks_moves_expires_at_but_no_ttl() {
        let (now, dated) = (BootInstant::now(), LeaseId::new(OWN.get() + 1));
        let leases = [row(OWN, 0, 5_000), row(dated, 1, KeyTtl::Until(55_000).encode())];
        let mut keys = KeyTtls::begin(&leases, Some(time(now, 50_000)), now);
        assert_eq!(keys.due(now, 10), []);
        keys.set_time(time(now, 90_000));
        assert_eq!(keys.due(now, 10), [ExpiringLease { lease: dated, grant: 1 }]);
        assert_eq!(keys.remaining(OWN, now), Some(ms(5_000)));
    }
}
