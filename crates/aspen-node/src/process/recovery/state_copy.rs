//! State of a stopped replica as it will be once its log is applied, read from a copy.
//!
//! The log's last entries may not be committed, so they must not be applied to the state itself
//! before somebody has decided to recover the node.

use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::Arc;

use aspen_core::{GroupId, runtime};
use aspen_raft::ClosedReplica;
use aspen_storage::state::StateFormat;
use aspen_storage::{RedbLogStore, SqliteStateMachine, StateError, StateMachine, StateOptions};
use futures_util::future::BoxFuture;

use crate::disk::data_dir::{DataDir, DataDirError};
use crate::process::error::StartError;

/// Runs `read` on a copy of a group's state, which is removed again.
pub(super) async fn with_copy<T>(
    dir: &DataDir,
    log: &RedbLogStore,
    group: GroupId,
    read: impl for<'a> FnOnce(&'a dyn StateMachine) -> BoxFuture<'a, Result<T, StateError>>,
) -> Result<T, StartError> {
    let (state, copy) = (dir.group_dir(group), dir.path().join("meta.copy"));
    let target = copy.clone();
    let reading = async {
        runtime::spawn_blocking(move || copy_state(&state, &target)).await??;
        let state = open_applied(&copy, log, group, StateOptions::default()).await?;
        let found = read(&*state).await;
        state.close().await.and(found).map_err(|error| StartError::State { group, error })
    };
    let found = reading.await;
    runtime::spawn_blocking(move || remove_copy(&copy)).await??;
    found
}

/// Opens the state in a directory, and applies the rest of the group's log to it.
pub(super) async fn open_applied(
    path: &Path,
    log: &RedbLogStore,
    group: GroupId,
    options: StateOptions,
) -> Result<Arc<dyn StateMachine>, StartError> {
    let path = path.to_owned();
    let open =
        move || SqliteStateMachine::open_in_format(&path, group, options, StateFormat::SortedRuns);
    let state = runtime::spawn_blocking(open).await?;
    let state = state.map_err(|error| StartError::State { group, error })?;
    let replica = ClosedReplica::new(group, log.group(group), state.applied());
    if let Err(error) = replica.apply_to(&*state).await {
        // The first error is the one to report.
        let _ = state.close().await;
        return Err(error.into());
    }
    Ok(state)
}

/// Copies the databases with their write-ahead logs. Snapshots are not needed.
fn copy_state(from: &Path, to: &Path) -> Result<(), DataDirError> {
    remove_copy(to)?;
    let copy = || -> std::io::Result<()> {
        std::fs::DirBuilder::new().mode(0o700).create(to)?;
        // An interrupted recovery may have created only the log of a missing shard.
        if !from.try_exists()? {
            return Ok(());
        }
        for entry in std::fs::read_dir(from)? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with("state-") {
                std::fs::copy(entry.path(), to.join(entry.file_name()))?;
            }
        }
        Ok(())
    };
    copy().map_err(|error| DataDirError::io(from, &error))
}

/// Removes a copy, also one that an interrupted recovery has left.
fn remove_copy(copy: &Path) -> Result<(), DataDirError> {
    match std::fs::remove_dir_all(copy) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(DataDirError::io(copy, &error))
        }
        _ => Ok(()),
    }
}
