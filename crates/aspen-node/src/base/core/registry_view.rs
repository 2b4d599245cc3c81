//! This node's copy of the registry, and what follows from it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{Consistency, NodeId, NodeRecord, ReadError, runtime};
use aspen_sharding::Topology;
use parking_lot::RwLock;
use tokio::sync::Notify;

use super::Core;
use super::freshness::Freshness;
use crate::base::registry::Registry;

/// How long a report waits for the registry to be read from the disk.
const REGISTRY_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(crate) struct RegistryView {
    /// The registry as this node's replica of the meta group had it a moment ago.
    pub(crate) known: RwLock<Arc<Registry>>,
    pub(crate) freshness: Freshness,
    /// Wakes the task that keeps the directory when the registry was changed through this node.
    pub(crate) changed: Notify,
}

impl Core {
    /// The registry as this node's replica of the meta group had it a moment ago.
    pub(crate) fn registry(&self) -> Arc<Registry> {
        self.registry.known.read().clone()
    }

    /// The registry as this node's replica of the meta group has it now. It is read only if the
    /// replica has moved on.
    pub(crate) async fn current_registry(&self) -> Arc<Registry> {
        if self.meta().state().revision() != self.registry().revision {
            match Registry::load(&self.meta(), Consistency::Stale).await {
                Ok(current) => self.keep_newer(current),
                Err(error) => tracing::debug!(%error, "failed to read the registry"),
            }
        }
        self.registry()
    }

    /// Like [`Core::current_registry`], but returns the copy in memory if the disk hangs.
    pub(crate) async fn registry_for_reports(&self) -> Arc<Registry> {
        let applied = runtime::timeout(REGISTRY_TIMEOUT, self.applied_registry()).await;
        applied.unwrap_or_else(|_| self.registry())
    }

    /// Reads the registry with a quorum's confirmation, and returns it or a newer one.
    pub(crate) async fn latest_registry(&self) -> Result<Arc<Registry>, ReadError> {
        self.keep_newer(Registry::load(&self.meta(), Consistency::Linearizable).await?);
        Ok(self.registry())
    }

    fn keep_newer(&self, registry: Registry) {
        let mut known = self.registry.known.write();
        if registry.revision > known.revision {
            *known = Arc::new(registry);
        }
    }

    /// Registered nodes and members of groups. Until this node's replica of the registry has this
    /// node itself, also the nodes that it was told of when it joined: those will contact it. And
    /// the nodes that it was told of when it asked because it knew no leader.
    pub(crate) fn known_nodes(&self, registry: &Registry) -> BTreeMap<NodeId, NodeRecord> {
        let own = self.record();
        let mut nodes = BTreeMap::new();
        if !registry.nodes.contains_key(&own.id) {
            nodes.extend(self.directory.all().into_iter().map(|record| (record.id, record)));
        }
        let introduced = self.directory.introduced().into_iter();
        let introduced = introduced.filter(|record| !registry.removed.contains_key(&record.id));
        nodes.extend(introduced.map(|record| (record.id, record)));
        for group in self.host.groups() {
            // The registry's records win below; most members are there, and need not be copied.
            let others = group.members_where(|node| !registry.nodes.contains_key(&node));
            nodes.extend(others.into_iter().map(|record| (record.id, record)));
        }
        nodes.extend(registry.nodes.clone());
        nodes.insert(own.id, own);
        nodes
    }

    /// The topology, once this node's replica of the meta group has it.
    pub(crate) fn topology(&self) -> Option<Arc<Topology>> {
        self.registry.known.read().topology.clone()
    }
}
