//! Reports the progress of repairs and backups.

use aspen_core::Caller;
use aspen_core::request::RequestError;
use aspen_core::request::transfers::{GetTransfers, NodeTransfers};

use crate::core::Core;
use crate::peers::remote;

pub(crate) async fn report(
    core: &Core,
    caller: Caller,
    request: GetTransfers,
) -> Result<Vec<NodeTransfers>, RequestError> {
    let others = remote::request_all(core, core.nodes_to_ask(caller), &request).await;
    let own = NodeTransfers {
        node: core.node,
        backup_bytes: core.backup.progress.base_bytes(),
        repair: core.integrity.fetch.lock().upgrade().and_then(|fetch| fetch.progress()),
    };
    Ok(others.into_iter().flatten().chain([own]).collect())
}
