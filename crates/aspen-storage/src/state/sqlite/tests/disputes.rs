//! Tests of disputes that start while a snapshot is about to replace the state.

use futures_util::future::join;

use super::neighbours::with_keys;
use super::support::{GROUP, open};
use crate::state::{StateMachine, StateRebuild};

#[tokio::test]
async fn only_a_dispute_that_starts_during_an_installation_stops_it() {
    let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (source, target) = (with_keys(from.path(), 5).await, with_keys(to.path(), 1).await);
    let file = source.snapshots().build_snapshot().await.unwrap().path;
    // Both calls queue up behind this lock, in order.
    let busy = target.snapshots.lock().await;
    let calls = join(
        target.snapshots().install_snapshot(file.clone()),
        target.integrity().set_disputed(true),
    );
    let ((installed, marked), ()) = join(calls, async move { drop(busy) }).await;
    marked.unwrap();
    assert!(installed.unwrap_err().to_string().contains("became disputed"));
    assert_eq!((target.revision().get(), target.integrity().unconfirmed_copy()), (1, None));

    target.snapshots().install_snapshot(file).await.unwrap();
    assert_eq!(target.revision().get(), 5);
}

#[tokio::test]
async fn a_verdict_that_is_recorded_during_a_rebuild_stops_it() {
    let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (source, target) = (with_keys(from.path(), 5).await, with_keys(to.path(), 1).await);
    target.close().await.unwrap();
    let rebuild = StateRebuild::begin(to.path(), GROUP).unwrap();
    std::fs::copy(source.snapshots().build_snapshot().await.unwrap().path, rebuild.snapshot_path())
        .unwrap();
    target.integrity().set_disputed(true).await.unwrap();
    assert!(rebuild.install().unwrap_err().to_string().contains("became disputed"));
    drop(rebuild);
    assert_eq!(open(to.path()).revision().get(), 1);
}
