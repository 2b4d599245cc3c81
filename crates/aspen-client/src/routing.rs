//! Routing of requests: the known nodes, leaders and shards.

pub(crate) mod fixed_shards;
pub(crate) mod group;
pub(crate) mod refresh;
pub(crate) mod routes;
pub(crate) mod shards;
pub(crate) mod topology_cache;
