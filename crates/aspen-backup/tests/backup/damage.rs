//! The damage matrix: whatever happens to one file, a restore returns the requested state or fails
//! and names the file.

use std::fs;
use std::path::{Path, PathBuf};

use aspen_backup::{
    BackupError, FollowOptions, FollowStatus, PastMoment, PastState, inspect, restore_past,
};
use tempfile::TempDir;

use crate::follow::{check, followed, keys_at};
use crate::round_trip::{Step, run};
use crate::support::Shards;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    Missing,
    Empty,
    Halved,
    MostlyCut,
    LastByteCut,
    /// Its neighbour was copied over it.
    Duplicated,
    FlippedHeader,
    FlippedMiddle,
    FlippedEnd,
}

const DAMAGES: [Damage; 9] = [
    Damage::Missing,
    Damage::Empty,
    Damage::Halved,
    Damage::MostlyCut,
    Damage::LastByteCut,
    Damage::Duplicated,
    Damage::FlippedHeader,
    Damage::FlippedMiddle,
    Damage::FlippedEnd,
];

impl Damage {
    fn to_bytes(self, mut bytes: Vec<u8>) -> Vec<u8> {
        let len = bytes.len();
        match self {
            Self::Missing | Self::Empty => bytes.clear(),
            Self::Halved => bytes.truncate(len / 2),
            Self::MostlyCut => bytes.truncate(101.min(len - 2)),
            Self::LastByteCut => bytes.truncate(len - 1),
            Self::Duplicated => bytes.extend_from_within(..),
            Self::FlippedHeader => bytes[30] ^= 4,
            Self::FlippedMiddle => bytes[len / 2] ^= 4,
            Self::FlippedEnd => bytes[len - 1] ^= 4,
        }
        bytes
    }

    fn to_file(self, path: &Path, neighbour: &Path) {
        match self {
            Self::Missing => fs::remove_file(path).unwrap(),
            Self::Duplicated => drop(fs::copy(neighbour, path).unwrap()),
            _ => fs::write(path, self.to_bytes(fs::read(path).unwrap())).unwrap(),
        }
    }
}

fn files(directory: &Path, beginning: &str) -> Vec<PathBuf> {
    let mut files: Vec<_> = fs::read_dir(directory).unwrap().map(|it| it.unwrap().path()).collect();
    // The thread that wrote a cancelled base may remove its partial file at any moment.
    files.retain(|path| name(path).starts_with(beginning) && !name(path).ends_with(".partial"));
    files.sort();
    files
}

fn name(path: &Path) -> &str {
    path.file_name().unwrap().to_str().unwrap()
}

fn copy_of(directory: &Path) -> TempDir {
    let copy = tempfile::tempdir().unwrap();
    for path in files(directory, "") {
        fs::copy(&path, copy.path().join(name(&path))).unwrap();
    }
    copy
}

/// A backup with several bases and segments.
async fn recorded() -> (Shards, TempDir, Vec<FollowStatus>) {
    let (store, directory) = (Shards::new(2), tempfile::tempdir().unwrap());
    let options = FollowOptions {
        base_after_bytes: Some(3_000),
        segment_bytes: Some(1_200),
        ..FollowOptions::default()
    };
    let statuses = followed(&store, directory.path(), &options, 9).await.unwrap();
    assert!(files(directory.path(), "base-").len() > 1);
    assert!(files(directory.path(), "changes-").len() > 2);
    (store, directory, statuses)
}

/// Restores a moment exactly, or returns the error.
async fn restores(
    store: &Shards,
    directory: &Path,
    moment: &PastMoment,
    last_ms: u64,
) -> Result<(), BackupError> {
    let state = PastState::find(directory, moment)?;
    match moment {
        PastMoment::Position(revisions) => assert_eq!(state.revisions, *revisions),
        PastMoment::Time(time_ms) => assert_eq!(state.time_ms, *time_ms),
        PastMoment::Latest => assert!(state.time_ms >= last_ms),
    }
    let restored = Shards::new(1);
    restore_past(&restored.shards, &state, &Default::default(), &Default::default()).await.unwrap();
    assert_eq!(keys_at(&restored, None).await, keys_at(store, Some(&state.revisions)).await);
    Ok(())
}

#[tokio::test(start_paused = true)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn a_damaged_directory_restores_the_requested_state_or_names_the_file() {
    let (store, intact, statuses) = recorded().await;
    assert_eq!(inspect(intact.path()).unwrap().problems, [""; 0]);
    let positions = statuses.iter().map(|status| PastMoment::Position(status.revisions.clone()));
    let times = statuses.iter().map(|status| PastMoment::Time(status.time_ms));
    let moments: Vec<_> = positions.chain(times).chain([PastMoment::Latest]).collect();
    let last_ms = statuses.last().unwrap().time_ms;
    let (mut failed, mut restored) = (0, 0);
    for kind in ["base-", "changes-"] {
        let all = files(intact.path(), kind);
        for (place, damage) in (0..all.len()).flat_map(|place| DAMAGES.map(|it| (place, it))) {
            let (copy, file) = (copy_of(intact.path()), name(&all[place]));
            let neighbour = &all[place.checked_sub(1).unwrap_or(1)];
            damage.to_file(&copy.path().join(file), neighbour);
            println!("{file}: {damage:?}");
            // No other file holds the name of a base.
            let is_gone = kind == "base-" && matches!(damage, Damage::Missing | Damage::Duplicated);
            for moment in &moments {
                let Err(error) = restores(&store, copy.path(), moment, last_ms).await else {
                    restored += 1;
                    continue;
                };
                failed += 1;
                assert!(is_gone || error.to_string().contains(file), "{moment:?}: {error}");
                let problems = inspect(copy.path()).unwrap().problems.join("; ");
                assert!(is_gone || problems.contains(file), "{problems}");
            }
        }
    }
    assert!(failed > 0 && restored > failed, "{failed} failed, {restored} restored");
}

#[tokio::test(start_paused = true)]
async fn a_base_at_the_last_restore_point_does_not_hide_lost_segments() {
    let (_, directory, _) = recorded().await;
    let (bases, segments) = (files(directory.path(), "base-"), files(directory.path(), "changes-"));
    let time_ms: u64 = name(bases.last().unwrap()).split('-').nth(1).unwrap().parse().unwrap();
    let metrics =
        format!("aspen_backup_last_time_seconds {}.{:03}", time_ms / 1000, time_ms % 1000);
    fs::write(directory.path().join("aspen_backup.prom"), metrics).unwrap();
    segments[1..].iter().for_each(|path| fs::remove_file(path).unwrap());
    let problems = inspect(directory.path()).unwrap().problems.join("; ");
    assert!(problems.contains(name(&segments[1])), "{problems}");
}

#[tokio::test]
async fn a_damaged_file_is_never_restored() {
    let store = Shards::new(2);
    run(&store, Step::SetMany(7)).await;
    let backup = store.backup().await;
    for damage in DAMAGES {
        let damaged = damage.to_bytes(backup.clone());
        let error = Shards::new(1).restore(&damaged, &Default::default()).await.unwrap_err();
        assert!(matches!(error, BackupError::Damaged(_)), "{damage:?}: {error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_restarted_backup_keeps_a_damaged_segment_and_writes_a_new_base() {
    let flipped = Damage::FlippedMiddle;
    for (damaged, damage) in
        [("changes-", flipped), ("changes-", Damage::MostlyCut), ("base-", flipped)]
    {
        let (store, directory) = (Shards::new(2), tempfile::tempdir().unwrap());
        let options = FollowOptions::default();
        followed(&store, directory.path(), &options, 4).await.unwrap();
        let path = files(directory.path(), damaged).remove(0);
        damage.to_file(&path, &path);
        let before = fs::read(&path).unwrap();
        let partial = directory.path().join("base-00000000000001-00000000.aspen.1.partial");
        fs::write(&partial, "left by a killed run").unwrap();

        let statuses = followed(&store, directory.path(), &options, 3).await.unwrap();
        check(&store, directory.path(), &statuses[2..]).await;
        assert_eq!(fs::read(&path).unwrap(), before, "{damaged}");
        assert!(inspect(directory.path()).unwrap().problems[0].contains(name(&path)));
        assert!(!partial.exists());
    }
}

#[tokio::test(start_paused = true)]
async fn the_files_of_earlier_shards_are_pruned() {
    let directory = tempfile::tempdir().unwrap();
    let options = FollowOptions { keep_ms: Some(0), ..FollowOptions::default() };
    let store = Shards::new(2);
    followed(&store, directory.path(), &options, 2).await.unwrap();
    let old = [files(directory.path(), "base-"), files(directory.path(), "changes-")].concat();
    let store = store.resized(3).await;
    let statuses = followed(&store, directory.path(), &options, 70).await.unwrap();
    assert!(old.iter().all(|path| !path.exists()), "{old:?}");
    check(&store, directory.path(), &statuses[69..]).await;
}

/// Changes are recorded while their base is written, but count only once it is there.
#[tokio::test(start_paused = true)]
async fn an_unfinished_base_is_no_damage() {
    let (old, directory) = (Shards::new(2), tempfile::tempdir().unwrap());
    let (path, options) = (directory.path(), FollowOptions::default());
    let before = followed(&old, path, &options, 2).await.unwrap();
    let metrics = fs::read(path.join("aspen_backup.prom")).unwrap();
    let latest = PastState::find(path, &PastMoment::Latest).unwrap();
    while aspen_core::runtime::unix_time_ms() <= latest.time_ms {
        tokio::task::yield_now().await;
    }
    followed(&old.resized(3).await, path, &options, 2).await.unwrap();
    fs::remove_file(files(path, "base-").pop().unwrap()).unwrap();
    assert!(PastState::find(path, &PastMoment::Latest).is_err());

    fs::write(path.join("aspen_backup.prom"), metrics).unwrap();
    assert_eq!(inspect(path).unwrap().problems, [""; 0]);
    assert_eq!(PastState::find(path, &PastMoment::Latest).unwrap().revisions, latest.revisions);

    let new = old.resized(4).await;
    let after = followed(&new, path, &options, 2).await.unwrap();
    assert_eq!(inspect(path).unwrap().problems, [""; 0]);
    check(&old, path, &before).await;
    check(&new, path, &after).await;
}
