//! Snapshots from a leader to followers that its log no longer reaches.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_core::{ClusterController, Consistency, GroupRole, NodeId, runtime};
use aspen_raft::RaftOptions;
use aspen_storage::SqliteStateMachine;
use aspen_storage::state::StateFormat;

use crate::cluster::*;
use crate::network::Verdict;
use crate::wire::*;

/// A cluster with a stopped follower that the log no longer reaches; the leader's snapshot takes
/// several chunks.
async fn one_lagging() -> (Cluster, u64, u64) {
    let mut cluster = Cluster::new(3, options()).await;
    cluster.put("first", "v").await;
    let lagging = cluster.follower().await;
    cluster.stop(lagging).await;
    write_incompressible(&cluster, 40).await;
    let leader = cluster.leader().await;
    shorten(&cluster, leader).await;
    (cluster, leader, lagging)
}

/// Some 100 KB each that no compression makes smaller.
async fn write_incompressible(cluster: &Cluster, count: u64) {
    for n in 0..count {
        let value: String = (0..6_250).map(|_| format!("{:016x}", runtime::random_u64())).collect();
        cluster.put(&format!("k{n}"), &value).await;
    }
}

async fn shorten(cluster: &Cluster, leader: u64) {
    let applied = cluster.applied(leader);
    cluster.host(leader).trigger_snapshot(GROUP).await.unwrap();
    cluster.wait(leader, |metrics| metrics.purged >= applied).await;
}

/// Waits until a node has what the cluster has, and compares.
async fn wait_converged(cluster: &Cluster, id: u64) {
    cluster.put("last", "v").await;
    let group = cluster.group(id);
    assert_eq!(get(&group, "last", Consistency::Linearizable).await.unwrap(), "v");
    assert!(cluster.network.delivered_to(SNAPSHOT_FINISH, NodeId::new(id)) > 0);
    cluster.converge().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_is_cut_in_the_middle_starts_again() {
    let (mut cluster, _, lagging) = one_lagging().await;
    cluster.network.set_quota(SNAPSHOT_CHUNK, 1);
    let chunks = cluster.network.delivered(SNAPSHOT_CHUNK);
    cluster.start(lagging).await;
    let cut = runtime::timeout(PATIENCE, async {
        while cluster.network.sent(SNAPSHOT_CHUNK) < chunks + 3 {
            cluster.put("meanwhile", "v").await;
        }
    });
    cut.await.expect("the leader tries again");
    assert_eq!(cluster.network.delivered(SNAPSHOT_FINISH), 0);
    cluster.network.stop_intercepting();
    wait_converged(&cluster, lagging).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_chunk_damaged_on_its_way_is_sent_again() {
    let (mut cluster, _, lagging) = one_lagging().await;
    let damaged = Arc::new(AtomicBool::new(false));
    let once = damaged.clone();
    cluster.network.intercept(move |envelope| {
        if envelope.kind != SNAPSHOT_CHUNK || once.swap(true, Ordering::Relaxed) {
            return Verdict::Deliver;
        }
        let mut payload = envelope.payload.to_vec();
        let middle = payload.len() / 2;
        payload[middle] ^= 0x40;
        Verdict::Replace(payload.into())
    });
    cluster.start(lagging).await;
    wait_converged(&cluster, lagging).await;
    assert!(damaged.load(Ordering::Relaxed));
    assert!(cluster.network.delivered(SNAPSHOT_FINISH) > 1);
    assert_ne!(cluster.group(lagging).metrics().role, GroupRole::Stopped);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_damaged_on_the_leaders_disk_is_built_again() {
    let (mut cluster, leader, lagging) = one_lagging().await;
    let file = cluster.group(leader).state().snapshots().latest_snapshot().await.unwrap().unwrap();
    let mut bytes = std::fs::read(&file.path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&file.path, bytes).unwrap();
    cluster.start(lagging).await;
    wait_converged(&cluster, lagging).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_go_on_while_a_snapshot_streams() {
    let (mut cluster, leader, lagging) = one_lagging().await;
    cluster.network.set_delay_of(SNAPSHOT_CHUNK, Duration::from_millis(100));
    cluster.start(lagging).await;
    let streaming = runtime::timeout(PATIENCE, async {
        let mut written = 0;
        while cluster.network.delivered(SNAPSHOT_FINISH) == 0 {
            write(&cluster.group(leader), put("meanwhile", &written.to_string())).await.unwrap();
            written += 1;
        }
        written
    });
    assert!(streaming.await.expect("the snapshot arrives") > 0);
    wait_converged(&cluster, lagging).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_moves_on_beyond_a_snapshot_that_streams() {
    let (mut cluster, leader, lagging) = one_lagging().await;
    cluster.network.set_delay_of(SNAPSHOT_CHUNK, Duration::from_millis(100));
    cluster.start(lagging).await;
    let begun = runtime::timeout(PATIENCE, async {
        while cluster.network.delivered(SNAPSHOT_CHUNK) == 0 {
            runtime::sleep(Duration::from_millis(1)).await;
        }
    });
    begun.await.expect("the snapshot is sent");
    // A newer snapshot, and a log that no longer reaches the end of the older one.
    write_incompressible(&cluster, 5).await;
    shorten(&cluster, leader).await;
    wait_converged(&cluster, lagging).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_is_brought_level_by_a_snapshot_in_chunks() {
    let mut cluster = Cluster::new(1, options()).await;
    write_incompressible(&cluster, 40).await;
    shorten(&cluster, 1).await;
    cluster.start(2).await;
    cluster.host(1).add_learner(GROUP, record(2)).await.unwrap();
    wait_converged(&cluster, 2).await;
    assert!(cluster.network.delivered(SNAPSHOT_CHUNK) > 1);
    assert_eq!(cluster.group(2).metrics().role, GroupRole::Learner);
    // What comes after the snapshot comes as entries.
    let finished = cluster.network.delivered(SNAPSHOT_FINISH);
    cluster.put("more", "v").await;
    cluster.converge().await;
    assert_eq!(cluster.network.delivered(SNAPSHOT_FINISH), finished);
}

/// One follower that cannot be reached must not keep the log from being shortened, nor the others
/// from being served.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_to_an_unreachable_node_blocks_nobody() {
    let (mut cluster, leader, lagging) = one_lagging().await;
    let lost = Arc::new(AtomicU64::new(0));
    let counted = lost.clone();
    cluster.network.intercept(move |envelope| {
        let is_bulk = envelope.kind >= SNAPSHOT_BEGIN;
        if is_bulk {
            counted.fetch_add(1, Ordering::Relaxed);
        }
        if is_bulk { Verdict::Lose } else { Verdict::Deliver }
    });
    cluster.start(lagging).await;
    let tried = runtime::timeout(PATIENCE, async {
        while lost.load(Ordering::Relaxed) < 2 {
            write(&cluster.group(leader), put("meanwhile", "v")).await.unwrap();
        }
    });
    tried.await.expect("the leader tries again");
    shorten(&cluster, leader).await;
    cluster.network.stop_intercepting();
    wait_converged(&cluster, lagging).await;
}

/// Each transfer has an id of its own, so that chunks of two never mix.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_transfer_has_its_own_id() {
    let (mut cluster, _, lagging) = one_lagging().await;
    let names = Arc::new(Mutex::new(Vec::new()));
    let noted = names.clone();
    cluster.network.intercept(move |envelope| {
        if envelope.kind == SNAPSHOT_BEGIN {
            let (name, ..): SnapshotBegin = decode(&envelope.payload);
            noted.lock().unwrap().push(name);
        }
        let first = noted.lock().unwrap().len() < 3;
        let fails = envelope.kind == SNAPSHOT_FINISH && first;
        if fails { Verdict::Lose } else { Verdict::Deliver }
    });
    cluster.start(lagging).await;
    wait_converged(&cluster, lagging).await;
    let mut names = names.lock().unwrap().clone();
    let count = names.len();
    names.sort_unstable();
    names.dedup();
    assert!(count >= 3 && names.len() == count, "{names:?}");
}

/// If the log were shortened by its length alone while a snapshot is under way, the entries that
/// the learner needs next would be gone when it arrives. It would need another snapshot, for as
/// long as anybody writes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_catches_up_while_more_is_written_than_the_log_keeps() {
    let mut cluster = Cluster::new(1, RaftOptions { log_bytes_kept: 100_000, ..options() }).await;
    write_incompressible(&cluster, 40).await;
    shorten(&cluster, 1).await;
    cluster.network.set_delay_of(SNAPSHOT_CHUNK, Duration::from_millis(500));
    cluster.start(2).await;
    let (group, written) = (cluster.group(1), "x".repeat(1_000));
    let writing = async {
        loop {
            write(&group, put("meanwhile", &written)).await.unwrap();
            runtime::sleep(Duration::from_millis(5)).await;
        }
    };
    cluster.host(1).add_learner(GROUP, record(2)).await.unwrap();
    let level = cluster.wait(1, |metrics| {
        let learner = metrics.replication.get(&NodeId::new(2));
        learner.is_some_and(|learner| learner.matched.is_some() && learner.lag_entries < 64)
    });
    tokio::select! {
        () = writing => {}
        _ = level => {}
    }
    assert_eq!(cluster.network.delivered(SNAPSHOT_FINISH), 1);
    wait_converged(&cluster, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dispute_keeps_a_snapshot_in_flight_from_being_installed() {
    dispute_during(SNAPSHOT_CHUNK).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dispute_after_the_finish_message_keeps_a_snapshot_from_being_installed() {
    dispute_during(SNAPSHOT_FINISH).await;
}

/// The leader becomes disputed while a message of this kind is on its way.
async fn dispute_during(kind: u8) {
    // A state in memory cannot be disputed.
    let directory = tempfile::tempdir().unwrap();
    let [one, two, lagging] = ["1", "2", "3"].map(|name| {
        SqliteStateMachine::open_in_format(
            &directory.path().join(name),
            GROUP,
            Default::default(),
            StateFormat::SortedRuns,
        )
        .unwrap()
    });
    let mut cluster = Cluster::new(3, options()).await;
    for id in cluster.ids() {
        cluster.stop(id).await;
    }
    cluster.start_with(1, Some(one)).await;
    cluster.start_with(2, Some(two)).await;
    cluster.put("first", "v").await;
    let state = cluster.group(cluster.leader().await).state().clone();
    cluster.shorten_log().await;
    cluster.stop(cluster.follower().await).await;

    let (disputed, (sender, mut chunks)) = (state.clone(), tokio::sync::mpsc::channel(1));
    cluster.network.intercept(move |envelope| {
        if envelope.kind == kind {
            let handle = tokio::runtime::Handle::current();
            tokio::task::block_in_place(|| {
                handle.block_on(disputed.integrity().set_disputed(true))
            })
            .unwrap();
            let _ = sender.try_send(());
        }
        Verdict::Deliver
    });
    cluster.start_with(3, Some(lagging)).await;
    runtime::timeout(PATIENCE, chunks.recv()).await.expect("the snapshot is sent");
    // Long enough for the transfer to finish, if it were allowed to.
    runtime::sleep(Duration::from_millis(500)).await;
    assert_eq!(cluster.network.sent(SNAPSHOT_FINISH), u64::from(kind == SNAPSHOT_FINISH));
    assert_eq!(cluster.group(3).state().integrity().unconfirmed_copy(), None);

    cluster.network.stop_intercepting();
    state.integrity().set_disputed(false).await.unwrap();
    wait_converged(&cluster, 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_is_kept_while_a_file_of_the_state_is_missing() {
    let directory = tempfile::tempdir().unwrap();
    let state = SqliteStateMachine::open_in_format(
        directory.path(),
        GROUP,
        Default::default(),
        StateFormat::SortedRuns,
    )
    .unwrap();
    let mut cluster = Cluster::new(1, RaftOptions { log_bytes_kept: 100_000, ..options() }).await;
    cluster.stop(1).await;
    cluster.start_with(1, Some(state)).await;
    let [wal, aside] = ["state-1.db-wal", "aside"].map(|name| directory.path().join(name));
    std::fs::rename(&wal, &aside).unwrap();
    // The second attempt to purge shows that the first has ended.
    for _ in 0..2 {
        let before = cluster.group(1).metrics().snapshot;
        write_incompressible(&cluster, 8).await;
        cluster.wait(1, |metrics| metrics.snapshot > before).await;
    }
    assert_eq!(cluster.group(1).metrics().purged, None);
    std::fs::rename(&aside, &wal).unwrap();
    cluster.wait(1, |metrics| metrics.purged.is_some()).await;
}
