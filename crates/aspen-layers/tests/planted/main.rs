//! Planted bugs in collections and time series, each of which a test scenario must detect.
//!
//! Built with `RUSTFLAGS="--cfg madsim"`; empty otherwise.
#![cfg(madsim)]
#![allow(clippy::unwrap_used, clippy::panic)]

#[path = "../layers/index/conditions.rs"]
mod conditions;
#[path = "../layers/index/people.rs"]
mod people;
#[path = "../layers/index/scenarios.rs"]
mod scenarios;
#[path = "../layers/stores.rs"]
mod stores;
#[path = "../layers/time_series/scenarios.rs"]
mod time_series;

use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};

use aspen_core::runtime::sim::{plant, planted_reached};
use proptest::collection::vec;
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;

/// How many random cases a bug may survive.
const CASES: usize = 100;

/// Runs a scenario in its own simulated runtime, with or without a bug. Returns whether it passes,
/// and whether any code checked for the bug.
fn holds<F: Future<Output = ()>>(
    bug: Option<&'static str>,
    scenario: impl FnOnce() -> F + Send + 'static,
) -> (bool, bool) {
    let run = move || {
        bug.into_iter().for_each(plant);
        let runtime = madsim::runtime::Runtime::with_seed_and_config(1, madsim::Config::default());
        let result = catch_unwind(AssertUnwindSafe(|| runtime.block_on(scenario())));
        (result.is_ok(), bug.is_some_and(|bug| planted_reached().contains_key(bug)))
    };
    #[allow(clippy::disallowed_methods, reason = "thread-local state of a run starts empty")]
    std::thread::spawn(run).join().unwrap()
}

/// Checks that a scenario fails with the bug in at least one case, and passes without it there.
fn is_found<T, F>(
    bug: &'static str,
    cases: impl Strategy<Value = T>,
    scenario: impl Fn(T) -> F + Copy + Send + 'static,
) where
    T: Clone + Send + 'static,
    F: Future<Output = ()>,
{
    let mut runner = TestRunner::deterministic();
    for _ in 0..CASES {
        let case = cases.new_tree(&mut runner).unwrap().current();
        let of_bug = case.clone();
        let (holds_with_bug, reached) = holds(Some(bug), move || scenario(of_bug));
        if !holds_with_bug {
            assert!(reached, "{bug} is misspelt");
            assert!(holds(None, move || scenario(case)).0, "it does not hold without {bug}");
            return;
        }
    }
    panic!("{bug} is not found in {CASES} cases");
}

#[test]
fn an_index_updated_outside_the_transaction_is_found() {
    let bug = "index-outside-transaction";
    is_found(bug, proptest::strategy::Just(()), |()| scenarios::uncommitted_writes());
}

#[test]
fn a_racing_unique_check_is_found() {
    let bug = "unique-check-racing";
    is_found(bug, proptest::strategy::Just(()), |()| scenarios::race_for_a_unique_value());
}

#[test]
fn a_lost_page_boundary_is_found() {
    let query_parts =
        (conditions::condition(), conditions::orders(), proptest::option::of(0..30_u64));
    let cases = (0..3_usize, vec(conditions::person(), 0..40), query_parts, 1..8_usize);
    is_found("page-boundary-lost", cases, |(placement, records, query_parts, size)| {
        scenarios::read_in_pages(placement, records, query_parts, size, Vec::new())
    });
}

#[test]
fn misordered_negative_integers_are_found() {
    let query_parts =
        (conditions::condition(), conditions::orders(), proptest::option::of(0..12_u64));
    let cases = (0..3_usize, vec(conditions::person(), 0..40), vec(query_parts, 1..12));
    is_found("negative-integers-misordered", cases, |(placement, records, queries)| {
        scenarios::run_queries(placement, records, queries)
    });
}

#[test]
fn a_roll_up_that_trusts_the_order_of_points_is_found() {
    let bug = "rollup-trusts-order";
    let scenario = |()| time_series::a_late_point_replaces_another();
    is_found(bug, proptest::strategy::Just(()), scenario);
}
