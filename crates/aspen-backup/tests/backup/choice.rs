//! A restore takes the newest state in a destination, or lists the candidates.

use std::fs;
use std::path::Path;

use aspen_backup::{
    BackupError, BackupRequest, BackupTarget, Location, PastMoment, PastState, RestoreReport,
    RestoreRequest, RestoreSource, inspect,
};

use crate::round_trip::{Step, run};
use crate::support::Shards;

/// Writes the backup of a store with so many keys, as if it had been taken at a time.
async fn write_file(path: &Path, taken_ms: u64, keys: u8) {
    write_sharded_file(path, taken_ms, keys, 1).await;
}

async fn write_sharded_file(path: &Path, taken_ms: u64, keys: u8, shards: usize) {
    let store = Shards::new(shards);
    for number in 0..keys {
        run(&store, Step::Set(number, 0)).await;
    }
    let old = store.backup().await;
    let mut header = aspen_backup::BackupReader::open(&old[..]).unwrap().header().clone();
    let blocks = 20 + aspen_core::codec::encode(&header).unwrap().len();
    header.taken_ms = taken_ms;
    let header = aspen_core::codec::encode(&header).unwrap();
    let mut new = [&old[..12], &(header.len() as u32).to_le_bytes(), &header[..]].concat();
    new.extend(crc32fast::hash(&new).to_le_bytes());
    new.extend(&old[blocks..old.len() - 32]);
    new.extend(*blake3::hash(&new).as_bytes());
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, new).unwrap();
}

/// Creates a destination from bases: their directories, times in seconds and numbers of keys.
async fn destination(bases: &[(&str, u64, u8)]) -> tempfile::TempDir {
    let root = tempfile::tempdir().unwrap();
    for (directory, seconds, keys) in bases {
        let name = format!("base-{:014}-00000000.aspen", seconds * 1000);
        write_file(&root.path().join(directory).join(name), seconds * 1000, *keys).await;
    }
    root
}

async fn restore(
    from: impl AsRef<Path>,
    seconds: Option<u64>,
    branch: Option<&str>,
) -> Result<RestoreReport, BackupError> {
    let mut request = RestoreRequest::default();
    request.moment = seconds.map_or(PastMoment::Latest, |seconds| PastMoment::Time(seconds * 1000));
    request.branch = branch.map(str::to_owned);
    let source = RestoreSource::Location(Location::local(from.as_ref()));
    request.prepare(source, &Shards::new(2).shards).await?.run().await
}

async fn keys(from: impl AsRef<Path>, seconds: Option<u64>, branch: Option<&str>) -> u64 {
    restore(from, seconds, branch).await.unwrap().summary.keys
}

#[track_caller]
fn assert_refused(restored: Result<RestoreReport, BackupError>, words: &[&str]) {
    let error = restored.unwrap_err();
    assert!(matches!(error, BackupError::Invalid(_)), "{error}");
    assert!(words.iter().all(|word| error.to_string().contains(word)), "{error}");
}

#[tokio::test]
async fn unrelated_backups_are_listed_with_their_times() {
    for (first, name) in [("", "1"), ("cluster-b", "cluster-b")] {
        let root = &destination(&[(first, 10, 1), ("cluster-a", 20, 2)]).await;
        let listed = format!("{name} (1970-01-01T00:00:10");
        assert_refused(
            restore(root, None, None).await,
            &[&listed, "cluster-a (1970-01-01T00:00:20"],
        );
        assert_refused(restore(root, None, Some("typo")).await, &["no branch", &listed]);
        assert_refused(restore(root, Some(5), None).await, &["old enough", &listed]);
        assert_eq!(keys(root, None, Some(name)).await, 1);
        assert_eq!(keys(root, None, Some("cluster-a")).await, 2);
        assert_eq!(inspect(root.path()).unwrap().candidates.len(), 2);
    }
}

#[tokio::test]
async fn ancestry_decides_after_a_clock_went_back() {
    let root = &destination(&[("", 10, 1), ("", 50, 2), ("branch-000002", 20, 3)]).await;
    assert_eq!(keys(root, None, None).await, 3);
    assert_eq!(keys(root, Some(15), None).await, 1);
    assert_refused(restore(root, Some(55), None).await, &["overlap"]);
    assert_refused(restore(root, Some(30), None).await, &["overlap"]);

    // A node of an older release has kept writing to the first branch.
    let root = destination(&[("", 50, 4), ("branch-000002", 20, 3)]).await;
    assert_refused(restore(root, None, None).await, &["overlap"]);
}

#[tokio::test]
async fn later_writes_to_an_earlier_branch_are_noticed_across_a_resize() {
    for (resized, other) in [("", "branch-000002"), ("branch-000002", "")] {
        let root = &destination(&[(other, 20, 1)]).await;
        let base = root.path().join(resized).join("base-00000000050000-00000000.aspen");
        write_sharded_file(&base, 50_000, 32, 2).await;
        let restored = restore(root, None, None).await;
        if resized.is_empty() {
            assert_refused(restored, &["overlap"]);
        } else {
            assert_eq!(restored.unwrap().state.time_ms, 50_000);
        }
    }
}

#[tokio::test]
async fn a_state_dated_before_the_end_of_an_earlier_branch_needs_a_choice() {
    let root =
        &destination(&[("", 40, 1), ("branch-000002", 10, 2), ("branch-000002", 50, 3)]).await;
    for seconds in [30, 45] {
        let words = ["overlap", "1 (1970-01-01T00:00:40", "2 (1970-01-01T00:00:10"];
        assert_refused(restore(root, Some(seconds), None).await, &words);
        let found = PastState::find(root.path(), &PastMoment::Time(seconds * 1000));
        assert!(matches!(found, Err(BackupError::Invalid(_))), "{found:?}");
    }
    assert_eq!(keys(root, Some(45), Some("1")).await, 1);
    assert_eq!(keys(root, Some(45), Some("2")).await, 2);
    assert_eq!(keys(root, Some(55), None).await, 3);
}

#[tokio::test]
async fn the_reported_time_and_branch_select_the_same_state_again() {
    let root = &destination(&[("cluster-a", 50, 1), ("cluster-a/branch-000002", 20, 2)]).await;
    let state = restore(root, None, None).await.unwrap().state;
    assert_eq!(state.branch.as_deref(), Some("cluster-a/2"));
    assert_eq!(keys(root, Some(state.time_ms / 1000), state.branch.as_deref()).await, 2);
}

#[tokio::test]
async fn nested_and_damaged_single_backups_are_reported() {
    for name in ["new.backup", "cluster-a/new.backup", "cluster-a/branch-000002/new.backup"] {
        let root = &destination(&[("cluster-a", 10, 1), ("cluster-a/branch-000002", 20, 2)]).await;
        let file = root.path().join(name);
        write_file(&file, 30_000, 3).await;
        assert_refused(restore(root, None, None).await, &["may be newer", name]);
        assert_eq!(keys(root, None, Some(name)).await, 3);

        fs::write(&file, &fs::read(&file).unwrap()[..20]).unwrap();
        let report = restore(root, None, None).await.unwrap();
        assert_eq!(report.summary.keys, 2);
        assert!(report.warnings[0].starts_with(&format!("{name} may be a newer")), "{report:?}");
    }
}

#[tokio::test]
async fn a_fork_needs_a_choice() {
    let root = &destination(&[("cluster-a", 10, 1), ("cluster-a/branch-000003", 20, 2)]).await;
    fs::create_dir(root.path().join("cluster-a/branch-000002-fork")).unwrap();
    for seconds in [None, Some(30)] {
        assert_refused(restore(root, seconds, None).await, &["fork", "cluster-a/1", "cluster-a/3"]);
    }
    assert_eq!(keys(root, None, Some("1")).await, 1);
    assert_eq!(keys(root, None, Some("cluster-a/3")).await, 2);
    assert_eq!(keys(root, Some(20), None).await, 2);
}

#[tokio::test]
async fn misordered_backups_of_an_older_release_are_refused() {
    let root = &destination(&[("", 50, 1), ("", 20, 2)]).await;
    assert_refused(restore(root, None, None).await, &["clock", "00:00:20", "00:00:50"]);
    assert_eq!(keys(root, Some(20), None).await, 2);
}

#[tokio::test]
async fn a_newer_single_backup_is_not_passed_over() {
    let root = &destination(&[("", 20, 2)]).await;
    write_file(&root.path().join("old.backup"), 10_000, 1).await;
    assert_eq!(keys(root, None, None).await, 2);
    write_file(&root.path().join("new.backup"), 30_000, 3).await;
    assert_refused(restore(root, None, None).await, &["new.backup (1970-01-01T00:00:30"]);
    assert_eq!(keys(root, None, Some("new.backup")).await, 3);
    assert_refused(restore(root.path().join("new.backup"), Some(40), None).await, &["directory"]);
}

#[tokio::test]
async fn a_time_without_a_restore_point_is_reported() {
    let root = &destination(&[("", 10, 1), ("", 30, 2)]).await;
    assert_eq!(restore(root, Some(10), None).await.unwrap().warnings, [""; 0]);
    for (seconds, time_ms, words) in [(20, 10_000, "in a gap"), (40, 30_000, "after the last")] {
        let report = restore(root, Some(seconds), None).await.unwrap();
        assert_eq!(report.state.time_ms, time_ms);
        assert!(report.warnings[0].contains(words), "{report:?}");
    }
}

#[tokio::test]
async fn both_reports_warn_of_a_stale_backup() {
    let (store, root) = (Shards::new(2), tempfile::tempdir().unwrap());
    let mut request = BackupRequest::new(BackupTarget::Directory(Location::local(root.path())));
    request.is_stale = true;
    let backup = request.run(&store.shards).await.unwrap();
    let restored = restore(backup.file.unwrap(), None, None).await.unwrap();
    assert_eq!(restored.state.time_ms, backup.header.taken_ms);
    for warnings in [backup.warnings, restored.warnings] {
        assert!(warnings[0].contains("writes may be missing"), "{warnings:?}");
    }
}
