//! The dangers of consensus and resizes: survived as Aspen is, found without the protection.

use aspen_tests::sim::{Scenario, run};

/// Seeds that Aspen survives, and within which the bug is found.
const SEEDS: u64 = 10;

fn judge(scenario: Scenario) {
    for seed in 0..SEEDS {
        let verdict = run(scenario.plan(seed, false), false).verdict;
        assert!(verdict.is_ok(), "{scenario:?}, seed {seed}: {verdict:?}");
    }
    let Some(bug) = scenario.bug() else { return };
    let found = (0..SEEDS).any(|seed| run(scenario.plan(seed, true), false).verdict.is_err());
    assert!(found, "{scenario:?}: {bug} was not found in {SEEDS} seeds");
}

#[test]
fn slow_a_leader_does_not_go_on_in_its_old_term() {
    judge(Scenario::LeaderRestore);
}

#[test]
fn slow_nothing_is_applied_before_it_is_durable() {
    judge(Scenario::ApplyAheadOfLog);
}

#[test]
fn slow_nothing_is_answered_before_it_is_durable() {
    judge(Scenario::AnswerAheadOfLog);
}

#[test]
fn slow_a_lease_outlives_the_restart_of_its_followers() {
    judge(Scenario::ForgottenLease);
}

#[test]
fn slow_a_log_is_not_believed_after_a_failed_sync() {
    judge(Scenario::FailedSync);
}

#[test]
fn slow_a_retry_is_not_applied_again_by_the_next_owner() {
    judge(Scenario::RetryAfterMove);
}

#[test]
fn slow_a_replaced_coordinator_is_not_obeyed() {
    judge(Scenario::LateCoordinator);
}

#[test]
fn slow_a_deleted_replica_does_not_come_back_empty() {
    judge(Scenario::StaleRegistry);
}

#[test]
fn slow_a_replica_that_votes_again_does_not_stay_closed() {
    judge(Scenario::LateClose);
}

#[test]
fn slow_a_deposed_leader_answers_no_reads() {
    judge(Scenario::DeposedLeader);
}
