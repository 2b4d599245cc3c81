//! Requests about the etcd keyspace's entries in the registry, and this node's own entry.

use std::time::Duration;

use aspen_core::request::RequestError;
use aspen_core::request::etcd::{CreateEtcdKeyspace, GetEtcdAlarms, HasEtcdKeyspace, SwapEtcdAuth};
use aspen_core::{Caller, ClusterController, ErrorKind, GroupId, Operation, Value, runtime};
use aspen_sharding::placement::place_new_generation;
use aspen_sharding::{Epoch, ShardCount, ShardPlacement, Topology};
use bytes::Bytes;

use super::placement::{node_views, replication};
use crate::base::core::Core;
use crate::base::peers::remote::{self, write_registry};
use crate::base::registry::etcd::{self, GatewayRecord};
use crate::base::registry::{self, Registry};

/// After this long without a quorum, the reachable nodes decide whether the keyspace exists. A
/// backup must be possible without the meta group.
const QUORUM_WAIT: Duration = Duration::from_secs(2);

/// A wrong `false` would make a backup omit the keyspace.
pub(crate) async fn exists(
    core: &Core,
    caller: Caller,
    request: HasEtcdKeyspace,
) -> Result<bool, RequestError> {
    // After a restart, the registry can be older than the groups in the log.
    let is_known = core.current_registry().await.etcd.topology.is_some()
        || core.host.group(GroupId::ETCD).is_some();
    if is_known {
        return Ok(true);
    }
    if let Ok(Ok(registry)) = runtime::timeout(QUORUM_WAIT, core.latest_registry()).await {
        return Ok(registry.etcd.topology.is_some());
    }
    let exists =
        remote::request_all(core, core.nodes_to_ask(caller), &request).await.contains(&true);
    let is_new = || RequestError::new(ErrorKind::Unavailable, "this node has no registry yet");
    (exists || core.registry().nodes.contains_key(&core.node)).then_some(exists).ok_or_else(is_new)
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
    core.registry.changed.notify_one();
    Ok(())
}

pub(crate) async fn alarms(
    core: &Core,
    _: Caller,
    _: GetEtcdAlarms,
) -> Result<Vec<(u64, i32)>, RequestError> {
    Ok(core.registry_for_reports().await.etcd.alarms.iter().copied().collect())
}

pub(crate) async fn swap_auth(
    core: &Core,
    _: Caller,
    SwapEtcdAuth { expected, new }: SwapEtcdAuth,
) -> Result<Bytes, RequestError> {
    core.require_meta_leader()?;
    let too_large = |error| RequestError::invalid(format!("too many users and roles: {error}"));
    let value = Value::new(new.clone()).map_err(too_large)?;
    let decide = |Registry { etcd, .. }: &Registry| {
        // Only then is the meta group closed to tickets without admin rights.
        etcd.topology.as_ref().ok_or_else(|| RequestError::invalid("there is no etcd keyspace"))?;
        let key = etcd.auth_key.unwrap_or_else(runtime::random_bytes);
        Ok(if etcd.auth == expected { etcd::set_auth(value.clone(), key) } else { Vec::new() })
    };
    let before = registry::change::<RequestError>(&core.meta(), decide).await?.etcd.auth;
    let stored = if before == expected { new.clone() } else { before };
    if stored == new {
        remote::propagate_registry(core).await;
    }
    Ok(stored)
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
pub(crate) async fn maintain(core: &Core, registry: &Registry, gateway: Option<&GatewayRecord>) {
    let founders = &registry.etcd.founders;
    if founders.iter().any(|founder| founder.id == core.node)
        && core.host.group(GroupId::ETCD).is_some_and(|group| !group.is_initialized())
        && let Err(error) = core.host.init(GroupId::ETCD, founders.clone()).await
    {
        tracing::debug!(%error, "failed to create the etcd keyspace");
    }
    if registry.etcd.gateways.get(&core.node) != gateway
        && let Err(error) = write_registry(core, etcd::set_gateway(core.node, gateway)).await
    {
        tracing::debug!(%error, "cannot register the etcd gateway yet");
    }
}
