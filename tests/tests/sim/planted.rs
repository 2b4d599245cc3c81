//! Every planted bug is found within a stated number of seeds.

use aspen_tests::sim::{Batch, Plan, run};

/// A bug, the workload that shows it, and the seeds within which some run must fail.
fn is_found(bug: &str, workload: &str, seeds: u64) {
    let batch = Batch {
        first: 0,
        count: Some(seeds),
        time: None,
        workload: workload.to_owned(),
        jobs: 1,
        plant: Some(bug.to_owned()),
        twice: false,
        keep_going: false,
    };
    let summary = batch.run(|_| {});
    let failure = summary.failure.unwrap_or_else(|| panic!("{bug} was not found in {seeds} seeds"));
    println!("{bug}: seed {}, {}", failure.plan.seed(), failure.report.verdict.unwrap_err());
}

#[test]
fn slow_an_acknowledgement_before_the_sync_is_found() {
    is_found("ack-before-sync", "all", 20);
}

#[test]
fn slow_a_vote_that_is_not_kept_is_found() {
    is_found("vote-not-persisted", "all", 20);
}

#[test]
fn slow_a_write_that_is_applied_twice_is_found() {
    is_found("apply-twice", "all", 20);
}

#[test]
fn slow_a_lost_session_is_found() {
    is_found("lost-session", "all", 20);
}

#[test]
fn slow_a_read_without_confirmed_leadership_is_found() {
    is_found("read-without-read-index", "register", 20);
}

#[test]
fn slow_a_snapshot_that_drops_a_key_is_found() {
    is_found("snapshot-drops-key", "all", 40);
}

#[test]
fn slow_a_watch_that_skips_a_revision_is_found() {
    is_found("watch-skips-revision", "watch", 10);
}

#[test]
fn slow_a_check_of_versions_instead_of_revisions_is_found() {
    is_found("check-on-version", "bank", 20);
}

#[test]
fn slow_a_range_that_is_not_checked_is_found() {
    is_found("no-range-check", "phantom", 20);
}

#[test]
fn slow_a_stale_plan_is_found() {
    is_found("metadata-not-checked", "indexes", 40);
}

#[test]
fn slow_an_insert_that_trusts_its_guesses_is_found() {
    is_found("guess-not-checked", "indexes", 20);
}

#[test]
fn slow_a_lease_that_ends_with_its_leader_is_found() {
    is_found("lease-expires-early", "leases", 10);
}

#[test]
fn slow_a_ttl_that_starts_afresh_is_found() {
    is_found("ttls-restart", "expiry", 40);
}

#[test]
fn slow_a_lease_that_ends_in_one_shard_only_is_found() {
    is_found("lease-ends-in-one-shard", "leases", 40);
}

#[test]
fn slow_a_watch_that_splits_a_transaction_is_found() {
    is_found("watch-splits-transactions", "sharded_watch", 10);
}

#[test]
fn slow_a_position_that_is_born_expired_is_found() {
    is_found("position-of-last-change", "sharded_watch", 20);
}

#[test]
fn slow_a_snapshot_of_two_moments_is_found() {
    is_found("snapshot-of-two-moments", "sharded_watch", 20);
}

#[test]
fn slow_a_decision_before_all_shards_are_prepared_is_found() {
    is_found("decide-unprepared", "sharded_bank", 20);
}

#[test]
fn slow_locks_that_are_released_before_the_finish_are_found() {
    is_found("locks-released-early", "sharded_lists", 20);
}

#[test]
fn slow_a_read_that_ignores_locks_is_found() {
    is_found("read-ignores-lock", "sharded_lists", 20);
}

#[test]
fn slow_a_scan_that_ignores_later_locks_is_found() {
    is_found("scan-ignores-later-locks", "sharded_lists", 10);
}

#[test]
fn slow_a_validation_before_all_writes_are_locked_is_found() {
    is_found("deciding-shard-unlocked", "sharded_phantom", 10);
}

#[test]
fn slow_a_validation_that_ignores_locks_is_found() {
    is_found("validation-ignores-locks", "sharded_phantom", 10);
}

#[test]
fn slow_a_validation_that_waits_for_locks_is_found() {
    is_found("validation-waits-for-locks", "sharded_phantom", 10);
}

#[test]
fn slow_a_validation_that_misses_a_created_and_deleted_key_is_found() {
    is_found("absent-key-not-tracked", "sharded_phantom", 10);
}

#[test]
fn slow_a_decision_below_the_floor_is_found() {
    is_found("decide-below-floor", "sharded_phantom", 10);
}

#[test]
fn slow_a_lease_read_that_is_not_validated_is_found() {
    is_found("lease-read-not-validated", "sharded_phantom", 10);
}

#[test]
fn slow_an_unchecked_read_that_trusts_a_lease_is_found() {
    is_found("unchecked-read-trusts-lease", "sharded_phantom", 10);
}

#[test]
fn slow_a_read_of_two_moments_is_found() {
    is_found("read-of-two-moments", "sharded_lists", 10);
}

#[test]
fn slow_a_reader_that_retries_without_a_snapshot_is_found() {
    is_found("reader-without-snapshot", "contention", 10);
}

#[test]
fn slow_a_recovery_that_commits_what_is_undecided_is_found() {
    is_found("recovery-commits", "sharded_bank", 40);
}

#[test]
fn slow_a_write_to_a_shard_whose_keys_have_moved_is_found() {
    is_found("write-to-closed-shard", "counter", 40);
}

#[test]
fn slow_changes_that_are_dropped_between_copy_and_tail_are_found() {
    is_found("tail-begins-late", "bank", 40);
}

#[test]
fn slow_a_watch_that_misses_what_was_changed_before_a_move_is_found() {
    is_found("watch-leaves-early", "watch", 40);
}

#[test]
fn slow_a_backup_that_misses_changes_before_it_follows_is_found() {
    is_found("backup-misses-changes", "backup", 10);
}

#[test]
fn slow_a_restore_point_of_two_moments_is_found() {
    is_found("snapshot-of-two-moments", "backup", 20);
}

#[test]
fn slow_a_backup_that_forgets_the_ttls_of_rewritten_keys_is_found() {
    is_found("backup-forgets-ttls", "lifecycle", 10);
}

#[test]
fn slow_a_recovery_that_reuses_revisions_is_found() {
    is_found("recover-reuses-revisions", "lifecycle", 20);
}

#[test]
fn slow_a_stale_read_through_an_etcd_gateway_is_found() {
    is_found("etcd-read-skips-quorum", "etcd", 20);
}

#[test]
fn slow_a_transaction_that_starves_without_turns_is_found() {
    is_found("no-turns", "contention", 5);
}

#[test]
fn slow_a_fixed_deadline_for_transfers_is_found() {
    is_found("fixed-transfer-deadline", "slow_links", 2);
}

/// Each of these bugs needs a certain sickness, so the search starts at a seed that draws it.
fn is_found_in_liveness(bug: &str, first: u64) {
    let passes = |seed, bug| run(Plan::draw(seed, "liveness", bug), false).verdict.is_ok();
    let is_caused = |seed| !passes(seed, Some(bug.to_owned())) && passes(seed, None);
    assert!((first..first + 20).any(is_caused), "{bug} was not found from seed {first} on");
}

#[test]
fn slow_a_sick_leader_that_stays_is_found() {
    is_found_in_liveness("sick-leader-stays", 3);
}

#[test]
fn slow_a_disk_guard_that_counts_no_debts_is_found() {
    is_found_in_liveness("only-percentage-counts", 5);
}

#[test]
fn slow_a_read_error_that_condemns_a_state_is_found() {
    is_found_in_liveness("read-error-is-damage", 13);
}

#[test]
fn slow_a_lease_that_expires_during_an_outage_is_found() {
    is_found_in_liveness("outages-count-for-leases", 33);
}

#[test]
fn slow_a_request_that_waits_for_the_meta_leader_is_found() {
    is_found_in_liveness("rights-need-meta-leader", 24);
}

#[test]
fn slow_a_client_that_waits_for_a_sick_leader_is_found() {
    is_found_in_liveness("client-waits-for-sick-leader", 12);
}

#[test]
fn slow_a_turn_that_waits_for_a_failed_shard_is_found() {
    is_found_in_liveness("turns-wait-for-shard-0", 7);
}
