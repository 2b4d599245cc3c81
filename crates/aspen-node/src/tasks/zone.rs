//! Registration of this node's zone.

use crate::core::Core;
use crate::peers::remote::write_registry;
use crate::registry;

/// Writes this node's zone into the registry if another one, or none, is there. The next call sees
/// whether that worked.
pub(super) async fn register_zone(core: &Core) {
    if core.registry().zones.get(&core.node) == core.zone.as_ref() {
        return;
    }
    match write_registry(core, registry::set_zone(core.node, core.zone.as_ref())).await {
        Ok(()) => tracing::info!(zone = ?core.zone, "the zone of this node is registered"),
        Err(error) => tracing::debug!(%error, "the zone of this node cannot be registered yet"),
    }
}
