//! One shard's queue of transactions that wait for a turn.
//!
//! The holders of turns never conflict with each other. Waiters are considered oldest first, and
//! may overtake those that are blocked: strict order would let few transactions run at a time. A
//! waiter that has been overtaken too often is *overdue*, and blocks younger ones as a holder does.
//! Holders wait for nobody and overdue waiters only for older entries, so there is no deadlock.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use aspen_core::request::contention::TURN_POLL_MS;
use aspen_core::runtime::Instant;
use aspen_core::turn::Footprint;
use aspen_core::{EndpointKey, ReadError, TransactionId};
use tokio::sync::Notify;

use super::{ContentionCounters, OwnedClaim};

/// How long a waiter keeps its place after its last request arrived.
const PLACE_KEPT_FOR: Duration = Duration::from_millis(2 * TURN_POLL_MS);

/// A waiter is overdue once this many times as many claims have arrived after it as the queue
/// holds. A lower factor shortens the longest waits; a higher one runs more turns at a time.
const OVERDUE_FACTOR: u64 = 2;

/// A holder is *late* after this part of its hold, which covers one attempt. It then no longer
/// blocks those that merely write the same keys: they would meet its locks only while it commits.
const LATE_AFTER_PART: u32 = 4;

#[derive(Default)]
pub(super) struct TurnQueue {
    holders: Vec<Contender>,
    /// In order of arrival.
    waiters: Vec<Contender>,
    arrivals: u64,
    /// No entry expires earlier.
    next_expiry: Option<Instant>,
}

/// The state of a claim in the queue.
pub(super) enum Place {
    Granted {
        waits: u32,
    },
    /// Notified when that changes.
    Waiting(Arc<Notify>),
    /// Its client must ask again.
    Absent,
}

struct Contender {
    claim: Arc<OwnedClaim>,
    arrival: u64,
    /// When it is removed, or when a holder becomes late.
    expires: Instant,
    is_late: bool,
    /// The arrival of an entry that blocks this one. There is no need to look again while it stays.
    blocker: Option<u64>,
    waits: u32,
    is_overdue: bool,
    /// Another turn of the same client has expired, so the client may be gone.
    is_suspect: bool,
    wake: Arc<Notify>,
}

impl Contender {
    /// Returns the key for which `waiter` must wait for this entry.
    fn blocks<'a>(&'a self, waiter: &'a Self) -> Option<&'a [u8]> {
        // A scoped ticket delays only itself: those that waited for it would hold up others outside
        // its scope. In return, it does not wait for others once it is overdue.
        let applies = self.claim.scope == waiter.claim.scope
            || (self.claim.scope.is_none() && !waiter.is_overdue);
        let conflict = if self.is_late { Footprint::read_conflict } else { Footprint::conflict };
        applies.then(|| conflict(&self.claim.footprint, &waiter.claim.footprint))?
    }

    fn is_barrier(&self) -> bool {
        self.is_overdue && !self.is_suspect
    }
}

impl TurnQueue {
    /// Adds a claim, or renews its place. For a new one, `report` gets the key that it waits for.
    pub(super) fn join(
        &mut self,
        claim: &Arc<OwnedClaim>,
        now: Instant,
        report: impl FnOnce(Option<&[u8]>),
    ) -> Result<Place, ReadError> {
        let is_same = |entry: &Contender| entry.claim.is(claim.owner, claim.id);
        if let Some(waiter) = self.waiters.iter_mut().find(|waiter| is_same(waiter)) {
            (waiter.expires, waiter.is_suspect) = (now + PLACE_KEPT_FOR, false);
        } else if !self.holders.iter().any(is_same) {
            claim.check_room(self.entries().map(|entry| &*entry.claim))?;
            let mut entry = self.new_entry(claim.clone(), now);
            let blocker = self.blocker_of(&entry, self.waiters.len());
            report(blocker.map(|(_, key)| key));
            entry.blocker = blocker.map(|(arrival, _)| arrival);
            if entry.blocker.is_none() {
                self.grant(entry, now);
                return Ok(Place::Granted { waits: 0 });
            }
            entry.waits = 1;
            self.expires_by(entry.expires);
            self.waiters.push(entry);
        }
        self.schedule(now);
        Ok(self.place_of(claim.owner, claim.id))
    }

    pub(super) fn place_of(&self, owner: EndpointKey, id: TransactionId) -> Place {
        let is_same = |entry: &&Contender| entry.claim.is(owner, id);
        if let Some(holder) = self.holders.iter().find(is_same) {
            return Place::Granted { waits: holder.waits };
        }
        let waiter = self.waiters.iter().find(is_same).filter(|waiter| !waiter.is_suspect);
        waiter.map_or(Place::Absent, |waiter| Place::Waiting(waiter.wake.clone()))
    }

    pub(super) fn held_by(&self, owner: EndpointKey) -> Vec<Arc<OwnedClaim>> {
        let claims = self.holders.iter().map(|holder| &holder.claim);
        claims.filter(|claim| claim.owner == owner).cloned().collect()
    }

    pub(super) fn leave(&mut self, owner: EndpointKey, id: TransactionId, now: Instant) {
        let is_same = |entry: &Contender| entry.claim.is(owner, id);
        let left = [&mut self.holders, &mut self.waiters].into_iter().find_map(|entries| {
            entries.iter().position(is_same).map(|index| entries.remove(index))
        });
        if let Some(left) = left {
            let blocked =
                self.waiters.iter_mut().filter(|waiter| waiter.blocker == Some(left.arrival));
            blocked.for_each(|waiter| waiter.blocker = None);
            self.schedule(now);
        }
    }

    /// Removes the entries whose time is up. The other waiters of a client whose turn has expired
    /// must ask again before they get theirs, so that a dead client delays others only once.
    pub(super) fn expire(&mut self, now: Instant, counters: &ContentionCounters) {
        debug_assert!(self.next_expiry.is_some() || self.entries().next().is_none());
        if self.next_expiry.is_none_or(|next| now < next) {
            return;
        }
        let mut gone = Vec::new();
        for holder in &mut self.holders {
            if !holder.is_late && holder.expires <= now {
                holder.is_late = true;
                holder.expires += holder.claim.hold - holder.claim.hold / LATE_AFTER_PART;
                gone.push(holder.arrival);
            }
        }
        for holder in self.holders.extract_if(.., |holder| holder.expires <= now) {
            counters.expired_turns.fetch_add(1, Relaxed);
            gone.push(holder.arrival);
            let own = |waiter: &&mut Contender| {
                waiter.claim.owner == holder.claim.owner && !waiter.is_suspect
            };
            for waiter in self.waiters.iter_mut().filter(own) {
                waiter.is_suspect = true;
                waiter.wake.notify_one();
                gone.push(waiter.arrival);
            }
        }
        let absent = self.waiters.extract_if(.., |waiter| waiter.expires <= now);
        gone.extend(absent.map(|waiter| waiter.arrival));
        gone.sort_unstable();
        for waiter in &mut self.waiters {
            waiter.blocker.take_if(|blocker| gone.binary_search(blocker).is_ok());
        }
        self.next_expiry = self.entries().map(|entry| entry.expires).min();
        self.schedule(now);
    }

    #[cfg(not(madsim))]
    pub(super) fn waiting(&self) -> usize {
        self.waiters.len()
    }

    #[cfg(not(madsim))]
    pub(super) fn is_empty(&self) -> bool {
        self.entries().next().is_none()
    }

    fn entries(&self) -> impl Iterator<Item = &Contender> {
        self.holders.iter().chain(&self.waiters)
    }

    fn new_entry(&mut self, claim: Arc<OwnedClaim>, now: Instant) -> Contender {
        self.arrivals += 1;
        Contender {
            claim,
            arrival: self.arrivals,
            expires: now + PLACE_KEPT_FOR,
            is_late: false,
            blocker: None,
            waits: 0,
            is_overdue: false,
            is_suspect: false,
            wake: Arc::default(),
        }
    }

    /// Returns an entry that blocks a waiter with `older` others before it, and the key.
    fn blocker_of<'a>(&'a self, waiter: &'a Contender, older: usize) -> Option<(u64, &'a [u8])> {
        let barriers = self.waiters.iter().take(older).filter(|other| other.is_barrier());
        // The youngest holders come first, because they stay longest.
        let mut entries = self.holders.iter().rev().chain(barriers);
        entries.find_map(|other| Some((other.arrival, other.blocks(waiter)?)))
    }

    /// Grants a turn to every waiter that nothing blocks.
    fn schedule(&mut self, now: Instant) {
        debug_assert!(self.waiters.is_sorted_by(|a, b| a.arrival < b.arrival));
        let overtaken_max = OVERDUE_FACTOR * (self.holders.len() + self.waiters.len()) as u64;
        let mut index = 0;
        while let Some(waiter) = self.waiters.get_mut(index) {
            waiter.is_overdue |= self.arrivals - waiter.arrival > overtaken_max;
            if waiter.blocker.is_none() && !waiter.is_suspect {
                let Some((blocker, _)) = self.blocker_of(&self.waiters[index], index) else {
                    let granted = self.waiters.remove(index);
                    self.grant(granted, now);
                    continue;
                };
                let waiter = &mut self.waiters[index];
                (waiter.blocker, waiter.waits) = (Some(blocker), waiter.waits.saturating_add(1));
            }
            index += 1;
        }
    }

    fn grant(&mut self, mut entry: Contender, now: Instant) {
        debug_assert!(entry.blocker.is_none() && !entry.is_suspect && !entry.is_late);
        entry.expires = now + entry.claim.hold / LATE_AFTER_PART;
        entry.wake.notify_one();
        self.expires_by(entry.expires);
        self.holders.push(entry);
    }

    fn expires_by(&mut self, time: Instant) {
        self.next_expiry = Some(self.next_expiry.map_or(time, |next| next.min(time)));
    }
}
