//! Reports the progress of repairs and backups.

use aspen_core::Caller;
use aspen_core::request::RequestError;
use aspen_core::request::transfers::{GetTransfers, NodeTransfers};

use crate::base::core::Core;
use crate::base::peers::remote;
use crate::replicas::integrity::IntegrityState;
use crate::service::data::backup::BackupJobState;

pub(crate) async fn report(
    core: &Core,
    backup: &BackupJobState,
    integrity: &IntegrityState,
    caller: Caller,
    request: GetTransfers,
) -> Result<Vec<NodeTransfers>, RequestError> {
    let others = remote::request_all(core, core.nodes_to_ask(caller), &request).await;
    let own = NodeTransfers {
        node: core.node,
        backup_bytes: backup.progress.base_bytes(),
        repair: integrity.fetch.lock().upgrade().and_then(|fetch| fetch.progress()),
    };
    Ok(others.into_iter().flatten().chain([own]).collect())
}
