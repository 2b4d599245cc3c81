//! Keys and values of the registry.

use std::collections::BTreeSet;

use aspen_core::capability::Capabilities;
use aspen_core::codec::CodecError;
use aspen_core::request::access::TicketRecord;
use aspen_core::request::growth::GrowthPolicy;
use aspen_core::{Key, KeyRange, NodeId, NodeRecord, Operation, Revision, ShardId, Value};
use aspen_sharding::Topology;
use aspen_sharding::placement::{MoveRequest, ReplicationFactor, Zone};
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{PastShards, ResizeRecord, SupportRecord};

/// The start of the range of all entries.
const FIRST: &str = "node";
const NODE: &str = "node/";
const REMOVED: &str = "node-removed/";
const DRAINING: &str = "node-draining/";
const ZONE: &str = "node-zone/";
const MOVE: &str = "placement-move/";
const VOTERS: &str = "node-voters";
const REPLICATION: &str = "replication";
const RESIZE: &str = "resize";
const GROWTH: &str = "shards-growth";
const NEXT_TOPOLOGY: &str = "shards-next";
const PAST: &str = "shards-past/";
const SINCE: &str = "shards-since";
const TICKET: &str = "ticket/";
const TOPOLOGY: &str = "topology";
const ENABLED: &str = "upgrade/enabled";
const REQUIRED: &str = "upgrade/required";
const SUPPORT: &str = "upgrade/node/";
/// The end of the range of all entries: the first key after those that begin with `upgrade/`.
const END: &str = "upgrade0";

/// The key of an entry, decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RegistryKey {
    Node(NodeId),
    Removed(NodeId),
    Draining(NodeId),
    Zone(NodeId),
    Voters,
    Move(ShardId),
    Replication,
    Resize,
    Growth,
    NextTopology,
    Past(u64),
    Since,
    Ticket,
    Topology,
    Enabled,
    Required,
    Support(NodeId),
}

/// The range of all entries.
pub(super) fn range() -> KeyRange {
    let end = Bytes::from_static(END.as_bytes());
    KeyRange { start: Bytes::from_static(FIRST.as_bytes()), end: Some(end) }
}

/// Reads a key.
pub(super) fn parse(key: &[u8]) -> Option<RegistryKey> {
    let text = std::str::from_utf8(key).ok()?;
    match text {
        VOTERS => return Some(RegistryKey::Voters),
        REPLICATION => return Some(RegistryKey::Replication),
        RESIZE => return Some(RegistryKey::Resize),
        NEXT_TOPOLOGY => return Some(RegistryKey::NextTopology),
        GROWTH => return Some(RegistryKey::Growth),
        SINCE => return Some(RegistryKey::Since),
        TOPOLOGY => return Some(RegistryKey::Topology),
        ENABLED => return Some(RegistryKey::Enabled),
        REQUIRED => return Some(RegistryKey::Required),
        _ if text.starts_with(TICKET) => return Some(RegistryKey::Ticket),
        _ => {}
    }
    let node = |digits: &str| digits.parse().ok().map(NodeId::new);
    let shard = |digits: &str| digits.parse().ok().map(ShardId::new);
    if let Some(digits) = text.strip_prefix(NODE) {
        return node(digits).map(RegistryKey::Node);
    }
    if let Some(digits) = text.strip_prefix(REMOVED) {
        return node(digits).map(RegistryKey::Removed);
    }
    if let Some(digits) = text.strip_prefix(DRAINING) {
        return node(digits).map(RegistryKey::Draining);
    }
    if let Some(digits) = text.strip_prefix(ZONE) {
        return node(digits).map(RegistryKey::Zone);
    }
    if let Some(digits) = text.strip_prefix(SUPPORT) {
        return node(digits).map(RegistryKey::Support);
    }
    if let Some(digits) = text.strip_prefix(PAST) {
        return digits.parse().ok().map(RegistryKey::Past);
    }
    text.strip_prefix(MOVE).and_then(shard).map(RegistryKey::Move)
}

/// Returns whether a key holds a ticket or etcd's users. None is deleted unless another is written.
pub(super) fn is_credential(key: &[u8]) -> bool {
    key.starts_with(TICKET.as_bytes())
        || key.strip_prefix(super::etcd::PREFIX.as_bytes()) == Some(b"auth")
}

/// Reads a value.
pub(super) fn decode<T: DeserializeOwned>(value: &[u8]) -> Option<T> {
    serde_json::from_slice(value).ok()
}

/// Writes a node's record.
pub(crate) fn registration(record: &NodeRecord) -> Vec<Operation> {
    vec![Operation::put(node_key(NODE, record.id), encode(record))]
}

/// Registers a node that may have been removed, and lets it hold shards.
pub(crate) fn readmission(record: &NodeRecord) -> Vec<Operation> {
    let mut operations = registration(record);
    operations.push(Operation::Delete { key: node_key(REMOVED, record.id) });
    operations.push(set_draining(record.id, false));
    operations
}

/// Removes a node for good, also from the chosen voters.
pub(crate) fn removal(record: &NodeRecord, voters: Option<&BTreeSet<NodeId>>) -> Vec<Operation> {
    let mut operations = vec![
        Operation::Delete { key: node_key(NODE, record.id) },
        Operation::put(node_key(REMOVED, record.id), encode(record)),
        Operation::Delete { key: node_key(DRAINING, record.id) },
        set_zone(record.id, None),
        set_support(record.id, None),
    ];
    operations.extend(voters.map(|voters| {
        let left: BTreeSet<_> = voters.iter().filter(|id| **id != record.id).collect();
        Operation::put(key(VOTERS), encode(&left))
    }));
    operations
}

/// Lets these nodes vote; `None` lets every node, the future ones included.
pub(crate) fn set_voters(voters: Option<&BTreeSet<NodeId>>) -> Vec<Operation> {
    vec![put_or_delete(key(VOTERS), voters)]
}

/// Marks a node as draining, or removes the mark.
pub(crate) fn set_draining(node: NodeId, drain: bool) -> Operation {
    let key = node_key(DRAINING, node);
    if drain { Operation::put(key, encode(&true)) } else { Operation::Delete { key } }
}

/// The value of a drain that ends with the node's removal. Versions before 0.1.5 only drain it.
const LEAVING: &str = "leaving";

/// Marks a node as draining, and to be removed afterwards.
pub(crate) fn set_leaving(node: NodeId) -> Operation {
    Operation::put(node_key(DRAINING, node), encode(&LEAVING))
}

pub(super) fn is_leaving(drain: &[u8]) -> bool {
    decode::<String>(drain).is_some_and(|text| text == LEAVING)
}

/// Sets the zone of a node, or removes it.
pub(crate) fn set_zone(node: NodeId, zone: Option<&Zone>) -> Operation {
    put_or_delete(node_key(ZONE, node), zone)
}

/// Asks to move a replica of a shard, or drops the request.
pub(crate) fn set_move_request(shard: ShardId, request: Option<&MoveRequest>) -> Operation {
    put_or_delete(key(&format!("{MOVE}{:05}", shard.get())), request)
}

/// Places the shards on nodes.
///
/// # Errors
/// Never, as far as we know.
pub(crate) fn set_topology(topology: &Topology) -> Result<Operation, CodecError> {
    put_topology(TOPOLOGY, topology)
}

pub(super) fn put_topology(name: &str, topology: &Topology) -> Result<Operation, CodecError> {
    let value = Value::new(topology.encode()?).expect("256 shards are far below the value limit");
    Ok(Operation::put(key(name), value))
}

/// Sets the topology that comes next, or removes it.
///
/// # Errors
/// Never, as far as we know.
pub(crate) fn set_next_topology(topology: Option<&Topology>) -> Result<Operation, CodecError> {
    let Some(topology) = topology else { return Ok(Operation::Delete { key: key(NEXT_TOPOLOGY) }) };
    put_topology(NEXT_TOPOLOGY, topology)
}

/// Keeps the record of a resize.
pub(crate) fn set_resize(resize: &ResizeRecord) -> Operation {
    Operation::put(key(RESIZE), encode(resize))
}

/// Turns automatic growth on or off.
pub(crate) fn set_growth(policy: Option<GrowthPolicy>) -> Operation {
    put_or_delete(key(GROWTH), policy)
}

/// Sets the revision from which on the present shards count.
pub(crate) fn set_since(since: Revision) -> Operation {
    Operation::put(key(SINCE), encode(&since))
}

/// Keeps earlier shards readable, or forgets them.
pub(crate) fn set_past(epoch: u64, past: Option<&PastShards>) -> Operation {
    put_or_delete(key(&format!("{PAST}{epoch:020}")), past)
}

/// Sets the replication factor.
pub(crate) fn set_replication(replication: ReplicationFactor) -> Operation {
    Operation::put(key(REPLICATION), encode(&replication))
}

/// Sets the capabilities that the cluster may use.
pub(crate) fn set_enabled(enabled: &Capabilities) -> Operation {
    Operation::put(key(ENABLED), encode(enabled))
}

/// Records the capabilities that the members' data directories are about to require.
pub(crate) fn set_required(required: &Capabilities) -> Operation {
    Operation::put(key(REQUIRED), encode(required))
}

/// Records what a node supports, or removes the record.
pub(crate) fn set_support(node: NodeId, record: Option<&SupportRecord>) -> Operation {
    put_or_delete(node_key(SUPPORT, node), record)
}

/// Stores a named ticket, or forgets it.
pub(crate) fn set_ticket(name: &str, record: Option<&TicketRecord>) -> Operation {
    put_or_delete(key(&format!("{TICKET}{name}")), record)
}

pub(super) fn put_or_delete(key: Key, value: Option<impl Serialize>) -> Operation {
    match value {
        Some(value) => Operation::put(key, encode(&value)),
        None => Operation::Delete { key },
    }
}

fn node_key(prefix: &str, node: NodeId) -> Key {
    key(&format!("{prefix}{:020}", node.get()))
}

pub(super) fn key(text: &str) -> Key {
    Key::try_from(text).expect("registry keys are short and not empty")
}

pub(super) fn encode<T: Serialize>(value: &T) -> Value {
    let json = serde_json::to_vec(value).expect("records and ids have no unserializable parts");
    Value::new(json).expect("a node's few addresses are far below the value limit")
}
