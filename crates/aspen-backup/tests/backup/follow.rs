//! Continuous backups, from which every recorded moment is restored.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use std::time::Duration;

use aspen_backup::{
    BackupError, FollowOptions, FollowStatus, Location, PastMoment, PastState, RestoreOptions,
    follow, restore_past,
};
use aspen_core::runtime;
use aspen_core::{
    Consistency, ErrorKind, KeyRange, KeyValue, KeyValueStore, LeaseId, Leases, Revision,
    ScanRequest, ShardId,
};

use crate::round_trip::{Step, run};
use crate::support::{Shards, key, slow_clock_while, value};

type Revisions = BTreeMap<ShardId, Revision>;

/// The keys of a store, with shared leases alone: that of a key's own depends on the shard.
pub(crate) async fn keys_at(store: &Shards, revisions: Option<&Revisions>) -> Vec<KeyValue> {
    let mut found = Vec::new();
    for (place, shard) in store.stores.iter().enumerate() {
        let id = ShardId::new(place as u16);
        let at = revisions.map_or(shard.revision(), |revisions| revisions[&id]);
        let consistency = Consistency::AtRevision(at);
        let request = ScanRequest { consistency, ..ScanRequest::new(KeyRange::all()) };
        found.extend(shard.scan(request).await.unwrap().entries);
    }
    found.iter_mut().for_each(|it| it.lease = it.lease.filter(|lease| !lease.is_private()));
    found.sort_by(|a, b| a.key.cmp(&b.key));
    found
}

fn has_partial_file(directory: &Path) -> bool {
    let mut files = std::fs::read_dir(directory).unwrap();
    files.any(|file| file.unwrap().file_name().to_string_lossy().ends_with(".partial"))
}

/// Writes while a backup follows, until it has recorded so many moments.
pub(crate) async fn followed(
    store: &Shards,
    directory: &Path,
    options: &FollowOptions,
    moments: usize,
) -> Result<Vec<FollowStatus>, BackupError> {
    // Where more moments are wanted, less happens between them.
    let pause = Duration::from_millis(150 * (1 + moments as u64 / 10));
    let (seen, mut found) = tokio::sync::mpsc::unbounded_channel();
    let mut observe = move |status: &FollowStatus| drop(seen.send(status.clone()));
    let mut statuses = Vec::new();
    let write = async {
        for round in (0..=u8::MAX).cycle() {
            run(store, Step::Set(round, round)).await;
            run(store, Step::SetTtl(round % 24, 100_000)).await;
            run(store, Step::SetLeased(round % 7, u64::from(round % 3 + 1))).await;
            run(store, Step::Delete(round % 5)).await;
            run(store, Step::SetMany(round)).await;
            runtime::sleep(pause).await;
            while let Ok(status) = found.try_recv() {
                statuses.push(status);
            }
            if statuses.len() >= moments {
                return;
            }
        }
    };
    tokio::select! {
        failed = follow(&store.shards, directory, options, &mut observe) => {
            return Err(failed.unwrap_err());
        }
        never = slow_clock_while(|| has_partial_file(directory)) => match never {},
        () = write => {}
    }
    // Paused time advances only once the last write to a file has ended.
    runtime::sleep(Duration::from_millis(1)).await;
    Ok(statuses)
}

pub(crate) async fn check(store: &Shards, directory: &Path, statuses: &[FollowStatus]) {
    for (number, status) in statuses.iter().enumerate() {
        let moment = PastMoment::Position(status.revisions.clone());
        let state = PastState::find(directory, &moment).unwrap();
        assert_eq!(state.revisions, status.revisions);
        let restored = Shards::new(1 + number % 4);
        let options = RestoreOptions::default();
        restore_past(&restored.shards, &state, &options, &Default::default()).await.unwrap();
        let expected = keys_at(store, Some(&status.revisions)).await;
        assert_eq!(keys_at(&restored, None).await, expected, "moment {number}");
    }
}

#[tokio::test(start_paused = true)]
async fn every_recorded_moment_can_be_restored() {
    let (store, directory) = (Shards::new(3), tempfile::tempdir().unwrap());
    run(&store, Step::SetMany(7)).await;
    let options = FollowOptions {
        base_after_bytes: Some(4_000),
        segment_bytes: Some(2_000),
        ..FollowOptions::default()
    };
    let statuses = followed(&store, directory.path(), &options, 8).await.unwrap();
    check(&store, directory.path(), &statuses).await;
    let latest = PastState::find(directory.path(), &PastMoment::Latest).unwrap();
    assert!(latest.revisions.values().ge(statuses.last().unwrap().revisions.values()));
    let metrics = std::fs::read_to_string(directory.path().join("aspen_backup.prom")).unwrap();
    assert!(metrics.contains("aspen_backup_revision{shard=\"2\"}"), "{metrics}");
}

#[tokio::test(start_paused = true)]
async fn leases_that_have_ended_are_not_restored() {
    let (store, directory) = (Shards::new(3), tempfile::tempdir().unwrap());
    let options = FollowOptions::default();
    run(&store, Step::SetLeased(100, 7)).await;
    run(&store, Step::Grant(8)).await;
    followed(&store, directory.path(), &options, 2).await.unwrap();
    run(&store, Step::SetLeased(101, 9)).await;
    run(&store, Step::SetLeased(102, 10)).await;
    followed(&store, directory.path(), &options, 2).await.unwrap();
    for lease in 7..=9 {
        store.whole.revoke(LeaseId::new(lease)).await.unwrap();
    }
    let statuses = followed(&store, directory.path(), &options, 2).await.unwrap();
    check(&store, directory.path(), &statuses[1..]).await;

    let state = PastState::find(directory.path(), &PastMoment::Latest).unwrap();
    let restored = Shards::new(2);
    restore_past(&restored.shards, &state, &Default::default(), &Default::default()).await.unwrap();
    // The background writes use the leases 1 to 3.
    let leases = restored.leases().into_keys().map(LeaseId::get).filter(|lease| *lease > 3);
    assert_eq!(Vec::from_iter(leases), [10]);
}

/// A crash leaves half a frame. What follows goes on where the last whole one ended.
#[tokio::test(start_paused = true)]
async fn an_interrupted_backup_goes_on_without_a_gap() {
    let (store, directory) = (Shards::new(2), tempfile::tempdir().unwrap());
    let options = FollowOptions::default();
    let mut statuses = Vec::new();
    for _ in 0..3 {
        statuses.extend(followed(&store, directory.path(), &options, 2).await.unwrap());
        run(&store, Step::SetMany(9)).await;
        let segment = directory.path().join("changes-000000000001.aspen");
        let mut torn = std::fs::read(&segment).unwrap();
        torn.extend_from_slice(&[1, 2, 3, 4, 5]);
        std::fs::write(&segment, torn).unwrap();
    }
    check(&store, directory.path(), &statuses).await;
}

#[tokio::test(start_paused = true)]
async fn missed_changes_are_followed_by_a_new_base() {
    let (store, directory) = (Shards::new(2), tempfile::tempdir().unwrap());
    let options = FollowOptions::default();
    let before = followed(&store, directory.path(), &options, 2).await.unwrap();
    let expected = keys_at(&store, Some(&before[1].revisions)).await;
    run(&store, Step::SetMany(9)).await;
    for shard in &store.stores {
        shard.compact(shard.revision()).unwrap();
    }
    let after = followed(&store, directory.path(), &options, 2).await.unwrap();
    check(&store, directory.path(), &after).await;
    // The moments before the gap are there too.
    let moment = PastMoment::Position(before[1].revisions.clone());
    let state = PastState::find(directory.path(), &moment).unwrap();
    let restored = Shards::new(1);
    restore_past(&restored.shards, &state, &Default::default(), &Default::default()).await.unwrap();
    assert_eq!(keys_at(&restored, None).await, expected);
}

/// When the number of shards changes, the backup goes on with a base of the new ones.
#[tokio::test(start_paused = true)]
async fn other_shards_begin_with_another_base() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = Shards::new(1);
    for shards in [2, 3, 1] {
        store = store.resized(shards).await;
        let options = FollowOptions::default();
        let statuses = followed(&store, directory.path(), &options, 2).await.unwrap();
        check(&store, directory.path(), &statuses).await;
    }
}

#[tokio::test(start_paused = true)]
async fn what_is_older_than_wanted_is_removed() {
    let (store, directory) = (Shards::new(1), tempfile::tempdir().unwrap());
    let options = FollowOptions {
        base_after_bytes: Some(1_000),
        segment_bytes: Some(1_000),
        keep_ms: Some(0),
        ..FollowOptions::default()
    };
    let statuses = followed(&store, directory.path(), &options, 70).await.unwrap();
    let count = |beginning: &str| {
        let files = std::fs::read_dir(directory.path()).unwrap().map(|it| it.unwrap().file_name());
        files.filter(|name| name.to_string_lossy().starts_with(beginning)).count()
    };
    assert!(
        count("base-") < 30 && count("changes-") < 40,
        "{} {}",
        count("base-"),
        count("changes-")
    );
    check(&store, directory.path(), &statuses[69..]).await;
}

#[tokio::test(start_paused = true)]
async fn a_directory_belongs_to_one_store_and_one_process() {
    let (store, directory) = (Shards::new(1), tempfile::tempdir().unwrap());
    let options = FollowOptions::default();
    followed(&store, directory.path(), &options, 1).await.unwrap();
    let other = FollowOptions { origin: [7; 16], ..FollowOptions::default() };
    let refused = followed(&store, directory.path(), &other, 1).await.unwrap_err();
    assert!(refused.to_string().contains("another store"), "{refused}");

    let (recorded, mut has_recorded) = tokio::sync::watch::channel(());
    let mut observe = |_: &FollowStatus| recorded.send_replace(());
    let mut first = Box::pin(follow(&store.shards, directory.path(), &options, &mut observe));
    // The lock is taken on another thread, so starting first does not mean getting it.
    tokio::select! {
        failed = &mut first => panic!("{failed:?}"),
        seen = runtime::timeout(Duration::from_secs(60), has_recorded.changed()) => {
            seen.unwrap().unwrap();
        }
    }
    let refused = followed(&store, directory.path(), &options, 1).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Invalid, "{refused}");
    assert!(refused.to_string().contains("another process"), "{refused}");

    let is_locked = || File::open(directory.path().join("lock")).unwrap().try_lock().is_err();
    assert!(is_locked());
    drop(first);
    assert!(!is_locked(), "a stopped follower releases the lock at once");
    // Paused time advances only once the last write to a file has ended.
    runtime::sleep(Duration::from_millis(1)).await;
    let statuses = followed(&store, directory.path(), &options, 2).await.unwrap();
    check(&store, directory.path(), &statuses).await;
}

#[tokio::test(start_paused = true)]
async fn a_position_from_a_downtime_is_restored_exactly_or_not_at_all() {
    let (store, directory) = (Shards::new(1), tempfile::tempdir().unwrap());
    followed(&store, directory.path(), &Default::default(), 1).await.unwrap();
    let wanted = store.whole.set(key("k"), value("wanted")).await.unwrap().revision;
    store.whole.set(key("k"), value("later")).await.unwrap();
    let statuses = followed(&store, directory.path(), &Default::default(), 1).await.unwrap();
    assert_eq!(statuses[0].gaps, 1);
    let restored = Shards::new(2);
    let locate = |revision| {
        let moment = PastMoment::Position([(ShardId::new(0), revision)].into());
        PastState::locate(&Location::local(directory.path()), &moment, &restored.shards)
            .map_err(Box::new)
    };
    assert_eq!(locate(store.highest_revision().next()).unwrap_err().kind(), ErrorKind::Invalid);
    let state = locate(wanted).unwrap();
    restore_past(&restored.shards, &state, &Default::default(), &Default::default()).await.unwrap();
    assert_eq!(restored.whole.get(key("k")).await.unwrap().unwrap().value, value("wanted"));
}

#[tokio::test(start_paused = true)]
async fn a_range_without_keys_leaves_the_store_untouched() {
    let (store, directory) = (Shards::new(1), tempfile::tempdir().unwrap());
    store.whole.set(key("gone/k"), value("v")).await.unwrap();
    followed(&store, directory.path(), &Default::default(), 1).await.unwrap();
    store.whole.delete(key("gone/k")).await.unwrap();
    followed(&store, directory.path(), &Default::default(), 1).await.unwrap();
    let state = PastState::find(directory.path(), &PastMoment::Latest).unwrap();
    let (file, before) = (store.backup().await, store.highest_revision());
    for prefix in ["gone/", "never/"] {
        let options = RestoreOptions { range: KeyRange::prefix(prefix), above: None };
        restore_past(&store.shards, &state, &options, &Default::default()).await.unwrap();
        assert_eq!(store.restore(&file, &options).await.unwrap().keys, 0);
        assert_eq!(store.highest_revision(), before);
    }
}
