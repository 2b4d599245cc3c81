//! Directory of the nodes that this node knows, with their addresses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{EndpointKey, NodeId, NodeRecord, NotLeader};
use aspen_net::{PeerAddress, TICKET_PEERS_MAX};
use parking_lot::RwLock;

use super::copies::AddressChanges;
use crate::base::incarnation::IncarnationGuard;

/// How long a node that another one named stays known although this node's replica of the registry
/// lacks it. In that time the replica catches up, or this node asks the others again.
const INTRODUCTION_LASTS: Duration = Duration::from_secs(60);

/// The known nodes by id, this one included. Everything in it is a hint: a wrong address costs an
/// attempt to connect, and keys are checked by the network.
#[derive(Default)]
pub(crate) struct Directory {
    records: RwLock<BTreeMap<NodeId, NodeRecord>>,
    introduced: RwLock<Introduced>,
    /// Unknown processes that may be members, the latest first.
    contacts: RwLock<Vec<PeerAddress>>,
    guard: Option<Arc<IncarnationGuard>>,
    pub(crate) address_changes: AddressChanges,
}

/// Nodes that another node of the cluster named when this one asked, and when they expire.
#[derive(Debug, Default)]
struct Introduced {
    records: Vec<NodeRecord>,
    until: Option<Instant>,
}

impl Directory {
    /// A directory of these nodes.
    pub(crate) fn new(records: impl IntoIterator<Item = NodeRecord>) -> Self {
        let records = records.into_iter().map(|record| (record.id, record)).collect();
        Self { records: RwLock::new(records), ..Self::default() }
    }

    pub(crate) fn guarded_by(self, guard: Option<Arc<IncarnationGuard>>) -> Self {
        Self { guard, ..self }
    }

    /// Returns whether a node must get no requests and no clients from here; see
    /// [`IncarnationGuard::may_be_original`].
    pub(crate) fn is_hidden(&self, id: NodeId) -> bool {
        self.guard.as_ref().is_some_and(|guard| guard.may_be_original(id))
    }

    /// The same by its key.
    pub(crate) fn is_hidden_key(&self, key: EndpointKey) -> bool {
        self.records.read().values().any(|it| it.endpoint == key && self.is_hidden(it.id))
    }

    pub(crate) fn hidden_count(&self) -> usize {
        self.records.read().keys().filter(|id| self.is_hidden(**id)).count()
    }

    /// Remembers whom else to ask while this node hears from no leader.
    pub(crate) fn add_contacts(&self, peers: impl IntoIterator<Item = PeerAddress>) {
        let mut contacts = self.contacts.write();
        for peer in peers.into_iter().filter(|peer| !self.is_node(peer.endpoint)) {
            contacts.retain(|known| known.endpoint != peer.endpoint);
            contacts.insert(0, peer);
        }
        contacts.truncate(TICKET_PEERS_MAX);
    }

    /// Returns the contacts that have not become known nodes.
    pub(crate) fn contacts(&self) -> Vec<PeerAddress> {
        let mut contacts = self.contacts.write();
        contacts.retain(|peer| !self.is_node(peer.endpoint));
        contacts.clone()
    }

    /// A node, when it is known.
    pub(crate) fn node(&self, id: NodeId) -> Option<NodeRecord> {
        self.records.read().get(&id).cloned()
    }

    /// Whether the key is a known node's.
    pub(crate) fn is_node(&self, endpoint: EndpointKey) -> bool {
        self.records.read().values().any(|record| record.endpoint == endpoint)
    }

    /// Every known node, by id.
    pub(crate) fn all(&self) -> Vec<NodeRecord> {
        self.records.read().values().cloned().collect()
    }

    /// Replaces all records; returns whether that changed anything.
    pub(crate) fn replace(&self, records: BTreeMap<NodeId, NodeRecord>) -> bool {
        let mut current = self.records.write();
        let changed = *current != records;
        *current = records;
        changed
    }

    /// Adds nodes, or updates them; answers whether that changed anything.
    pub(crate) fn merge(&self, records: impl IntoIterator<Item = NodeRecord>) -> bool {
        let mut merged = self.records.read().clone();
        merged.extend(records.into_iter().map(|record| (record.id, record)));
        self.replace(merged)
    }

    /// Adds the nodes that another node named as members; returns whether that changed anything.
    pub(crate) fn introduce(&self, records: Vec<NodeRecord>) -> bool {
        let until = Some(runtime::now() + INTRODUCTION_LASTS);
        *self.introduced.write() = Introduced { records: records.clone(), until };
        self.merge(records)
    }

    /// The nodes that another node named, until they expire.
    pub(crate) fn introduced(&self) -> Vec<NodeRecord> {
        let introduced = self.introduced.read();
        let counts = introduced.until.is_some_and(|until| runtime::now() < until);
        if counts { introduced.records.clone() } else { Vec::new() }
    }

    /// As many peers as a ticket holds, `first` among them. Their host names are left out.
    pub(crate) fn ticket_peers(&self, first: NodeId) -> Vec<PeerAddress> {
        let records = self.records.read();
        let others = records.values().filter(|it| it.id != first && !self.is_hidden(it.id));
        let ordered = records.get(&first).into_iter().chain(others);
        let unnamed = |record| PeerAddress::from(record).with_names([""; 0]);
        ordered.map(unnamed).take(TICKET_PEERS_MAX).collect()
    }

    /// Fills in where the leader is: the registry is newer than what a group's membership holds.
    pub(crate) fn locate(&self, mut hint: NotLeader) -> NotLeader {
        if hint.leader.is_some_and(|leader| self.is_hidden(leader)) {
            (hint.leader, hint.address) = (None, None);
        }
        if let Some(record) = hint.leader.and_then(|leader| self.node(leader)) {
            hint.address = Some((record.endpoint, record.addresses));
        }
        hint
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;
    use aspen_core::GroupId;

    fn record(id: u64) -> NodeRecord {
        let endpoint = EndpointKey::new([u8::try_from(id).unwrap(); 32]);
        NodeRecord { id: NodeId::new(id), endpoint, addresses: vec![format!("127.0.0.1:{id}")] }
    }

    #[test]
    fn a_ticket_names_the_issuer_first_and_no_more_than_it_may() {
        let directory = Directory::new((1..=40).map(record));
        let peers = directory.ticket_peers(NodeId::new(30));
        assert_eq!(peers.len(), TICKET_PEERS_MAX);
        assert_eq!(peers[0].endpoint, record(30).endpoint);
        assert_eq!(peers[1].endpoint, record(1).endpoint);
    }

    #[test]
    fn a_leader_is_located_by_the_newest_record() {
        let directory = Directory::new([record(2)]);
        let stale = Some((record(2).endpoint, vec!["127.0.0.1:9".to_owned()]));
        let hint = NotLeader { group: GroupId::META, leader: Some(NodeId::new(2)), address: stale };
        let expected = Some((record(2).endpoint, record(2).addresses));
        assert_eq!(directory.locate(hint).address, expected);
    }

    #[test]
    fn a_change_is_noticed_once() {
        let directory = Directory::new([record(1)]);
        let next = BTreeMap::from([(NodeId::new(1), record(1)), (NodeId::new(2), record(2))]);
        assert!(directory.replace(next.clone()));
        assert!(!directory.replace(next));
        assert!(directory.is_node(record(2).endpoint) && !directory.is_node(record(3).endpoint));
    }
}
