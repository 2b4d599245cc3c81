//! An operator's mistakes cost no data.

use aspen_tests::sim::{Mistake, make_mistake};

fn passes(mistake: Mistake, seeds: u64) {
    for seed in 0..seeds {
        let verdict = make_mistake(seed, mistake, None);
        assert!(verdict.is_ok(), "{mistake:?}, seed {seed}: {}", verdict.unwrap_err());
    }
}

fn is_found(mistake: Mistake, bug: &str, promise: &str) {
    let found = (0..10).find_map(|seed| make_mistake(seed, mistake, Some(bug)).err());
    let found = found.unwrap_or_else(|| panic!("{bug} was not found")).to_string();
    assert!(found.contains(promise), "{found}");
}

#[test]
fn an_old_machine_that_starts_again_loses_no_write() {
    passes(Mistake::OldMachineStarts, 2);
    is_found(Mistake::OldMachineStarts, "copies-are-not-recognized", "acknowledged write");
}

#[test]
fn a_node_rejoins_after_all_of_its_peers_were_replaced() {
    passes(Mistake::AllPeersReplaced, 2);
}

#[test]
fn slow_concurrent_membership_commands_finish_or_are_refused() {
    passes(Mistake::ConcurrentCommands, 40);
}

#[test]
fn slow_a_removal_that_is_not_checked_is_found() {
    is_found(Mistake::ConcurrentCommands, "removal-is-not-checked", "a removal finishes");
}

#[test]
fn slow_a_removed_node_runs_until_no_shard_needs_it() {
    passes(Mistake::AllButOneLeave, 20);
    is_found(Mistake::AllButOneLeave, "removed-node-stops-early", "a removal finishes");
}
