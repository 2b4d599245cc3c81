//! Tests of the workloads: each passes on a correct store with faults, and finds a store's bugs.

mod faulty_leases;
mod faulty_store;
mod faulty_watch;
mod outage;
mod store_bug;
mod world;

use super::{all, named};
use store_bug::StoreBug;
use world::{WorkloadRun, check_fairness, simulate};

/// How many seeds must pass on a correct store.
const CORRECT_SEEDS: u64 = 12;

/// Within how many seeds a bug must be found.
const BUGGY_SEEDS: u64 = 30;

fn simulate_named(name: &str, seed: u64, bug: Option<StoreBug>) -> WorkloadRun {
    simulate(&named(name).expect("a workload of that name"), seed, bug)
}

fn passes(name: &str) {
    for seed in 0..CORRECT_SEEDS {
        let run = simulate_named(name, seed, None);
        assert_eq!(run.result, Ok(()), "{name}, seed {seed}");
        assert!(run.changes > 60, "{name}, seed {seed}: only {} changes", run.changes);
    }
}

fn finds(name: &str, bug: StoreBug) {
    let found = (0..BUGGY_SEEDS).any(|seed| simulate_named(name, seed, Some(bug)).result.is_err());
    assert!(found, "{name} does not find {bug:?}");
}

/// Two tests for each workload: it passes on a correct store, and it finds each of the listed bugs.
macro_rules! workload_tests {
    ($($name:ident: $($bug:ident),+;)+) => {
        const TESTED: &[&str] = &[$(stringify!($name)),+];

        $(mod $name {
            #[test]
            fn passes_on_a_correct_store_with_faults() {
                super::passes(stringify!($name));
            }

            #[test]
            fn finds_bugs() {
                $(super::finds(stringify!($name), super::StoreBug::$bug);)+
            }
        })+
    };
}

workload_tests! {
    register: StaleReads, LostWrites, RepeatedWrites, LateRepeats, ForgottenConditions,
        FalseFailures, Rollbacks;
    lease_register: StaleReads, LostWrites, RepeatedWrites, LateRepeats, ForgottenConditions,
        FalseFailures, Rollbacks;
    ring: LostWrites, TornWrites, ForgottenConditions, FalseFailures, Rollbacks;
    bank: LostWrites, TornWrites, ForgottenConditions, ComparedVersions, FalseFailures, Rollbacks;
    counter: StaleReads, LostWrites, ForgottenConditions, FalseFailures, Rollbacks;
    append_once: LostWrites, RepeatedWrites, LateRepeats, FalseFailures, Rollbacks;
    range: StaleReads, LostWrites, LateRepeats, TornWrites, ShortDeletes, DriftingPages,
        SkippingCursors, FalseRevisions, FalseFailures, Rollbacks;
    phantom: ForgottenRanges, LostWrites, FalseFailures;
    write_during_read: StaleReads, LostWrites, RepeatedWrites, LateRepeats, TornWrites,
        ForgottenConditions, ForgottenRanges, ShortDeletes, DriftingPages, SkippingCursors,
        FalseRevisions, FalseFailures, Rollbacks;
    sideband: StaleReads, LostWrites, FalseRevisions, Rollbacks;
    transactions: LostWrites, RepeatedWrites, TornWrites, ForgottenConditions,
        FalseFailures, Rollbacks;
    leases: EarlyEnds, EndlessLeases, OutlivingKeys, UnlistedKeys;
    pins: ForgottenPins;
    locks: EarlyEnds, EndlessLeases, OutlivingKeys, LostWrites, ForgottenConditions, Rollbacks;
    coordination: FalseFailures, LostWrites, EarlyEnds, EndlessLeases;
    watch: SkippedEvents, RepeatedEvents, TornEvents, LostWrites;
    sharded_bank: LostWrites, TornWrites, ForgottenConditions, FalseFailures, Rollbacks;
    sharded_lists: StaleReads, LostWrites, TornWrites, ForgottenConditions, FalseFailures,
        Rollbacks;
    sharded_phantom: ForgottenRanges;
    sharded_ring: TornWrites, ForgottenConditions;
    sharded_watch: SkippedEvents, RepeatedEvents, TornEvents;
    indexes: LostWrites, TornWrites;
    serializability: StaleReads, LostWrites, TornWrites, ForgottenConditions, FalseRevisions,
        FalseFailures, Rollbacks;
    shop: LostWrites, TornWrites, SkippedEvents;
    collections: LostWrites, StaleReads;
    time_series: LostWrites;
    mixed: LostWrites;
    contention: LostWrites, RepeatedWrites, TornWrites, ForgottenConditions, FalseFailures;
}

/// Asserts that one rule finds a bug. The workload's other rules could hide that it never fails.
fn rule_finds(name: &str, bug: StoreBug, rule: &str) {
    let failure = |seed| simulate_named(name, seed, Some(bug)).result.err();
    let mut violations = (0..4 * BUGGY_SEEDS).filter_map(failure);
    assert!(violations.any(|violation| violation.invariant == rule), "{name}: {rule}");
}

#[test]
fn slow_a_stale_log_tail_is_found() {
    rule_finds(
        "sharded_watch",
        StoreBug::StaleReads,
        "the tail of a log has every acknowledged entry",
    );
}

#[test]
fn slow_a_wrong_watch_position_is_found() {
    rule_finds(
        "sharded_watch",
        StoreBug::IgnoredRevisions,
        "a watch's position matches its events",
    );
}

#[test]
fn slow_a_stale_query_is_found() {
    rule_finds("indexes", StoreBug::StaleReads, "a query sees acknowledged writes");
}

#[test]
fn slow_a_skipped_message_is_found() {
    rule_finds("coordination", StoreBug::StaleReads, "a consumer finds every acknowledged message");
}

#[test]
fn slow_a_reused_message_id_is_found() {
    rule_finds("coordination", StoreBug::LostWrites, "message ids are in commit order");
}

/// The model grants no turns, so its transactions back off.
#[test]
fn contention_finds_starvation_on_a_store_without_turns() {
    for seed in 0..CORRECT_SEEDS {
        let violation = check_fairness(&named("contention").unwrap(), seed).unwrap_err();
        assert_eq!(violation.invariant, "nothing starves under contention", "seed {seed}");
    }
}

#[test]
fn every_workload_is_tested_and_found_by_its_name() {
    let names: Vec<_> = all().iter().map(|workload| workload.name()).collect();
    for name in TESTED {
        assert!(names.contains(name), "{name} is tested and does not exist");
    }
    assert_eq!(names.len(), TESTED.len(), "{names:?}");
    assert!(named("no such workload").is_none());
}

#[test]
fn a_seed_determines_a_run() {
    for name in TESTED {
        let trace = |seed| simulate_named(name, seed, None).trace;
        assert_eq!(trace(3), trace(3), "{name}");
        assert_ne!(trace(3), trace(4), "{name}");
    }
}
