//! Counts of the observations that each checker judged. A checker that sees nothing cannot fail.
//!
//! The counts belong to the thread, because each simulated run has a thread of its own.

use std::cell::RefCell;
use std::collections::BTreeMap;

/// The number of observations, by checker and then by kind.
pub type Counts = BTreeMap<&'static str, BTreeMap<&'static str, u64>>;

thread_local! {
    static COUNTS: RefCell<Counts> = RefCell::default();
}

/// Records that `checker` judged `number` more observations of a kind.
pub fn count(checker: &'static str, kind: &'static str, number: usize) {
    COUNTS.with_borrow_mut(|counts| {
        *counts.entry(checker).or_default().entry(kind).or_default() += number as u64;
    });
}

/// Returns this thread's counts, and resets them.
pub fn take_counts() -> Counts {
    COUNTS.take()
}
