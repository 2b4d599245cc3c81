//! The layout of version 0.1.2, which kept the etcd keyspace as a continuous backup of its own.

use aspen_core::InvalidRequest;

use crate::follow::{PastMoment, PastState};
use crate::{BackupError, Location};

const DIRECTORY: &str = "etcd";

/// Reveals a copy of the backup that lacks [`DIRECTORY`]. Holds the last time at which the cluster
/// was seen without the keyspace, if there was one.
const MARKER: &str = "has-etcd";

/// Returns where a backup should have the keyspace, if it has recorded one separately.
pub(crate) fn directory(backup: &Location) -> Result<Option<Location>, BackupError> {
    let is_recorded =
        super::destination::outline(backup)?.iter().any(|name| name == DIRECTORY || name == MARKER);
    Ok(is_recorded.then(|| backup.join(DIRECTORY)))
}

/// Refuses the keyspace's directory in place of the whole backup.
pub(crate) fn require_parent(backup: &Location) -> Result<(), InvalidRequest> {
    let path = backup.path().canonicalize().unwrap_or_default();
    if path.ends_with(DIRECTORY) && path.with_file_name(MARKER).exists() {
        return Err(InvalidRequest::new(
            "this directory holds the etcd keyspace of a backup; name its parent, with --etcd to \
             restore only the keyspace",
        ));
    }
    Ok(())
}

/// Finds the keyspace's state; `None` if the cluster had no keyspace then.
pub(crate) fn find(
    backup: &Location,
    moment: &PastMoment,
) -> Result<Option<PastState>, BackupError> {
    let Some(etcd) = directory(backup)? else { return Ok(None) };
    if matches!(moment, PastMoment::Position(_)) {
        return Err(position_without_etcd());
    }
    let absent_ms = || backup.join(MARKER).read_text()?.parse::<u64>().ok();
    match (PastState::search(&etcd, moment), moment) {
        (Err(_), PastMoment::Time(time_ms)) if Some(*time_ms) <= absent_ms() => Ok(None),
        (Err(BackupError::Invalid(error)), _) => {
            let detail = format!("the etcd keyspace (leave it out with --prefix ''): {error}");
            Err(InvalidRequest::new(detail).into())
        }
        (found, _) => found.map(Some),
    }
}

pub(crate) fn position_without_etcd() -> BackupError {
    InvalidRequest::new("this position names only the shards' revisions; give --at a time").into()
}

/// Removes the keyspace's files, once no base needs them.
pub(crate) fn remove(backup: &Location) -> Result<(), BackupError> {
    let (marker, etcd) = (backup.join(MARKER), backup.join(DIRECTORY));
    if backup.is_remote() || !marker.path().exists() {
        return Ok(());
    }
    if etcd.is_directory()? {
        std::fs::remove_dir_all(etcd.path()).map_err(etcd.failed("remove"))?;
    }
    marker.remove()
}
