//! Stops a node whose open files were moved, removed or replaced, or superseded by a copy.
//!
//! Writes to such files still succeed, but the next start would not find them.

use std::sync::{Arc, Weak};
use std::time::Duration;

use aspen_core::runtime;

use super::Started;
use super::storage::Storage;
use crate::base::core::Core;
use crate::compose::{ComposedNode, Running};
use crate::replicas::watches::Watches;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Started {
    pub(crate) fn watch_files(&self, node: &ComposedNode) {
        if let (Some(storage), Some(running)) = (&self.storage, &self.running) {
            let (core, watches) = (node.core().clone(), node.parts().replicas.watches.clone());
            node.start_task(watch(core, watches, storage.clone(), Arc::downgrade(running)));
        }
    }

    pub(crate) async fn lost_files(&self, core: &Core) -> Option<String> {
        check(core, self.storage.as_ref()?).await
    }
}

/// Waits until a check has failed.
pub(crate) async fn wait(core: &Core) {
    while core.stop_reason().is_none() {
        runtime::sleep(CHECK_INTERVAL).await;
    }
}

async fn watch(
    core: Arc<Core>,
    watches: Arc<Watches>,
    storage: Arc<Storage>,
    running: Weak<Running>,
) {
    loop {
        match check(&core, &storage).await {
            Some(reason) => break tracing::error!("{reason}"),
            None => runtime::sleep(CHECK_INTERVAL).await,
        }
    }
    let Some(running) = running.upgrade() else { return };
    // Detached, because stopping the tasks cancels this one.
    runtime::spawn(async move {
        watches.close();
        running.stop().await;
        // This copies a removed write-ahead log, which is still open, into its database.
        storage.close().await;
    });
}

/// Returns why the node must stop. From then on it refuses all requests.
async fn check(core: &Core, storage: &Storage) -> Option<String> {
    if let Some(error) = storage.lost_file().await {
        let reason = format!(
            "node {} has stopped: {error}; see \"Moved or removed files\" in docs/recovery.md",
            core.node
        );
        core.lost_files.get_or_init(|| reason);
    }
    core.stop_reason().cloned()
}
