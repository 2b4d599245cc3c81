//! A few fixed seeds of the workloads of the liveness mode, which are not part of `all`.

use aspen_tests::sim::{Plan, run};

fn passes(workload: &str, seeds: impl IntoIterator<Item = u64>) {
    for seed in seeds {
        let verdict = run(Plan::draw(seed, workload, None), false).verdict;
        assert!(verdict.is_ok(), "{workload}, seed {seed}: {}", verdict.unwrap_err());
    }
}

#[test]
fn a_sick_node_does_not_hold_up_a_healthy_majority() {
    passes("liveness", [2, 8, 9]);
}

#[test]
fn groups_that_lose_a_member_a_heartbeat_apart_hand_over_together() {
    passes("liveness", [882_091]);
}

#[test]
fn slow_filling_hung_and_slow_disks_and_a_pause_hold_up_nobody() {
    passes("liveness", [685_434_773, 710_000_005, 685_434_945, 2_692_325_512, 700_000_067]);
}

#[test]
fn slow_merges_make_room_on_a_full_disk_and_never_fill_it() {
    passes("liveness", [21]);
}

#[test]
fn slow_overload_degrades_gracefully() {
    passes("overload", 0..2);
}

#[test]
fn slow_sick_nodes_are_survived_with_many_seeds() {
    passes("liveness", 0..20);
}

#[test]
fn slow_transfers_finish_on_links_with_little_bandwidth() {
    passes("slow_links", 0..6);
}
