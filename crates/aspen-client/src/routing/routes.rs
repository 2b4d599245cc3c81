//! Routing table: the known peers, and the presumed leader of each group.

mod failures;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{
    ClusterStatus, EndpointKey, GroupId, NodeId, NodeRecord, NodeState, NotLeader, ShardMap,
};
use aspen_net::{CallError, PeerAddress, Ticket};
use parking_lot::Mutex;

/// How many nodes the client remembers; the cluster's own limit.
const PEERS_MAX: usize = 10_000;

/// How long a node is avoided after no connection to it could be opened, while there are others.
/// Followers name a dead leader until they have elected the next; following that hint would cost a
/// connect timeout each time. Longer than a failover; a node that comes back sooner is not used
/// until then.
const AVOID_TIME: Duration = Duration::from_secs(2);

/// How long a node counts as slow after a late answer.
const SLOW_TIME: Duration = Duration::from_secs(10);

/// The nodes that a request is sent to first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Affinity {
    /// The group's leader, then any node when the leader is unknown or was already asked.
    Leader,
    /// Any node, round-robin.
    Any,
}

#[derive(Debug)]
struct Peer {
    address: Arc<PeerAddress>,
    node: Option<NodeId>,
    /// The ticket names it: it is kept even when the cluster does not list it.
    from_ticket: bool,
    /// Its last call failed: it is asked only after the others.
    suspect: bool,
    /// It could not be reached: it is not asked before this instant unless there is no other.
    avoided_until: Option<Instant>,
    slow_until: Option<Instant>,
}

impl Peer {
    /// Peers are asked in this order: healthy, slow, suspect.
    fn rank(&self) -> u8 {
        if self.suspect { 2 } else { self.is_slow().into() }
    }

    fn is_slow(&self) -> bool {
        self.slow_until.is_some_and(|until| runtime::now() < until)
    }

    fn is_avoided(&self, now: Instant) -> bool {
        self.avoided_until.is_some_and(|until| now < until)
    }
}

#[derive(Debug, Default)]
struct Table {
    peers: BTreeMap<EndpointKey, Peer>,
    leaders: BTreeMap<GroupId, EndpointKey>,
    /// The last failed call to each peer, for error messages.
    failures: BTreeMap<EndpointKey, (Instant, CallError)>,
    /// The nodes that hold a replica of each group; a group that is missing may be anywhere.
    replicas: BTreeMap<GroupId, Replicas>,
    turn: usize,
}

/// The nodes that hold a replica of a group.
#[derive(Debug)]
struct Replicas {
    /// The epoch of the topology that says so.
    epoch: u64,
    nodes: Vec<NodeId>,
}

/// The routing table. It may be out of date: a wrong entry costs an attempt, never safety.
#[derive(Debug)]
pub(crate) struct Routes {
    table: Mutex<Table>,
}

impl Routes {
    pub(crate) fn new(ticket: &Ticket) -> Self {
        let mut table = Table::default();
        for address in &ticket.peers {
            table.insert(address.clone(), None, true);
        }
        Self { table: Mutex::new(table) }
    }

    /// The best peer that is not in `tried`.
    pub(crate) fn pick(
        &self,
        group: GroupId,
        affinity: Affinity,
        tried: &BTreeSet<EndpointKey>,
    ) -> Option<Arc<PeerAddress>> {
        let mut table = self.table.lock();
        if affinity == Affinity::Leader
            && let Some(leader) = table.leader(group).filter(|peer| !tried.contains(&peer.endpoint))
        {
            return Some(leader);
        }
        table.turn = table.turn.wrapping_add(1);
        // Nodes without a replica at least know which nodes have one.
        let found = table.next_in_turn(tried, |peer| table.is_replica(group, peer));
        found.or_else(|| table.next_in_turn(tried, |_| true))
    }

    /// Returns any peer that is not in `except`, without using up a turn.
    pub(crate) fn any_peer(&self, except: &BTreeSet<EndpointKey>) -> Option<Arc<PeerAddress>> {
        self.table.lock().next_in_turn(except, |_| true)
    }

    /// Returns the presumed leader, unless it is slow or suspect.
    pub(crate) fn healthy_leader(&self, group: GroupId) -> Option<Arc<PeerAddress>> {
        let table = self.table.lock();
        let is_healthy = |it: &Arc<PeerAddress>| {
            table.peers.get(&it.endpoint).is_some_and(|peer| peer.rank() == 0)
        };
        table.leader(group).filter(is_healthy)
    }

    /// Returns a peer's address, unless it is unknown or was recently unreachable.
    pub(crate) fn reachable(&self, peer: EndpointKey) -> Option<Arc<PeerAddress>> {
        let table = self.table.lock();
        let peer = table.peers.get(&peer).filter(|peer| !peer.is_avoided(runtime::now()))?;
        Some(peer.address.clone())
    }

    /// Notes that a peer answered as a leader, or as a node that forwards to it.
    pub(crate) fn answered(&self, group: GroupId, peer: EndpointKey) {
        let mut table = self.table.lock();
        if let Some(peer) = table.peers.get_mut(&peer) {
            peer.suspect = false;
            peer.avoided_until = None;
        }
        table.leaders.entry(group).or_insert(peer);
    }

    /// Notes that a node leads a group. Returns its endpoint, if the node is known.
    pub(crate) fn set_leader(&self, group: GroupId, node: NodeId) -> Option<EndpointKey> {
        let mut table = self.table.lock();
        let endpoint = table.endpoint_of(node)?;
        table.leaders.insert(group, endpoint);
        Some(endpoint)
    }

    /// Notes that a peer could not be reached, or did not answer in time.
    pub(crate) fn suspect(&self, peer: EndpointKey) {
        self.suspect_in(peer, |_| true);
    }

    /// The same, but the peer remains the presumed leader of the groups that are not affected.
    fn suspect_in(&self, peer: EndpointKey, is_affected: impl Fn(GroupId) -> bool) {
        let mut table = self.table.lock();
        table.leaders.retain(|group, leader| *leader != peer || !is_affected(*group));
        if let Some(peer) = table.peers.get_mut(&peer) {
            peer.suspect = true;
        }
    }

    /// Notes that a peer is slow to answer.
    pub(crate) fn slow(&self, peer: EndpointKey) {
        if let Some(peer) = self.table.lock().peers.get_mut(&peer) {
            peer.slow_until = Some(runtime::now() + SLOW_TIME);
        }
    }

    pub(crate) fn is_slow(&self, peer: EndpointKey) -> bool {
        self.table.lock().peers.get(&peer).is_some_and(Peer::is_slow)
    }

    /// Returns whether a replica that is neither slow nor suspect remains to be tried.
    pub(crate) fn has_healthy(&self, group: GroupId, tried: &BTreeSet<EndpointKey>) -> bool {
        let table = self.table.lock();
        let is_healthy = |peer: &Peer| table.is_replica(group, peer) && peer.rank() == 0;
        table.next_in_turn(tried, is_healthy).is_some()
    }

    /// Notes that a call to a peer failed. One shard's timeout says nothing about the other shards
    /// that the peer leads, and their other replicas may be down.
    pub(crate) fn call_failed(&self, group: GroupId, peer: EndpointKey, error: &CallError) {
        self.remember_failure(peer, error);
        match error {
            _ if error.is_timeout() && group != GroupId::META => {
                self.suspect_in(peer, |led| led == group || led == GroupId::META);
            }
            CallError::Unreachable(_) => self.unreachable(peer),
            _ => self.suspect(peer),
        }
    }

    /// Notes that no connection to a peer could be opened.
    fn unreachable(&self, peer: EndpointKey) {
        self.suspect(peer);
        if let Some(peer) = self.table.lock().peers.get_mut(&peer) {
            peer.avoided_until = Some(runtime::now() + AVOID_TIME);
        }
    }

    /// Notes that a peer does not lead, and its hint as to which node does, if it gave one.
    pub(crate) fn not_leader(&self, peer: EndpointKey, hint: &NotLeader) {
        let mut table = self.table.lock();
        if table.leaders.get(&hint.group) == Some(&peer) {
            table.leaders.remove(&hint.group);
        }
        let hinted = match (&hint.address, hint.leader) {
            (Some((endpoint, addresses)), leader) => {
                let id = leader.unwrap_or_default();
                let record = NodeRecord { id, endpoint: *endpoint, addresses: addresses.clone() };
                table.insert(PeerAddress::from(&record), leader, false);
                Some(*endpoint)
            }
            (None, Some(leader)) => table.endpoint_of(leader),
            (None, None) => None,
        };
        let now = runtime::now();
        let avoided =
            |leader: &EndpointKey| table.peers.get(leader).is_some_and(|peer| peer.is_avoided(now));
        if let Some(leader) = hinted.filter(|leader| *leader != peer && !avoided(leader)) {
            table.leaders.insert(hint.group, leader);
        }
    }

    /// Takes over the nodes, shards and leaders of a status.
    pub(crate) fn learn(&self, status: &ClusterStatus) {
        let mut table = self.table.lock();
        let now = runtime::now();
        let listed: BTreeSet<_> = status.nodes.iter().map(|node| node.record.endpoint).collect();
        table.peers.retain(|endpoint, peer| peer.from_ticket || listed.contains(endpoint));
        // A node that is cut off takes the others to be offline, and may name former leaders.
        let offline = status.nodes.iter().filter(|node| node.state == NodeState::Offline);
        let is_cut_off = 2 * offline.count() > status.nodes.len();
        for node in &status.nodes {
            table.insert(PeerAddress::from(&node.record), Some(node.record.id), false);
            if let Some(peer) = table.peers.get_mut(&node.record.endpoint)
                && !is_cut_off
            {
                peer.suspect = node.state == NodeState::Offline || peer.is_avoided(now);
            }
        }
        if let Some(map) = &status.shards {
            table.learn_shards(map);
        }
        for group in status.groups.iter().filter(|_| !is_cut_off) {
            let leader = group.metrics.leader.and_then(|leader| table.endpoint_of(leader));
            let trusted = leader.filter(|leader| !table.is_suspect(*leader));
            if let Some(leader) = trusted {
                table.leaders.insert(group.metrics.group, leader);
            }
        }
    }

    /// Takes over where the replicas of shards are, unless a later epoch is known of them. Those of
    /// other groups stay: where the number of shards has changed, earlier ones still have history.
    pub(crate) fn learn_shards(&self, map: &ShardMap) {
        self.table.lock().learn_shards(map);
    }

    pub(crate) fn peer_count(&self) -> usize {
        self.table.lock().peers.len()
    }

    /// Whether the peer is the presumed leader of the group.
    pub(crate) fn is_leader(&self, group: GroupId, peer: EndpointKey) -> bool {
        self.table.lock().leaders.get(&group) == Some(&peer)
    }
}

impl Table {
    /// Adds a peer or updates its addresses; an empty list never replaces known ones.
    fn insert(&mut self, address: PeerAddress, node: Option<NodeId>, from_ticket: bool) {
        let endpoint = address.endpoint;
        let has_room = self.peers.len() < PEERS_MAX;
        match self.peers.get_mut(&endpoint) {
            Some(known) => {
                known.node = node.or(known.node);
                if !address.addresses.is_empty() && *known.address != address {
                    known.address = Arc::new(address);
                }
            }
            None if has_room => {
                let address = Arc::new(address);
                let (suspect, avoided_until, slow_until) = Default::default();
                let peer = Peer { address, node, from_ticket, suspect, avoided_until, slow_until };
                self.peers.insert(endpoint, peer);
            }
            None => tracing::warn!(limit = PEERS_MAX, "too many peers; ignoring one"),
        }
    }

    fn learn_shards(&mut self, map: &ShardMap) {
        for shard in &map.shards {
            if self.replicas.get(&shard.group).is_none_or(|known| map.epoch >= known.epoch) {
                let replicas = Replicas { epoch: map.epoch, nodes: shard.replicas.clone() };
                self.replicas.insert(shard.group, replicas);
            }
        }
    }

    fn leader(&self, group: GroupId) -> Option<Arc<PeerAddress>> {
        let endpoint = self.leaders.get(&group)?;
        self.peers.get(endpoint).map(|peer| peer.address.clone())
    }

    fn endpoint_of(&self, node: NodeId) -> Option<EndpointKey> {
        self.peers.iter().find(|(_, peer)| peer.node == Some(node)).map(|(endpoint, _)| *endpoint)
    }

    fn is_replica(&self, group: GroupId, peer: &Peer) -> bool {
        let known = peer.node.zip(self.replicas.get(&group));
        known.is_some_and(|(node, replicas)| replicas.nodes.contains(&node))
    }

    fn is_suspect(&self, endpoint: EndpointKey) -> bool {
        self.peers.get(&endpoint).is_none_or(|peer| peer.suspect)
    }

    /// The next untried peer that `among` accepts, round-robin within the best rank; avoided ones
    /// only when there are no others.
    fn next_in_turn(
        &self,
        tried: &BTreeSet<EndpointKey>,
        among: impl Fn(&Peer) -> bool,
    ) -> Option<Arc<PeerAddress>> {
        let now = runtime::now();
        let mut peers = self.peers.values().filter(|peer| among(peer));
        let all_avoided = peers.all(|peer| peer.is_avoided(now));
        (0..=2).find_map(|rank| {
            let eligible = || {
                self.peers.iter().filter(|(endpoint, peer)| {
                    let is_wanted = all_avoided || !peer.is_avoided(now);
                    let is_untried = is_wanted && !tried.contains(endpoint);
                    among(peer) && peer.rank() == rank && is_untried
                })
            };
            let count = eligible().count();
            let turn = self.turn.checked_rem(count)?;
            eligible().nth(turn).map(|(_, peer)| peer.address.clone())
        })
    }
}

#[cfg(test)]
mod tests;
