//! Subsystems that keep the cluster in its desired state: membership, placement, resizes, upgrades.

pub(crate) mod etcd_keyspace;
pub(crate) mod membership;
pub(crate) mod placement;
pub(crate) mod resize;
pub(crate) mod upgrade;
