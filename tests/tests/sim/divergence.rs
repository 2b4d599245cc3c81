//! A replica that differs is found and repaired, and bugs in that are found too.

use std::ops::Range;

use aspen_tests::sim::Divergence::{self, AppliedDifferently, FlippedBit, LostWrite};
use aspen_tests::sim::diverge;

fn is_repaired(how: Divergence, seeds: Range<u64>) {
    for seed in seeds {
        let verdict = diverge(seed, how, None);
        assert!(verdict.is_ok(), "{how:?}, seed {seed}: {}", verdict.unwrap_err());
    }
}

fn is_found(how: Divergence, bug: &str, promise: &str) {
    let broken = (0..5).find_map(|seed| diverge(seed, how, Some(bug)).err());
    let broken = broken.unwrap_or_else(|| panic!("{bug} was not found")).to_string();
    assert!(broken.contains(promise), "{broken}");
}

#[test]
fn a_lost_write_is_found_and_repaired() {
    is_repaired(LostWrite, 0..2);
}

#[test]
fn a_replica_that_applies_differently_is_found_and_repaired() {
    is_repaired(AppliedDifferently, 0..2);
}

#[test]
fn slow_every_divergence_is_repaired_with_many_seeds() {
    [FlippedBit, LostWrite, AppliedDifferently].into_iter().for_each(|how| is_repaired(how, 0..40));
}

#[test]
fn a_skipped_checksum_is_found() {
    is_found(FlippedBit, "checksum-skipped", "never served");
}

#[test]
fn a_repair_from_the_damaged_replica_is_found() {
    is_found(AppliedDifferently, "repair-from-minority", "is not rebuilt");
}
