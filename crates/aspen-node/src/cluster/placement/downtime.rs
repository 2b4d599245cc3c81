//! Downtime of nodes, as this node has observed it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aspen_core::NodeId;
use aspen_core::runtime::Instant;
use aspen_sharding::placement::Liveness;

/// How long a node must be unreachable to count as lost. If two nodes share an id by mistake, this
/// keeps the second from evicting the first during a quick restart.
pub(crate) const SILENCE_MIN: Duration = Duration::from_secs(10);

/// The time since which each node has not answered, as this node has seen it. A process starts
/// without any, so a node may be replaced later, never too soon.
#[derive(Debug, Default)]
pub(crate) struct Downtime {
    since: BTreeMap<NodeId, Instant>,
}

impl Downtime {
    /// Updates the times of these nodes.
    pub(crate) fn observe(
        &mut self,
        nodes: impl IntoIterator<Item = NodeId>,
        answers: impl Fn(NodeId) -> bool,
        now: Instant,
    ) {
        let silent = nodes.into_iter().filter(|node| !answers(*node));
        let since = |node| self.since.get(&node).copied().unwrap_or(now);
        self.since = silent.map(|node| (node, since(node))).collect();
    }

    /// Returns the nodes that have not answered for at least `duration`.
    pub(crate) fn down_for(&self, duration: Duration, now: Instant) -> BTreeSet<NodeId> {
        let is_long = |since: &Instant| now.saturating_duration_since(*since) >= duration;
        self.since.iter().filter(|(_, since)| is_long(since)).map(|(node, _)| *node).collect()
    }

    /// Whether a node answered at the last update, and if not, for how long.
    pub(crate) fn liveness(&self, node: NodeId, now: Instant) -> Liveness {
        match self.since.get(&node) {
            None => Liveness::Up,
            Some(since) => Liveness::Down(now.saturating_duration_since(*since)),
        }
    }
}
