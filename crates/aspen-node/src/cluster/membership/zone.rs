//! Registration of this node's zone.

use aspen_sharding::placement::Zone;

use crate::base::core::Core;
use crate::base::peers::remote::write_registry;
use crate::base::registry;

/// Writes this node's zone into the registry if another one, or none, is there. The next call sees
/// whether that worked.
pub(super) async fn register_zone(core: &Core, zone: Option<&Zone>) {
    if core.registry().zones.get(&core.node) == zone {
        return;
    }
    match write_registry(core, registry::set_zone(core.node, zone)).await {
        Ok(()) => tracing::info!(?zone, "the zone of this node is registered"),
        Err(error) => tracing::debug!(%error, "the zone of this node cannot be registered yet"),
    }
}
