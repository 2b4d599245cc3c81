//! Backups after a rollback of the store, and after jumps of the clock.

use std::time::Duration;

use aspen_backup::{BackupPlan, Location, PastMoment, PastState, last_recorded_ms};
use aspen_core::{ErrorKind, runtime};

use crate::bucket::{Storage, URL};
use crate::follow::{check, followed};
use crate::round_trip::{Step, run};
use crate::support::Shards;

const HOUR_MS: u64 = 3_600_000;

async fn assert_forked(storage: &Storage, abandoned: &Shards, current: &Shards) {
    assert_eq!(storage.restore(&PastMoment::Latest).await.unwrap_err().kind(), ErrorKind::Invalid);
    storage.only(URL).assert_restores(abandoned).await;
    storage.only(&format!("{URL}/branch-000002-fork")).assert_restores(current).await;
}

#[tokio::test(start_paused = true)]
async fn a_rollback_is_found_even_after_the_store_has_caught_up_with_the_same_writes() {
    for repeated in 0..4 {
        let (store, storage) = (Shards::new(1), Storage::default());
        let rolled_back = store.fork();
        for step in [Step::Set(1, 1), Step::Set(9, 9), Step::Set(9, 9)] {
            storage.record(&store, step).await;
        }
        run(&rolled_back, Step::Set(2, 2)).await;
        for _ in 0..repeated {
            run(&rolled_back, Step::Set(9, 9)).await;
        }
        storage.record(&rolled_back, Step::Set(3, 3)).await;
        assert_forked(&storage, &store, &rolled_back).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_base_with_the_same_revisions_but_other_keys_is_not_current() {
    for is_continuous in [false, true] {
        let (stores, storage) = ([Shards::new(1), Shards::new(1)], Storage::default());
        let plan = storage.plan();
        for (value, store) in (0..).zip(&stores) {
            run(store, Step::Set(1, value)).await;
            if is_continuous {
                storage.following(&plan, store, plan.flush()).await;
            } else {
                storage.run(plan.back_up_once(&store.shards)).await.unwrap();
            }
        }
        assert_forked(&storage, &stores[0], &stores[1]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn abandoned_branches_of_a_directory_are_removed_after_the_retention() {
    let (store, directory) = (Shards::new(2), tempfile::tempdir().unwrap());
    let mut plan = BackupPlan::new(Location::local(directory.path()), Default::default());
    for abandoned in [store.fork(), store.fork()] {
        followed(&abandoned, directory.path(), &plan.options, 2).await.unwrap();
    }
    let statuses = followed(&store, directory.path(), &plan.options, 2).await.unwrap();
    assert!(last_recorded_ms(directory.path()) >= Some(statuses[1].time_ms));
    plan.options.keep_ms = Some(HOUR_MS);
    // The lock and the last branch stay.
    for entries in [6, 2] {
        plan.prune().await.unwrap();
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), entries);
        runtime::sleep(Duration::from_millis(HOUR_MS)).await;
    }
    check(&store, directory.path(), &statuses).await;
}

#[tokio::test(start_paused = true)]
async fn a_wrong_clock_neither_hides_nor_prunes_backups() {
    let (store, storage) = (Shards::new(1), Storage::default());
    let hourly = async {
        for hour in 0..24 {
            runtime::skew_replay_clock(if hour == 6 { 30 * 24 * HOUR_MS as i64 } else { 0 });
            // A new plan knows only the files, like a restarted node.
            let mut plan = storage.plan();
            (plan.options.keep_ms, plan.base_every_ms) = (Some(10 * HOUR_MS), None);
            run(&store, Step::Set(1, hour)).await;
            storage.run(plan.back_up_once(&store.shards)).await.unwrap();
            plan.prune().await.unwrap();
            storage.assert_restores(&store).await;
            assert!(storage.find("base-").len() > usize::from(hour.min(10)));
            runtime::sleep(Duration::from_millis(HOUR_MS)).await;
        }
    };
    runtime::replay(0, hourly).await;
    assert_eq!(storage.find("base-").len(), 12);
}

#[tokio::test(start_paused = true)]
async fn undone_changes_that_left_no_key_behind_are_not_continued() {
    for (is_locked_again, is_compacted) in [(false, false), (true, false), (false, true)] {
        let (store, storage) = (Shards::new(1), Storage::default());
        storage.record(&store, Step::Set(0, 0)).await;
        let rolled_back = store.fork();
        for (undone, key) in [(Step::Set(9, 9), 1), (Step::Delete(9), 2)] {
            storage.record(&store, undone).await;
            run(&rolled_back, Step::Set(key, key)).await;
        }
        if is_locked_again {
            storage.record(&store, Step::Set(9, 9)).await;
            run(&rolled_back, Step::Set(9, 9)).await;
        }
        if is_compacted {
            rolled_back.stores[0].compact(rolled_back.highest_revision()).unwrap();
        }
        storage.record(&rolled_back, Step::Set(3, 3)).await;
        if is_compacted {
            storage.assert_restores(&rolled_back).await;
        } else {
            assert_forked(&storage, &store, &rolled_back).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_chain_that_ends_with_a_deletion_is_resumed() {
    let (store, storage) = (Shards::new(1), Storage::default());
    for step in [Step::SetMany(1), Step::Delete(1), Step::Set(2, 2)] {
        storage.record(&store, step).await;
    }
    assert_eq!(storage.find("base-").len(), 1);
    storage.assert_restores(&store).await;
}

#[tokio::test(start_paused = true)]
async fn a_first_branch_stays_while_it_has_a_later_state() {
    let (store, storage) = (Shards::new(1), Storage::default());
    let mut plan = storage.plan();
    plan.options.keep_ms = Some(0);
    let second = format!("{URL}/branch-000002");
    for (value, directory, kept) in [(1, &*second, 1), (2, URL, 2), (3, &*second, 1)] {
        run(&store, Step::Set(1, value)).await;
        let scratch = Storage::default();
        scratch.run(scratch.plan().back_up_once(&store.shards)).await.unwrap();
        let (url, bytes) = scratch.0.lock().objects.pop_first().unwrap();
        storage.0.lock().objects.insert(url.replace(URL, directory), bytes);
        plan.prune().await.unwrap();
        assert_eq!(storage.find("base-").len(), kept);
    }
}

#[tokio::test]
async fn a_backup_continues_in_a_copy_that_replaces_its_files() {
    let (store, directory) = (Shards::new(1), tempfile::tempdir().unwrap());
    let plan = BackupPlan::new(Location::local(directory.path()), Default::default());
    let replace_and_write = async {
        plan.flush().await;
        let copy = directory.path().join("copy");
        for name in ["lock", "changes-000000000001.aspen"] {
            std::fs::copy(directory.path().join(name), &copy).unwrap();
            std::fs::rename(&copy, directory.path().join(name)).unwrap();
        }
        run(&store, Step::Set(1, 1)).await;
        assert!(plan.try_flush().await);
        let second = followed(&store, directory.path(), &plan.options, 1).await;
        assert!(second.unwrap_err().to_string().contains("another process"));
    };
    let bounded =
        async { runtime::timeout(Duration::from_secs(60), replace_and_write).await.unwrap() };
    Storage::default().following(&plan, &store, bounded).await;
    assert!(!plan.try_flush().await);
    let latest = PastState::find(directory.path(), &PastMoment::Latest).unwrap();
    assert!(latest.revisions.values().all(|revision| revision.get() >= 1));
}
