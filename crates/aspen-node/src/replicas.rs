//! Subsystems around this node's own replicas: watches, contention, integrity and health.

pub(crate) mod contention;
pub(crate) mod health;
pub(crate) mod integrity;
pub(crate) mod restores;
pub(crate) mod watches;

use std::sync::Arc;

use aspen_core::GroupId;

use self::contention::Contention;
use self::watches::Watches;
use crate::base::core::Core;

/// The state that belongs to open replicas. Closing a replica discards its part.
pub(crate) struct Replicas {
    pub(crate) watches: Arc<Watches>,
    pub(crate) contention: Arc<Contention>,
}

impl Replicas {
    pub(crate) async fn close(&self, core: &Core, group: GroupId) {
        core.host.close_group(group).await;
        self.watches.close_group(group);
        self.contention.close_group(group);
    }
}
