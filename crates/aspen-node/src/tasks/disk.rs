//! Periodic check of the disk.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime;

use crate::core::Core;
use crate::disk_guard::DiskLevel;

/// Checks on a blocking thread, since a file system may hang.
pub(super) async fn watch_disk(core: Arc<Core>, every: Duration) {
    loop {
        let guard = core.guard.clone();
        if let Err(error) = runtime::spawn_blocking(move || guard.check()).await {
            tracing::warn!(%error, "failed to check the disk");
        }
        core.host.set_disk_full(core.guard.level() == DiskLevel::Full);
        runtime::sleep(every).await;
    }
}
