//! Seeded mixes of clock jumps, rollbacks, restarts, pruning and lost replies.
//!
//! Every restore must give a state that the store really had, no older than the last reported
//! restore point. Reported points must stay restorable for the retention period.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aspen_backup::{BackupPlan, FollowStatus, PastMoment};
use aspen_core::runtime::{self, Instant};
use aspen_core::{ErrorKind, KeyValue, Revision, ShardId};
use parking_lot::Mutex;

use crate::bucket::Storage;
use crate::follow::keys_at;
use crate::round_trip::{Step, run};
use crate::support::Shards;

const BASE_EVERY_MS: u64 = 8_000;
const KEEP_MS: u64 = 50_000;
const DAY_MS: i64 = 86_400_000;

type Revisions = BTreeMap<ShardId, Revision>;

struct RestorePoint {
    /// An index into [`History::states`].
    state: usize,
    branch: String,
    reported: Instant,
}

struct History {
    store: Shards,
    storage: Storage,
    /// Every state that the store has had, in the order of real time.
    states: Mutex<Vec<(Revisions, Vec<KeyValue>)>>,
    points: Mutex<Vec<RestorePoint>>,
    was_rolled_back: bool,
}

fn below(bound: u8) -> u8 {
    (runtime::random_u64() % u64::from(bound)) as u8
}

impl History {
    fn revisions(&self) -> Revisions {
        (0..)
            .map(ShardId::new)
            .zip(self.store.stores.iter().map(|shard| shard.revision()))
            .collect()
    }

    async fn note_state(&self) {
        let keys = keys_at(&self.store, None).await;
        self.states.lock().push((self.revisions(), keys));
    }

    /// Few keys and values make different histories look alike.
    async fn write(&self) {
        let step =
            if below(4) == 0 { Step::Delete(below(8)) } else { Step::Set(below(8), below(3)) };
        // A lock that is taken and released leaves no key behind.
        let steps = if below(3) == 0 { vec![Step::Set(8, 0), Step::Delete(8)] } else { vec![step] };
        for step in steps {
            run(&self.store, step).await;
            self.note_state().await;
        }
    }

    async fn write_and_wait(&self) {
        self.write().await;
        if below(12) == 0 {
            runtime::skew_replay_clock([0, 0, -2_000, 30 * DAY_MS, -DAY_MS][usize::from(below(5))]);
        }
        runtime::sleep(Duration::from_millis(u64::from(below(50)) * 100)).await;
    }

    fn report(&self, revisions: &Revisions) {
        let state = self.states.lock().iter().rposition(|state| state.0 == *revisions).unwrap();
        let branch = self.storage.newest_branch();
        self.points.lock().push(RestorePoint { state, branch, reported: runtime::now() });
    }

    async fn follow(&self, plan: &BackupPlan) {
        let mut observe = |status: &FollowStatus| self.report(&status.revisions);
        let writes = async {
            for _ in 0..below(9) {
                self.write_and_wait().await;
            }
            if below(2) == 0 {
                plan.flush().await;
                self.report(&self.revisions());
            }
        };
        tokio::select! {
            biased;
            failed = plan.follow(&self.store.shards, &mut observe) => panic!("{failed:?}"),
            () = writes => {}
        }
    }

    async fn back_up_periodically(&self, plan: &BackupPlan) {
        for _ in 0..3 {
            match plan.back_up_once(&self.store.shards).await {
                Ok(_) => self.report(&self.revisions()),
                Err(error) => assert!(error.to_string().contains("no reply"), "{error}"),
            }
            if let Err(error) = plan.prune().await {
                assert!(error.to_string().contains("no reply"), "{error}");
            }
            self.write_and_wait().await;
        }
    }

    /// Returns whether the restore had to be told the branch.
    async fn check_latest(&self) -> bool {
        let Some(reported) = self.points.lock().last().map(|point| point.state) else {
            return false;
        };
        let mut restored = self.storage.restore(&PastMoment::Latest).await;
        let is_fork = restored.as_ref().is_err_and(|error| error.kind() == ErrorKind::Invalid);
        if is_fork && self.was_rolled_back {
            let newest = self.storage.only(&self.storage.newest_branch());
            restored = newest.restore(&PastMoment::Latest).await;
        }
        let keys = restored.unwrap_or_else(|error| panic!("{error}: {:#?}", self.storage.find("")));
        let found = self.states.lock().iter().rposition(|state| state.1 == keys);
        assert!(found >= Some(reported), "{found:?} < {reported}: {:#?}", self.storage.find(""));
        is_fork
    }

    async fn check_retention(&self) {
        // A second jump ahead within a branch counts as at most two intervals.
        let kept = Duration::from_millis(KEEP_MS - 2 * BASE_EVERY_MS - 2_000);
        let due: BTreeSet<_> = (self.points.lock().iter())
            .filter(|point| runtime::elapsed(point.reported) < kept)
            .map(|point| (point.state, point.branch.clone()))
            .collect();
        for (state, branch) in due {
            let (revisions, keys) = self.states.lock()[state].clone();
            let restored =
                self.storage.only(&branch).restore(&PastMoment::Position(revisions)).await;
            let files = self.storage.find("");
            assert_eq!(
                restored.map_err(|error| error.to_string()),
                Ok(keys),
                "{branch}: {files:#?}"
            );
        }
    }
}

/// Returns how many restores met a fork, and how many bases were pruned.
async fn play() -> [usize; 2] {
    let (storage, states, points) = Default::default();
    let store = Shards::new(1 + usize::from(below(2)));
    let mut history = History { store, storage, states, points, was_rolled_back: false };
    let (mut snapshot, mut forks, mut bases) = (history.store.fork(), 0, BTreeSet::new());
    for _ in 0..30 {
        match below(10) {
            0 => (history.store, history.was_rolled_back) = (snapshot.fork(), true),
            1..=4 => snapshot = history.store.fork(),
            _ => {}
        }
        history.note_state().await;
        for _ in 0..below(2) * below(16) {
            history.write().await;
        }
        if below(8) == 0 {
            for shard in
                history.store.stores.iter().filter(|shard| shard.horizon() < shard.revision())
            {
                shard.compact(shard.revision()).unwrap();
            }
        }
        let storage = &history.storage;
        storage.0.lock().lost_replies = 1 << below(20) | 1 << below(20);
        let mut plan = storage.plan();
        (plan.options.keep_ms, plan.base_every_ms) = (Some(KEEP_MS), Some(BASE_EVERY_MS));
        if below(4) == 0 {
            storage.run(history.back_up_periodically(&plan)).await;
        } else {
            storage.run(history.follow(&plan)).await;
        }
        forks += usize::from(history.check_latest().await);
        history.check_retention().await;
        bases.extend(storage.find("base-"));
    }
    [forks, bases.len() - history.storage.find("base-").len()]
}

async fn play_seeds(seeds: std::ops::Range<u64>) {
    let (mut forks, mut pruned) = (0, 0);
    for seed in seeds {
        println!("seed {seed}");
        let counts = runtime::replay(seed, Box::pin(play())).await;
        (forks, pruned) = (forks + counts[0], pruned + counts[1]);
    }
    assert!(forks > 0 && pruned > 0, "{forks} forks, {pruned} bases pruned");
}

#[tokio::test(start_paused = true)]
async fn every_restore_gives_a_real_state_no_older_than_the_last_restore_point() {
    play_seeds(0..2).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "many seeds"]
async fn every_restore_gives_a_real_state_with_many_seeds() {
    play_seeds(2..30).await;
}
