//! Priority for reads whose keys are always locked by one transaction or another.
//!
//! A read is *overtaken* if the locks that it first met are gone, and later ones have replaced
//! them. The leader then closes the gate: it refuses prepares that write those keys until the read
//! has its revision. Afterwards the gate stays open for longer than it was closed, so that readers
//! cannot starve writers. Only progress depends on this state, so it is not replicated.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aspen_core::access::KeySet;
use aspen_core::runtime::Instant;
use aspen_core::{Access, LockMode, Transaction};
use parking_lot::Mutex;

/// How many different reads are tracked. Others get their place when one of these is served.
const BLOCKED_READS_MAX: usize = 256;

/// How long a refused read keeps its place until its client sends it again.
const RETRY_WITHIN: Duration = Duration::from_secs(2);

/// The gate closes for at most twice as long as a read has waited, within these bounds.
const CLOSING_SHORTEST: Duration = Duration::from_millis(250);
const CLOSING_LONGEST: Duration = Duration::from_secs(2);

/// The gate stays open this many times as long as it was closed, up to [`CLOSING_LONGEST`].
const OPEN_PER_CLOSED: u32 = 3;

#[derive(Default)]
pub(crate) struct PrepareGate {
    is_in_use: AtomicBool,
    state: Mutex<GateState>,
}

#[derive(Default)]
struct GateState {
    reads: Vec<BlockedRead>,
    /// When the gate closed, and when it opens at the latest.
    closed: Option<(Instant, Instant)>,
    open_until: Option<Instant>,
}

/// All reads of the same keys, and their retries.
struct BlockedRead {
    accesses: Vec<Access>,
    first_seen: Instant,
    last_seen: Instant,
    /// The number of prepares before those that can overtake it.
    prepares: Option<u64>,
    is_overtaken: bool,
    /// Its keys, while the gate is closed for it.
    reserved: Option<KeySet>,
}

impl PrepareGate {
    pub(super) fn is_in_use(&self) -> bool {
        self.is_in_use.load(Ordering::Relaxed)
    }

    /// Records that a read has met a lock, and returns whether it was overtaken. The replica has
    /// seen `prepares` so far, and `is_locked_by(n)` looks for locks of the first `n`.
    pub(super) fn blocked(
        &self,
        accesses: &[Access],
        prepares: u64,
        is_locked_by: impl FnOnce(u64) -> bool,
        now: Instant,
    ) -> bool {
        self.update(now, |state| {
            let Some(read) = state.track(accesses, now) else { return false };
            read.last_seen = now;
            read.is_overtaken = !is_locked_by(*read.prepares.get_or_insert(prepares));
            let (is_overtaken, waited) =
                (read.is_overtaken, now.saturating_duration_since(read.first_seen));
            if is_overtaken {
                state.close(now, (2 * waited).clamp(CLOSING_SHORTEST, CLOSING_LONGEST));
            }
            is_overtaken
        })
    }

    /// Records that a read has its revision.
    pub(super) fn served(&self, accesses: &[Access], now: Instant) {
        self.update(now, |state| {
            state.reads.retain(|read| read.accesses != accesses);
            state.open_if_due(now);
        });
    }

    /// Returns whether a transaction's prepare must be refused.
    pub(crate) fn refuses(&self, transaction: &Transaction, now: Instant) -> bool {
        if !self.is_in_use() {
            return false;
        }
        let writes = transaction.accesses().filter(|access| access.mode == LockMode::Exclusive);
        let writes: Vec<_> = writes.map(|access| access.span.to_range()).collect();
        self.update(now, |state| {
            let mut reserved = state.reads.iter().filter_map(|read| read.reserved.as_ref());
            reserved.any(|keys| writes.iter().any(|range| keys.overlaps(range)))
        })
    }

    fn update<T>(&self, now: Instant, change: impl FnOnce(&mut GateState) -> T) -> T {
        let mut state = self.state.lock();
        state.reads.retain(|read| now < read.last_seen + RETRY_WITHIN);
        state.open_if_due(now);
        let result = change(&mut state);
        self.is_in_use.store(!state.reads.is_empty(), Ordering::Relaxed);
        result
    }
}

impl GateState {
    fn track(&mut self, accesses: &[Access], now: Instant) -> Option<&mut BlockedRead> {
        let known = self.reads.iter().position(|read| read.accesses == accesses);
        let index = known.unwrap_or(self.reads.len());
        if known.is_none() && index < BLOCKED_READS_MAX {
            self.reads.push(BlockedRead {
                accesses: accesses.to_vec(),
                first_seen: now,
                last_seen: now,
                prepares: None,
                is_overtaken: false,
                reserved: None,
            });
        }
        self.reads.get_mut(index)
    }

    /// Closes the gate for all reads that are overtaken now. Later ones cannot prolong that.
    fn close(&mut self, now: Instant, limit: Duration) {
        if self.closed.is_some() || self.open_until.is_some_and(|until| now < until) {
            return;
        }
        debug_assert!(self.reads.iter().all(|read| read.reserved.is_none()));
        self.closed = Some((now, now + limit));
        for read in self.reads.iter_mut().filter(|read| read.is_overtaken) {
            read.reserved =
                Some(read.accesses.iter().map(|access| access.span.to_range()).collect());
        }
    }

    fn open_if_due(&mut self, now: Instant) {
        let Some((since, until)) = self.closed else { return };
        if now < until && self.reads.iter().any(|read| read.reserved.is_some()) {
            return;
        }
        // These may be waiting for a failed coordinator, and refusing others would not help.
        for read in self.reads.iter_mut().filter(|read| read.reserved.is_some()) {
            (read.reserved, read.prepares, read.is_overtaken) = (None, None, false);
        }
        let opened = now.min(until);
        let pause = opened.saturating_duration_since(since) * OPEN_PER_CLOSED;
        (self.closed, self.open_until) = (None, Some(opened + pause.min(CLOSING_LONGEST)));
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    #![allow(clippy::unwrap_used)]
    use aspen_core::{Key, KeyRange, Operation, runtime};

    use super::*;

    struct Fixture {
        gate: PrepareGate,
        start: Instant,
    }

    fn scan(prefix: &'static str) -> [Access; 1] {
        [Access::read_range(&KeyRange::prefix(prefix))]
    }

    impl Fixture {
        /// A scan of `a` has met prepare 1, and was overtaken by prepare 2 after 10 ms.
        fn closed() -> Self {
            let fixture = Self { gate: PrepareGate::default(), start: runtime::now() };
            assert!(!fixture.blocked("a", 1, 0) && !fixture.refuses("a1", 0));
            assert!(fixture.blocked("a", 2, 10) && fixture.refuses("a1", 10));
            fixture
        }

        fn at(&self, ms: u64) -> Instant {
            self.start + Duration::from_millis(ms)
        }

        fn blocked(&self, prefix: &'static str, holder: u64, ms: u64) -> bool {
            self.gate.blocked(&scan(prefix), holder, |first| holder <= first, self.at(ms))
        }

        fn refuses(&self, key: &str, ms: u64) -> bool {
            let success = vec![Operation::Delete { key: Key::try_from(key).unwrap() }];
            self.gate.refuses(&Transaction { success, ..Transaction::default() }, self.at(ms))
        }
    }

    #[test]
    fn writers_get_a_pause_before_the_next_reader() {
        let fixture = Fixture::closed();
        assert!(!fixture.blocked("b", 3, 11) && fixture.blocked("b", 4, 12));
        assert!(!fixture.refuses("b1", 12));
        fixture.gate.served(&scan("a"), fixture.at(20));
        assert!(fixture.blocked("b", 5, 49) && !fixture.refuses("b1", 49));
        assert!(fixture.blocked("b", 5, 50) && fixture.refuses("b1", 50));
        assert!(!fixture.refuses("a1", 50));
    }

    #[test]
    fn an_abandoned_lock_closes_the_gate_only_once() {
        let fixture = Fixture::closed();
        for ms in (260..5_000).step_by(100) {
            assert!(!fixture.blocked("a", 2, ms) && !fixture.refuses("a1", ms), "{ms}");
        }
    }

    #[test]
    fn a_read_that_is_not_retried_is_forgotten() {
        let fixture = Fixture::closed();
        assert!(!fixture.refuses("a1", 2_010) && !fixture.gate.is_in_use());
    }
}
