//! Backups after a rollback of the store, and after jumps of the clock.

use std::time::Duration;

use aspen_backup::{BackupPlan, Location, PastMoment, last_recorded_ms};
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
