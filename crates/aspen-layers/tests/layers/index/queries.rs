//! Random queries over random records, compared with a naive evaluation.

use proptest::prelude::*;

use super::conditions::{condition, orders, person};
use super::scenarios::run_queries;

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

    #[test]
    fn queries_match_a_naive_evaluation(
        placement in 0..3_usize,
        records in proptest::collection::vec(person(), 0..40),
        queries in proptest::collection::vec(
            (condition(), orders(), proptest::option::of(0..12_u64)),
            1..12,
        ),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(run_queries(placement, records, queries));
    }
}
