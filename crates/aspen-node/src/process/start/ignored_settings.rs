//! Warnings about settings that have no effect since the cluster was founded with others.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime;

use crate::base::core::Core;
use crate::base::registry::Registry;
use crate::process::config::Config;

/// How often to check whether the cluster's settings are known.
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// Warns once about settings that have no effect.
pub(super) async fn warn(core: Arc<Core>, config: Config) {
    while core.topology().is_none() {
        runtime::sleep(CHECK_EVERY).await;
    }
    for warning in ignored(&config, &core.registry()) {
        tracing::warn!("{warning}");
    }
}

fn ignored(config: &Config, registry: &Registry) -> Vec<String> {
    let shards = registry.topology.as_ref().map(|topology| topology.shards().len() as u64);
    let replication = registry.replication.map(|replication| replication.get() as u64);
    let settings = [
        ("shards", config.shards.map(u64::from), shards),
        ("replication", config.replication.map(u64::from), replication),
    ];
    let differing = settings.into_iter().filter_map(|(name, told, is)| match (told, is) {
        (Some(told), Some(is)) if told != is => Some((name, told, is)),
        _ => None,
    });
    let say = |(name, told, is)| {
        format!(
            "setting `{name}` ({told}) is chosen when a cluster is founded; this one runs with \
             {is}, which `aspen {}` changes",
            if name == "shards" { "shard resize" } else { "cluster replication" }
        )
    };
    differing.map(say).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;
    use aspen_core::NodeId;
    use aspen_sharding::placement::ReplicationFactor;
    use aspen_sharding::{ShardCount, Topology};

    #[test]
    fn only_what_differs_is_told() {
        let nodes = [NodeId::new(1)].into();
        let topology = Topology::founding(ShardCount::new(4).unwrap(), &nodes).unwrap();
        let registry = Registry {
            topology: Some(topology.into()),
            replication: Some(ReplicationFactor::THREE),
            ..Registry::default()
        };
        let config = |shards, replication| Config { shards, replication, ..Config::default() };
        assert_eq!(ignored(&config(None, None), &registry), [""; 0]);
        assert_eq!(ignored(&config(Some(4), Some(3)), &registry), [""; 0]);
        let told = ignored(&config(Some(8), Some(5)), &registry);
        assert!(told[0].contains("`shards` (8)") && told[0].contains("with 4"), "{told:?}");
        assert!(told[1].contains("`replication` (5)"), "{told:?}");
    }
}
