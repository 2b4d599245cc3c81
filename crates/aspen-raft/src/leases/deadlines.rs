//! Deadlines of shared leases in one term of a leader. No clock is read here.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aspen_core::runtime::Instant;
use aspen_core::{ExpiringLease, LeaseId, LoadId};
use aspen_storage::{LeaseChange, LeaseTerms};

/// Every shared lease with its deadline. The mark of a load is none: it ends with the load.
#[derive(Debug, Default)]
pub(crate) struct LeaseDeadlines {
    leases: BTreeMap<LeaseId, HeldLease>,
    /// Deadlines of leases that are not ending, soonest first.
    by_deadline: BTreeSet<(Instant, LeaseId)>,
    /// Leases whose end was, or is about to be, proposed. They cannot be kept alive any more: the
    /// proposal may take effect.
    ending: BTreeSet<LeaseId>,
    /// Shared leases whose deadline has not been compared with their home's since the grant.
    unchecked: BTreeMap<LeaseId, HomeCheck>,
    /// The mark of the load that has closed the shard.
    mark: Option<(LeaseId, LeaseTerms)>,
    cutover: Option<Cutover>,
}

/// A shard that was serving is closed by a resize, or by a restore that has loaded nothing yet. If
/// it reopens, the state machine grants every lease anew, which must not renew them.
#[derive(Clone, Copy, Debug)]
struct Cutover {
    since: Instant,
    /// The reopening makes the grants up to this number. Later ones come from clients.
    last_grant: u64,
}

#[derive(Clone, Copy, Debug)]
struct HeldLease {
    terms: LeaseTerms,
    deadline: Instant,
    /// The deadline that the last keep-alive at this leader has promised.
    promised: Option<Instant>,
}

/// When a lease is compared with its home.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HomeCheck {
    /// Right after its grant.
    Prompt,
    /// After a failover or an outage, during which it may have ended there.
    Late,
}

/// The outcome of a request to keep a lease alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeepAliveOutcome {
    /// It has its whole TTL again, in milliseconds.
    Alive(u64),
    /// Its end was proposed, and may be committed.
    Ending,
    /// There is no such lease, or it ends by the wall clock.
    Gone,
}

pub(super) fn is_shared_or_mark(lease: LeaseId) -> bool {
    !lease.is_private() || LoadId::is_mark(lease)
}

impl LeaseDeadlines {
    /// Starts a term. Leases get their whole TTL and `grace`, in which their holders can find the
    /// new leader.
    pub(crate) fn begin(leases: Vec<(LeaseId, LeaseTerms)>, now: Instant, grace: Duration) -> Self {
        let mut deadlines = Self::default();
        deadlines.load(leases, now + grace);
        deadlines.unchecked.values_mut().for_each(|check| *check = HomeCheck::Late);
        deadlines
    }

    /// Records leases that were granted or have ended. It ignores those that are private.
    pub(crate) fn apply(&mut self, mut changes: Vec<LeaseChange>, now: Instant) {
        changes.retain(|(lease, _)| is_shared_or_mark(*lease));
        let was_serving = self.mark.is_none() && !self.leases.is_empty();
        let mark_before = self.mark;
        let is_new = |(lease, terms): &LeaseChange| {
            terms.is_some() && !LoadId::is_mark(*lease) && !self.leases.contains_key(lease)
        };
        let is_loading = changes.iter().any(is_new);
        if is_loading && self.is_being_restored() {
            self.cutover = None;
        }
        for (lease, terms) in changes {
            match terms {
                Some(terms) if LoadId::is_mark(lease) => self.mark = Some((lease, terms)),
                Some(terms) => self.granted(lease, terms, now),
                None if LoadId::is_mark(lease) => drop(self.mark.take_if(|it| it.0 == lease)),
                None => drop(self.remove(lease)),
            }
        }
        debug_assert!(self.by_deadline.len() <= self.leases.len());
        debug_assert!(self.unchecked.len() <= self.leases.len());
        if self.mark != mark_before {
            // A new shard has no lease before its mark, and must renew all when it opens.
            let is_cutover = was_serving || self.cutover.is_some();
            let mark =
                self.mark.filter(|_| is_cutover && !(is_loading && self.is_being_restored()));
            let regrants = self.leases.len() as u64;
            self.cutover =
                mark.map(|(_, it)| Cutover { since: now, last_grant: it.grant + regrants });
        }
    }

    /// Replaces all leases. Those that are known keep their deadlines, others have their whole TTL
    /// from `now` on.
    pub(crate) fn load(&mut self, leases: Vec<(LeaseId, LeaseTerms)>, now: Instant) {
        let present: BTreeSet<LeaseId> = leases.iter().map(|(lease, _)| *lease).collect();
        let known = self.leases.keys().copied().chain(self.mark.map(|(mark, _)| mark));
        let ended = known.filter(|it| !present.contains(it)).map(|lease| (lease, None));
        let changes = ended.chain(leases.into_iter().map(|(lease, terms)| (lease, Some(terms))));
        self.apply(changes.collect(), now);
    }

    fn granted(&mut self, lease: LeaseId, terms: LeaseTerms, now: Instant) {
        if self.leases.get(&lease).is_some_and(|held| held.terms == terms) {
            return;
        }
        let deadline = now + Duration::from_millis(terms.ttl_ms);
        let mut held = HeldLease { terms, deadline, promised: None };
        let reopening = self.cutover.filter(|cutover| terms.grant <= cutover.last_grant);
        if let Some((before, cutover)) = self.remove(lease).zip(reopening) {
            // Holders could not send keep-alives while the shard was closed.
            let closed = now.saturating_duration_since(cutover.since);
            held = HeldLease { terms, deadline: before.deadline + closed, ..before };
        }
        self.leases.insert(lease, held);
        self.by_deadline.insert((held.deadline, lease));
        self.unchecked.entry(lease).or_insert(HomeCheck::Prompt);
    }

    fn remove(&mut self, lease: LeaseId) -> Option<HeldLease> {
        let held = self.leases.remove(&lease)?;
        self.by_deadline.remove(&(held.deadline, lease));
        self.ending.remove(&lease);
        self.unchecked.remove(&lease);
        Some(held)
    }

    /// Returns whether a restore or a resize has closed the shard.
    pub(crate) fn is_closed(&self) -> bool {
        self.mark.is_some()
    }

    /// Returns whether a restore has closed the shard.
    pub(crate) fn is_being_restored(&self) -> bool {
        self.mark.is_some_and(|(mark, _)| LoadId::resize_number(mark).is_none())
    }

    /// Returns whether leases wait to be compared with their homes.
    pub(crate) fn has_unchecked(&self) -> bool {
        self.mark.is_none() && !self.unchecked.is_empty()
    }

    /// Takes up to `count_max` leases to compare with their homes.
    pub(crate) fn take_unchecked(&mut self, count_max: usize) -> Vec<(LeaseId, HomeCheck)> {
        let count = if self.has_unchecked() { count_max } else { 0 };
        std::iter::from_fn(|| self.unchecked.pop_first()).take(count).collect()
    }

    /// Puts a lease back whose home did not answer.
    pub(crate) fn check_again(&mut self, lease: LeaseId) {
        if self.leases.contains_key(&lease) {
            self.unchecked.insert(lease, HomeCheck::Late);
        }
    }

    /// Makes the copy of a lease due when it is due at its home, unless more was promised here.
    pub(crate) fn follow_home(&mut self, lease: LeaseId, at_home: Instant) {
        let Some(held) = self.leases.get_mut(&lease) else { return };
        let deadline = held.promised.map_or(at_home, |promised| promised.max(at_home));
        if deadline < held.deadline && self.by_deadline.remove(&(held.deadline, lease)) {
            held.deadline = deadline;
            self.by_deadline.insert((deadline, lease));
        }
    }

    /// Gives a lease its whole TTL from an instant on; never takes any time from it.
    pub(crate) fn keep_alive(&mut self, lease: LeaseId, from: Instant) -> KeepAliveOutcome {
        let Some(held) = self.leases.get_mut(&lease) else { return KeepAliveOutcome::Gone };
        if self.ending.contains(&lease) {
            return KeepAliveOutcome::Ending;
        }
        let deadline = from + Duration::from_millis(held.terms.ttl_ms);
        if deadline > held.deadline {
            self.by_deadline.remove(&(held.deadline, lease));
            self.by_deadline.insert((deadline, lease));
            held.deadline = deadline;
        }
        held.promised = held.promised.max(Some(deadline));
        KeepAliveOutcome::Alive(held.terms.ttl_ms)
    }

    /// Leases whose end is to be proposed, at most `count_max`; from here on they cannot be kept
    /// alive. Those proposed before come first, since their end is not certain yet.
    pub(crate) fn take_due(&mut self, now: Instant, count_max: usize) -> Vec<ExpiringLease> {
        while self.ending.len() < count_max {
            match self.by_deadline.first().copied() {
                Some((deadline, lease)) if deadline <= now => {
                    debug_assert_eq!(self.leases.get(&lease).map(|it| it.deadline), Some(deadline));
                    debug_assert!(!self.ending.contains(&lease));
                    self.by_deadline.pop_first();
                    self.ending.insert(lease);
                }
                _ => break,
            }
        }
        let named = |lease: &LeaseId| {
            let grant = self.leases.get(lease)?.terms.grant;
            Some(ExpiringLease { lease: *lease, grant })
        };
        self.ending.iter().take(count_max).filter_map(named).collect()
    }

    /// The leases that are due and have not ended yet.
    pub(crate) fn ending(&self) -> Vec<LeaseId> {
        self.ending.iter().copied().collect()
    }

    /// Lets a lease that was due live on until an instant, as its home says.
    pub(crate) fn postpone(&mut self, lease: LeaseId, until: Instant) {
        if let Some(held) = self.leases.get_mut(&lease)
            && self.ending.remove(&lease)
        {
            debug_assert!(!self.by_deadline.contains(&(held.deadline, lease)));
            held.deadline = until;
            self.by_deadline.insert((until, lease));
        }
    }

    /// When the next lease ends; at once while the end of any is not certain.
    pub(crate) fn next(&self, now: Instant) -> Option<Instant> {
        match self.ending.is_empty() {
            true => self.by_deadline.first().map(|(deadline, _)| *deadline),
            false => Some(now),
        }
    }

    /// A lease's TTL, and how long it has left.
    pub(crate) fn remaining(&self, lease: LeaseId, now: Instant) -> Option<(u64, Duration)> {
        let held = self.leases.get(&lease)?;
        let left = match self.ending.contains(&lease) {
            true => Duration::ZERO,
            false => held.deadline.saturating_duration_since(now),
        };
        Some((held.terms.ttl_ms, left))
    }

    /// A lease's TTL, in milliseconds.
    pub(crate) fn ttl_ms(&self, lease: LeaseId) -> Option<u64> {
        self.leases.get(&lease).map(|held| held.terms.ttl_ms)
    }

    /// How many leases there are, those that are ending included.
    pub(crate) fn count(&self) -> usize {
        self.leases.len()
    }

    /// Leases above an id, at most `count_max`, and whether there are more.
    pub(crate) fn list(&self, after: LeaseId, count_max: usize) -> (Vec<LeaseId>, bool) {
        let first = LeaseId::new(after.get().saturating_add(1));
        let mut rest = self.leases.range(first..).map(|(lease, _)| *lease);
        let leases = rest.by_ref().take(count_max).collect();
        (leases, rest.next().is_some())
    }
}

#[cfg(test)]
mod tests;
