//! Planted bugs, each of which the bank test must find.

use super::bank::{self, Findings};
use super::link::{Bug, Faults};
use super::support::in_virtual_time;

fn is_found(bug: Bug) -> bool {
    (0..60).any(|seed| {
        let faults = |number: u64| Faults {
            delay_ms_max: 6,
            bug: Some(bug),
            // A process must die, so that there is a transaction to resolve.
            dies_at: (number == 3 && bug == Bug::RecoveryCommits).then_some((4, true)),
            ..Faults::default()
        };
        in_virtual_time(bank::run(3, seed, faults)) != Findings::new()
    })
}

#[test]
fn deciding_before_all_are_prepared_is_found() {
    assert!(is_found(Bug::DecidesUnprepared));
}

#[test]
fn releasing_locks_before_the_finish_is_found() {
    assert!(is_found(Bug::ReleasesLocksEarly));
}

#[test]
fn reading_past_locks_is_found() {
    assert!(is_found(Bug::ReadIgnoresLock));
}

#[test]
fn committing_what_is_undecided_is_found() {
    assert!(is_found(Bug::RecoveryCommits));
}
