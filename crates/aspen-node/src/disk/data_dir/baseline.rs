//! The first use of a directory whose cluster has not finished the upgrade to the last release.

use aspen_core::capability::Capabilities;
use aspen_storage::state::require_room_for_rewrite;

use super::{DataDir, DataDirError, Identity};

/// What a start takes before and during a rewrite, beside the copy: the log's journal and reserve,
/// and the steps in which the copy grows.
const START_BYTES: u64 = 48 << 20;

impl DataDir {
    /// Shuts out the versions that cannot read what this one writes. It changes nothing unless each
    /// state has room for its rewrite, so that such a version can still be started then. Blocks.
    pub(crate) fn require_baseline(&mut self) -> Result<(), DataDirError> {
        let capabilities = self.identity.capabilities.union(&Capabilities::baseline());
        if capabilities == self.identity.capabilities {
            return Ok(());
        }
        let io = |error| DataDirError::io(&self.path, &error);
        for entry in std::fs::read_dir(&self.path).map_err(io)? {
            let path = entry.map_err(io)?.path();
            if path.join("state.lock").exists() {
                let refuse = |error| DataDirError::Io {
                    path: self.path.clone(),
                    detail: format!("{error}"),
                };
                require_room_for_rewrite(&path, START_BYTES).map_err(refuse)?;
            }
        }
        if self.peers().iter().any(|peer| peer.id != self.identity.node) {
            tracing::warn!(
                "this cluster has not finished an upgrade to 0.1.5; nodes of older versions cannot \
                 work with this one, so restart all of those with this version"
            );
        }
        self.become_identity(Identity { capabilities, ..self.identity.clone() })
    }
}
