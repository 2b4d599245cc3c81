//! Creation of the etcd keyspace's group, and registration of this node's gateway.

use std::time::Duration;

use aspen_core::capability::Capability;
use aspen_core::request::RequestError;
use aspen_core::request::etcd::{CreateEtcdKeyspace, HasEtcdKeyspace};
use aspen_core::{Caller, ClusterController, ErrorKind, GroupId, Operation, runtime};
use aspen_sharding::placement::place_new_generation;
use aspen_sharding::{Epoch, ShardCount, ShardPlacement, Topology};

use crate::core::Core;
use crate::placement::{node_views, replication};
use crate::registry::{self, Registry, etcd};
use crate::remote::write_registry;

/// After this long without a quorum, the local registry decides whether the keyspace exists. A
/// backup must be possible without the meta group.
const QUORUM_WAIT: Duration = Duration::from_secs(2);

pub(crate) async fn exists(
    core: &Core,
    _: Caller,
    _: HasEtcdKeyspace,
) -> Result<bool, RequestError> {
    if core.current_registry().await.etcd.topology.is_none() {
        let _ = runtime::timeout(QUORUM_WAIT, core.latest_registry()).await;
    }
    Ok(core.registry().etcd.topology.is_some())
}

pub(crate) async fn create(
    core: &Core,
    _: Caller,
    _: CreateEtcdKeyspace,
) -> Result<(), RequestError> {
    core.require_meta_leader()?;
    let decide = |registry: &Registry| match registry.etcd.topology {
        Some(_) => Ok(Vec::new()),
        None => place(core, registry)
            .map_err(|error| RequestError::new(ErrorKind::Unavailable, error.to_string())),
    };
    registry::change(&core.meta(), decide).await?;
    core.registry_changed.notify_one();
    Ok(())
}

fn place(core: &Core, registry: &Registry) -> Result<Vec<Operation>, Box<dyn std::error::Error>> {
    let nodes = node_views(registry, &|node| core.links.peer_online(node));
    let factor = replication(registry);
    let placed = place_new_generation(ShardCount::ONE, 0, Epoch::FIRST, &nodes, factor)?;
    let placement = ShardPlacement { group: GroupId::ETCD, ..placed.shards()[0].clone() };
    let founders = placement.replicas.iter().filter_map(|node| registry.nodes.get(node).cloned());
    let founders = etcd::set_founders(&founders.collect::<Vec<_>>());
    Ok(vec![founders, etcd::set_topology(&Topology::new(Epoch::FIRST, vec![placement])?)?])
}

/// Starts a founder's log, and keeps the record of this node's gateway current.
pub(crate) async fn maintain(core: &Core, registry: &Registry) {
    let founders = &registry.etcd.founders;
    if founders.iter().any(|founder| founder.id == core.node)
        && core.host.group(GroupId::ETCD).is_some_and(|group| !group.is_initialized())
        && let Err(error) = core.host.init(GroupId::ETCD, founders.clone()).await
    {
        tracing::debug!(%error, "cannot found the etcd keyspace");
    }
    let gateway = core.gateway.get();
    if registry.etcd.gateways.get(&core.node) != gateway
        && registry.enabled.contains(Capability::ETCD_KEYSPACE)
        && let Err(error) = write_registry(core, etcd::set_gateway(core.node, gateway)).await
    {
        tracing::debug!(%error, "cannot register the etcd gateway yet");
    }
}
