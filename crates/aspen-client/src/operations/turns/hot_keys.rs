//! The keys for which a client's transactions have recently had to queue.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{Key, Span, Transaction};
use parking_lot::Mutex;

/// A key stays hot for one to two generations. Longer costs an extra round trip for longer after
/// the contention has ended; shorter forgets keys between the transactions of a slow client.
const GENERATION: Duration = Duration::from_millis(1_500);

const GENERATION_KEYS_MAX: usize = 1_024;

#[derive(Debug, Default)]
pub(super) struct HotKeys {
    /// Spares uncontended transactions the lock and the clock.
    has_any: AtomicBool,
    generations: Mutex<Generations>,
}

#[derive(Debug, Default)]
struct Generations {
    current: BTreeSet<Key>,
    previous: BTreeSet<Key>,
    ends: Option<Instant>,
}

impl HotKeys {
    pub(super) fn add(&self, keys: &[Key]) {
        let mut generations = self.generations.lock();
        generations.age(runtime::now());
        let room = GENERATION_KEYS_MAX - generations.current.len();
        generations.current.extend(keys.iter().take(room).cloned());
        self.has_any.store(true, Ordering::Relaxed);
    }

    pub(super) fn are_used_by(&self, part: &Transaction) -> bool {
        if !self.has_any.load(Ordering::Relaxed) {
            return false;
        }
        let mut generations = self.generations.lock();
        generations.age(runtime::now());
        let sets = [&generations.current, &generations.previous];
        self.has_any.store(sets.iter().any(|set| !set.is_empty()), Ordering::Relaxed);
        part.accesses().any(|access| {
            sets.iter().any(|set| match &access.span {
                Span::Key(key) => set.contains(key),
                Span::Range(range) => set.range::<[u8], _>(range.bounds()).next().is_some(),
            })
        })
    }
}

impl Generations {
    fn age(&mut self, now: Instant) {
        if self.ends.is_some_and(|ends| now < ends) {
            return;
        }
        self.previous = std::mem::take(&mut self.current);
        if self.ends.is_some_and(|ends| now >= ends + GENERATION) {
            self.previous.clear();
        }
        self.ends = Some(now + GENERATION);
    }
}

#[cfg(test)]
mod tests {
    use aspen_core::{KeyRange, Operation};

    use super::*;

    #[test]
    fn a_key_is_hot_for_a_while() {
        let deleting = |prefix: &'static str| {
            let success = vec![Operation::DeleteRange { range: KeyRange::prefix(prefix) }];
            Transaction { success, ..Transaction::default() }
        };
        let hot = HotKeys::default();
        hot.add(&[Key::try_from("ab").unwrap()]);
        let pass = |generations| {
            let mut state = hot.generations.lock();
            let later = state.ends.unwrap() + GENERATION * generations;
            state.age(later);
        };
        pass(0);
        assert!(hot.are_used_by(&deleting("a")) && !hot.are_used_by(&deleting("b")));
        hot.add(&[Key::try_from("b").unwrap()]);
        pass(1);
        assert!(!hot.are_used_by(&deleting("")));
    }
}
