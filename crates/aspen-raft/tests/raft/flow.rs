//! Sustained writes to replicas that apply at different speeds.
//!
//! Time is paused, so the bounds are exact on any machine. Speeds are in writes per second.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use aspen_core::request::health::Ailment;
use aspen_core::{Consistency, NodeId, Proposal, ReadError, Term, WriteFailure, runtime};
use aspen_raft::{Group, RaftOptions};
use futures_util::future::{join, join_all};

use crate::cluster::*;
use crate::state_double::StateDouble;
use crate::wire::{APPLY_RATE, SNAPSHOT_BEGIN, SNAPSHOT_CHUNK};

const WRITE_BYTES: u64 = 4_000;

/// No write or read of these tests may take longer, unless the cluster is overloaded.
const PROMPT: Duration = Duration::from_millis(400);

fn large_put() -> Proposal {
    put("k", &"x".repeat(WRITE_BYTES as usize))
}

/// Three voters, and the follower that a test slows down.
struct Trio {
    cluster: Cluster,
    states: [Arc<StateDouble>; 3],
    leader: u64,
    follower: u64,
    term: Term,
}

impl Trio {
    async fn new(speed: u64, options: RaftOptions) -> Self {
        let mut cluster = Cluster::new(3, options).await;
        let states = [(); 3].map(|()| StateDouble::new());
        for (id, state) in (1..).zip(&states) {
            cluster.stop(id).await;
            cluster.start_with(id, Some(state.clone())).await;
        }
        cluster.put("k", "before").await;
        cluster.converge().await;
        let (leader, follower) = (cluster.leader().await, cluster.follower().await);
        let trio = Self { term: cluster.group(leader).term(), cluster, states, leader, follower };
        trio.set_speed(leader, speed);
        trio
    }

    /// The log is purged after 25 writes, and retained for 400 or up to the state's size.
    async fn with_short_log(state_writes: u64) -> Self {
        let log_bytes_kept = 25 * WRITE_BYTES;
        let trio = Self::new(50, RaftOptions { log_bytes_kept, ..RaftOptions::default() }).await;
        trio.states[trio.leader as usize - 1].size.lock().used_bytes = state_writes * WRITE_BYTES;
        trio
    }

    fn set_speed(&self, id: u64, speed: u64) {
        self.states[id as usize - 1].bytes_per_ms.store(speed * WRITE_BYTES / 1_000, Relaxed);
    }

    fn leader(&self) -> Arc<Group> {
        self.cluster.group(self.leader)
    }

    fn follower(&self) -> Arc<Group> {
        self.cluster.group(self.follower)
    }

    /// Runs three writers of three puts at a time, and returns their rate.
    async fn write_for(&self, seconds: u64) -> u64 {
        let (leader, end) = (self.leader(), runtime::now() + Duration::from_secs(seconds));
        let writer = async |_| {
            let mut count = 0;
            while runtime::now() < end {
                let results = runtime::timeout(PROMPT, leader.propose(vec![large_put(); 3])).await;
                assert!(results.unwrap().iter().all(Result::is_ok));
                count += 3;
            }
            count
        };
        let count: u64 = join_all((0..3).map(writer)).await.into_iter().sum();
        assert_eq!(leader.term(), self.term);
        count / seconds
    }

    async fn write_without_follower(&self, seconds: u64) {
        self.cluster.network.isolate(NodeId::new(self.follower));
        self.write_for(seconds).await;
        self.cluster.network.heal();
    }

    fn delay(&self, cause: &str) -> Duration {
        let delays = self.cluster.host(self.leader).host_metrics().write_delays;
        delays.into_iter().find(|(name, _)| *name == cause).unwrap().1
    }

    fn ailment(&self, id: u64, cause: &str) -> Option<String> {
        let mut ailments = self.cluster.host(id).ailments().into_iter();
        ailments.find(|ailment| ailment.cause == cause).map(|ailment| ailment.detail)
    }

    fn follower_lag_entries(&self) -> u64 {
        let applied = |id| self.cluster.applied(id).unwrap().get();
        applied(self.leader).saturating_sub(applied(self.follower))
    }
}

#[tokio::test(start_paused = true)]
async fn open_loop_writers_are_slowed_or_refused_and_hold_up_no_read() {
    let trio = Trio::new(50, RaftOptions::default()).await;
    let leader = trio.leader();
    let writer = async |number: u64| {
        runtime::sleep(Duration::from_millis(5 * number)).await;
        runtime::timeout(Duration::from_secs(2) + PROMPT, write(&leader, large_put()))
            .await
            .unwrap()
    };
    let reader = async {
        for _ in 0..12 {
            runtime::sleep(PROMPT).await;
            let reading = read(&leader, "k", Consistency::Linearizable);
            runtime::timeout(PROMPT, reading).await.unwrap().unwrap();
        }
    };
    let (results, ()) = join(join_all((0..1_200).map(writer)), reader).await;
    let errors: Vec<_> = results.into_iter().filter_map(Result::err).collect();
    assert!(errors.iter().all(|error| matches!(error.failure, WriteFailure::Overloaded(_))));
    // Storage is busy for the six seconds of arrivals, and two of waiting.
    assert!((780..840).contains(&errors.len()), "{}", errors.len());
    assert_eq!(leader.term(), trio.term);
    assert!(trio.delay("flush") > Duration::from_secs(7));
    assert!(trio.ailment(trio.leader, Ailment::WRITES_SLOWED).unwrap().contains("flush"));
    runtime::sleep(Duration::from_secs(4)).await;
    assert_eq!(trio.cluster.host(trio.leader).ailments(), []);
}

#[tokio::test(start_paused = true)]
async fn a_burst_that_takes_seconds_to_apply_is_no_stall() {
    let trio = Trio::new(200, RaftOptions::default()).await;
    let leader = trio.leader();
    let results = join_all((0..900).map(|_| write(&leader, large_put()))).await;
    assert!(results.iter().all(Result::is_ok));
    assert_eq!(leader.term(), trio.term);
}

#[tokio::test(start_paused = true)]
async fn a_leader_slows_evenly_for_a_healthy_follower() {
    let trio = Trio::new(100, RaftOptions::default()).await;
    trio.write_for(1).await;
    assert_eq!(trio.cluster.network.sent(APPLY_RATE), 0);
    trio.set_speed(trio.follower, 60);
    // The follower first measures its new speed, and works off the backlog of that time.
    trio.write_for(7).await;
    for _ in 0..3 {
        let (rate, lag) = (trio.write_for(2).await, trio.follower().apply_lag());
        assert!((54..=70).contains(&rate) && lag < PROMPT, "{rate} {lag:?}");
    }
    let reason = trio.ailment(trio.leader, Ailment::WRITES_SLOWED).unwrap();
    assert!(reason.contains(&format!("node {}", trio.follower)), "{reason}");
    // The limit ends with the follower's reports.
    trio.cluster.network.isolate(NodeId::new(trio.follower));
    trio.write_for(1).await;
    assert!(trio.write_for(2).await >= 90);
}

#[tokio::test(start_paused = true)]
async fn a_far_slower_follower_holds_up_no_write_or_read_and_does_not_lead() {
    let trio = Trio::new(100, RaftOptions::default()).await;
    trio.set_speed(trio.follower, 10);
    assert!(trio.write_for(5).await >= 90);
    assert_eq!(trio.delay("follower"), Duration::ZERO);
    assert!(trio.ailment(trio.follower, Ailment::APPLY_LAG).is_some());
    let (follower, leader) = (trio.follower(), NodeId::new(trio.leader));
    assert!(follower.lags_by(Duration::from_secs(2)) && !trio.leader().lags_by(Duration::ZERO));
    let newest = Consistency::AtRevision(trio.leader().state().revision());
    for consistency in [Consistency::Linearizable, Consistency::Lease, newest] {
        match runtime::timeout(PROMPT, read(&follower, "k", consistency)).await.unwrap() {
            Err(ReadError::NotLeader(hint)) => assert_eq!(hint.leader, Some(leader)),
            other => panic!("{other:?}"),
        }
    }
    for consistency in [Consistency::Stale, Consistency::AtRevision(follower.state().revision())] {
        read(&follower, "k", consistency).await.unwrap();
    }
    runtime::timeout(PROMPT, follower.stalled()).await.expect("watches go elsewhere");
    assert!(!trio.leader().would_lead_as_well(NodeId::new(trio.follower)).await);
    trio.cluster.network.isolate(leader);
    assert_ne!(trio.cluster.leader_but(Some(trio.leader)).await, trio.follower);
}

#[tokio::test(start_paused = true)]
async fn slow_follower_with_thousands_of_unapplied_entries_answers_every_message() {
    let trio = Trio::new(0, RaftOptions::default()).await;
    let failed = || trio.cluster.host(trio.leader).host_metrics().messages_failed;
    let (before, value) = (failed(), "x".repeat(100));
    trio.set_speed(trio.follower, 5);
    for _ in 0..2_500 {
        write(&trio.leader(), put("k", &value)).await.unwrap();
    }
    trio.cluster.converge().await;
    assert_eq!(failed(), before);
}

#[tokio::test(start_paused = true)]
async fn a_returning_follower_catches_up_from_the_log_and_slows_nobody() {
    let trio = Trio::with_short_log(1_000).await;
    trio.set_speed(trio.follower, 80);
    trio.write_without_follower(5).await;
    trio.write_for(5).await;
    assert!(trio.follower().apply_lag() > Duration::from_secs(1));
    assert_eq!(trio.cluster.network.sent(APPLY_RATE), 0);
    assert!(trio.write_for(7).await >= 48);
    assert!(trio.follower_lag_entries() < 10);
    assert_eq!(trio.cluster.network.sent(SNAPSHOT_BEGIN), 0);
    assert!(trio.leader().metrics().purged.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_was_away_for_long_needs_one_snapshot() {
    let trio = Trio::with_short_log(1_000).await;
    trio.write_without_follower(14).await;
    assert!(trio.leader().metrics().purged > trio.cluster.end(trio.follower));
    assert_eq!(trio.leader().state().snapshots().latest_snapshot().await.unwrap(), None);
    trio.cluster.network.set_delay_of(SNAPSHOT_CHUNK, Duration::from_secs(4));
    let caught_up = async {
        while trio.follower_lag_entries() >= 10 {
            trio.write_for(1).await;
        }
    };
    runtime::timeout(PATIENCE, caught_up).await.unwrap();
    assert_eq!(trio.cluster.network.sent(SNAPSHOT_BEGIN), 1);
}

#[tokio::test(start_paused = true)]
async fn both_logs_stay_bounded_if_a_follower_never_catches_up() {
    let trio = Trio::with_short_log(0).await;
    trio.set_speed(trio.follower, 5);
    trio.write_for(26).await;
    // The follower has stopped accepting entries, and the leader has stopped retaining them.
    assert!(trio.cluster.network.sent(SNAPSHOT_BEGIN) > 0);
    assert_eq!(trio.delay("follower"), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_follower_on_a_slow_link_slows_nobody_and_cannot_prevent_a_purge() {
    let trio = Trio::with_short_log(0).await;
    trio.write_for(1).await;
    // The rate limits only large messages, such as the append with this backlog.
    trio.write_without_follower(2).await;
    trio.cluster.network.set_bytes_per_second(40_000);
    trio.write_for(16).await;
    assert!(trio.cluster.network.sent(SNAPSHOT_BEGIN) > 0);
    assert_eq!(trio.delay("follower"), Duration::ZERO);
}
