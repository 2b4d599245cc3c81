//! Continuous backups in object storage, on simulated time.

use std::time::Duration;

use aspen_backup::{
    BackupPlan, FollowStatus, PastMoment, PastState, StorageFailure, inspect_location,
};
use aspen_core::runtime;

use crate::bucket::{Storage, URL};
use crate::round_trip::{Step, run};
use crate::support::Shards;

impl Storage {
    async fn follow(&self, store: &Shards) {
        self.following(&self.plan(), store, std::future::pending()).await;
    }

    async fn has_everything_after(&self, seconds: u64, store: &Shards) {
        runtime::sleep(Duration::from_secs(seconds)).await;
        self.assert_restores(store).await;
        assert_eq!(inspect_location(&self.location()).unwrap().problems, [""; 0]);
    }

    /// Runs a continuous backup for one write, and stops it cleanly.
    pub(crate) async fn record(&self, store: &Shards, step: Step) {
        let plan = self.plan();
        let write = async {
            plan.flush().await;
            run(store, step).await;
            plan.flush().await;
        };
        self.following(&plan, store, write).await;
    }
}

#[tokio::test(start_paused = true)]
async fn changes_arrive_in_time_and_an_idle_store_causes_no_requests() {
    let (store, storage) = (Shards::new(2), Storage::default());
    let scenario = async {
        while !storage.0.lock().objects.keys().any(|name| name.ends_with(".prom")) {
            runtime::sleep(Duration::from_millis(1)).await;
        }
        for round in 0..3 {
            run(&store, Step::SetMany(round)).await;
            storage.has_everything_after(12, &store).await;
        }
        // The last uploads are checked once.
        runtime::sleep(Duration::from_secs(300)).await;
        let before = storage.0.lock().requests;
        runtime::sleep(Duration::from_secs(600)).await;
        assert_eq!(storage.0.lock().requests, before);

        storage.0.lock().is_down = true;
        run(&store, Step::SetMany(7)).await;
        runtime::sleep(Duration::from_secs(300)).await;
        storage.0.lock().is_down = false;
        storage.has_everything_after(12, &store).await;

        let with_a_second_writer = async {
            for round in 10..16 {
                run(&store, Step::SetMany(round)).await;
                storage.has_everything_after(15, &store).await;
            }
        };
        tokio::select! { () = storage.follow(&store) => {}, () = with_a_second_writer => {} }
        assert_eq!(
            storage.0.lock().objects.keys().filter(|name| name.contains("base-")).count(),
            1
        );
    };
    tokio::select! {
        () = storage.follow(&store) => {}
        done = runtime::timeout(Duration::from_secs(3_000), scenario) => done.unwrap(),
    }
}

#[tokio::test(start_paused = true)]
async fn a_continuous_backup_starts_again_after_its_objects_have_disappeared() {
    let (store, storage) = (Shards::new(2), Storage::default());
    let scenario = async {
        for round in 0..2 {
            run(&store, Step::SetMany(round)).await;
            while !storage.0.lock().objects.keys().any(|name| name.contains("base-")) {
                runtime::sleep(Duration::from_millis(10)).await;
            }
            runtime::sleep(Duration::from_secs(12)).await;
            let state = PastState::locate(&storage.location(), &PastMoment::Latest, &store.shards);
            state.unwrap().verify().unwrap();
            storage.0.lock().objects.clear();
        }
    };
    tokio::select! {
        () = storage.follow(&store) => {}
        done = runtime::timeout(Duration::from_secs(3_000), scenario) => done.unwrap(),
    }
}

#[tokio::test]
async fn an_unchanged_store_is_backed_up_again_only_if_its_last_backup_is_damaged() {
    let (store, storage) = (Shards::new(1), Storage::default());
    run(&store, Step::SetMany(1)).await;
    let plan = BackupPlan::new(storage.location(), Default::default());
    for (is_damaged, backups) in [(false, 1), (false, 1), (true, 2)] {
        if is_damaged {
            storage.0.lock().objects.values_mut().for_each(|bytes| bytes.truncate(bytes.len() - 1));
        }
        plan.back_up_once(&store.shards).await.unwrap();
        assert_eq!(storage.0.lock().objects.len(), backups);
    }
}

#[tokio::test(start_paused = true)]
async fn a_clean_stop_saves_the_last_write_even_without_overwrites() {
    let (store, storage) = (Shards::new(2), Storage::default());
    storage.0.lock().is_write_once = true;
    for round in 0..3 {
        storage.record(&store, Step::SetMany(round)).await;
        storage.assert_restores(&store).await;
    }
    assert_eq!(storage.find("base-").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn resuming_among_a_week_of_archived_objects_takes_few_requests() {
    let (store, storage) = (Shards::new(2), Storage::default());
    for number in 1..=60_000 {
        let url = format!("{URL}/changes-{number:012}.aspen");
        storage.0.lock().objects.insert(url.clone(), Vec::new());
        storage.0.lock().archived.insert(url);
    }
    storage.record(&store, Step::SetMany(1)).await;
    storage.0.lock().requests = 0;
    storage.record(&store, Step::SetMany(2)).await;
    let requests = storage.0.lock().requests;
    println!("{requests} requests");
    // With the verification in the background; 300 requests of 50 ms take 15 s.
    assert!(requests < 300, "{requests}");
    assert_eq!(storage.find("base-").len(), 1);
    storage.assert_restores(&store).await;
}

#[tokio::test(start_paused = true)]
async fn a_backup_that_cannot_be_listed_or_read_is_no_restore_point() {
    for (cause, is_continuous) in
        [("not listed", true), ("not listed", false), ("unreadable", true), ("unreadable", false)]
    {
        let (store, storage) = (Shards::new(1), Storage::default());
        storage.0.lock().lists_nothing = cause == "not listed";
        storage.0.lock().read_failure = (cause == "unreadable").then_some(StorageFailure::Denied);
        let (plan, mut observe) = (storage.plan(), |status: &FollowStatus| panic!("{status:?}"));
        for _attempt in 0..2 {
            let error = if is_continuous {
                storage.run(plan.follow(&store.shards, &mut observe)).await.unwrap_err()
            } else {
                storage.run(plan.back_up_once(&store.shards)).await.unwrap_err()
            };
            assert!(error.to_string().contains(cause), "{error}");
        }
    }
}

#[tokio::test]
async fn a_lost_backup_is_a_problem_until_the_next_one() {
    let (store, storage) = (Shards::new(1), Storage::default());
    let plan = storage.plan();
    for _ in 0..2 {
        plan.back_up_once(&store.shards).await.unwrap();
        assert_eq!(plan.problem(), None);
        plan.check_last_backup().await.unwrap();
        let (url, _) = storage.0.lock().objects.pop_last().unwrap();
        plan.check_last_backup().await.unwrap_err();
        assert!(plan.problem().unwrap().contains(&url));
    }
}

#[tokio::test(start_paused = true)]
async fn pruning_reports_a_denial_waits_for_locks_and_removes_archived_objects() {
    let (store, storage) = (Shards::new(1), Storage::default());
    storage.record(&store, Step::SetMany(1)).await;
    run(&store, Step::SetMany(2)).await;
    store.stores[0].compact(store.highest_revision()).unwrap();
    let old = storage.find(".aspen");
    storage.0.lock().archived.extend(old.clone());
    storage.record(&store, Step::SetMany(3)).await;
    let mut plan = storage.plan();
    plan.options.keep_ms = Some(0);
    for failure in [Some(StorageFailure::Denied), Some(StorageFailure::Locked), None] {
        storage.0.lock().remove_failure = failure;
        let is_failing = plan.prune().await.is_err();
        assert_eq!(is_failing, failure == Some(StorageFailure::Denied));
        let metric = format!("\naspen_backup_failing {}\n", u8::from(is_failing));
        assert!(plan.to_prometheus(&FollowStatus::default()).contains(&metric));
        assert!(old.iter().all(|url| storage.find(url).is_empty() == failure.is_none()));
    }
    storage.has_everything_after(0, &store).await;
}
