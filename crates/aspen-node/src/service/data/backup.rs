//! Handlers of the requests for backups and restores.

use aspen_core::request::RequestError;
use aspen_core::request::backup::{BackupJob, GetAgedTtls, GetBackupJob, GetGrantedTtls};
use aspen_core::{Caller, ErrorKind};

use super::damage;
use crate::base::core::Core;
use crate::base::locate::not_here;
use crate::base::peers::remote;

/// What this node knows of the cluster's backup job.
#[derive(Default)]
pub(crate) struct BackupJobState {
    /// `None` if this node has no destination.
    pub(crate) job: parking_lot::Mutex<Option<aspen_core::request::backup::BackupJob>>,
    pub(crate) progress: std::sync::Arc<aspen_backup::Progress>,
    /// The spans without restore points that the job has found while it ran here.
    #[cfg(not(madsim))]
    pub(crate) gaps: std::sync::atomic::AtomicU64,
}

pub(crate) async fn granted_ttls(
    core: &Core,
    caller: Caller,
    request: GetGrantedTtls,
) -> Result<Vec<Option<u64>>, RequestError> {
    let group = core.host.group(request.group).ok_or_else(|| not_here(core, request.group))?;
    if group.state().revision() < request.revision {
        return Err(RequestError::new(ErrorKind::Refresh, "the replica is behind"));
    }
    let ttls = group.state().leases().granted_ttls(request.leases.clone()).await;
    let mut ttls = ttls.map_err(|error| damage::redirect(core, error.into()))?;
    // A replica that was built from a snapshot lacks the leases that had ended by then.
    if ttls.contains(&None) {
        for theirs in remote::request_all(core, core.nodes_to_ask(caller), &request).await {
            ttls.iter_mut().zip(theirs).for_each(|(own, theirs)| *own = own.or(theirs));
        }
    }
    Ok(ttls)
}

pub(crate) async fn aged_ttls(
    core: &Core,
    _: Caller,
    request: GetAgedTtls,
) -> Result<Vec<Option<u64>>, RequestError> {
    let group = core.host.group(request.group).ok_or_else(|| not_here(core, request.group))?;
    Ok(group.aged_ttls(&request.leases).await?)
}

pub(crate) async fn job(
    core: &Core,
    backup: &BackupJobState,
    caller: Caller,
    request: GetBackupJob,
) -> Result<Option<BackupJob>, RequestError> {
    let own = backup.job.lock().clone();
    let others = remote::request_all(core, core.nodes_to_ask(caller), &request).await;
    Ok(others.into_iter().flatten().chain(own).max_by_key(|job| job.restorable_ms))
}
