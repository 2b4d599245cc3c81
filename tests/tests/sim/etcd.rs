//! A few fixed seeds of the `etcd` workload, which is not part of `all`.

use aspen_tests::sim::{Plan, run};

#[test]
fn gateways_keep_their_guarantees_under_faults() {
    for seed in 0..4 {
        let verdict = run(Plan::draw(seed, "etcd", None), false).verdict;
        assert!(verdict.is_ok(), "seed {seed}: {verdict:?}");
    }
}
