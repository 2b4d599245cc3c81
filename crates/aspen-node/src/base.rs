//! The identity, network, groups and registry that every part of a running node needs.

pub(crate) mod core;
pub(crate) mod counters;
pub(crate) mod group_source;
pub(crate) mod held_back;
pub(crate) mod incarnation;
pub(crate) mod links;
pub(crate) mod locate;
#[cfg(not(madsim))]
mod node_net;
pub(crate) mod peer_sink;
pub(crate) mod peers;
pub(crate) mod registry;

use std::time::Duration;

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
