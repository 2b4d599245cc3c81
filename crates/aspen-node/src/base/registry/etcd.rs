//! The registry's entries for the etcd keyspace, under `shards-etcd/`:
//!
//! * `topology`: a [`Topology`] with one shard, in its own encoding;
//! * `founders`: the records of the group's first voters;
//! * `gateway/<node>`: a [`GatewayRecord`];
//! * `auth`: users and roles, encoded by the gateway; `auth-key`: the key that signs tokens;
//! * `alarm/<member>/<kind>`: an alarm that a client has raised.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aspen_core::codec::CodecError;
use aspen_core::request::credentials::Credentials;
use aspen_core::{GroupId, NodeId, NodeRecord, Operation, Value};
use aspen_sharding::{ShardPlacement, Topology};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Registry;
use super::keys::{decode, key, put_or_delete, put_topology};

pub(super) const PREFIX: &str = "shards-etcd/";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct EtcdRegistry {
    /// The voters of the keyspace; `None` until it is created.
    pub(crate) topology: Option<Arc<Topology>>,
    /// Every founder starts its log with these same members, so any majority of them suffices.
    pub(crate) founders: Vec<NodeRecord>,
    pub(crate) gateways: BTreeMap<NodeId, GatewayRecord>,
    /// The member and etcd's number for the kind of each alarm.
    pub(crate) alarms: BTreeSet<(u64, i32)>,
    pub(crate) auth: Bytes,
    pub(crate) auth_key: Option<[u8; 32]>,
}

/// A gateway, as etcd's member list shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GatewayRecord {
    pub(crate) name: String,
    pub(crate) urls: Vec<String>,
}

impl EtcdRegistry {
    /// Returns whether etcd's authentication is enabled.
    pub(crate) fn is_protected(&self) -> bool {
        Credentials { etcd_auth: self.auth.clone(), tickets: Vec::new() }.protects_etcd()
    }

    /// Adds an entry whose key follows [`PREFIX`]. Returns `None` if it is not understood.
    pub(super) fn take(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        match std::str::from_utf8(key).ok()?.split('/').collect::<Vec<_>>()[..] {
            ["topology"] => self.topology = Some(Topology::decode(value).ok()?.into()),
            ["auth"] => self.auth = Bytes::copy_from_slice(value),
            ["auth-key"] => self.auth_key = decode(value)?,
            ["founders"] => self.founders = decode(value)?,
            ["gateway", node] => {
                self.gateways.insert(NodeId::new(node.parse().ok()?), decode(value)?);
            }
            ["alarm", member, kind] => {
                self.alarms.insert((member.parse().ok()?, kind.parse().ok()?));
            }
            _ => return None,
        }
        Some(())
    }
}

impl Registry {
    /// Returns whether a node is to hold a replica of a group.
    pub(crate) fn places_on(&self, placement: &ShardPlacement, node: NodeId) -> bool {
        placement.replicas.contains(&node) || self.serves_gateway(placement.group, node)
    }

    /// Returns whether a node needs a replica for its gateway, which reads and watches locally.
    /// Unless the topology names the node too, that replica is a learner.
    pub(crate) fn serves_gateway(&self, group: GroupId, node: NodeId) -> bool {
        group == GroupId::ETCD
            && self.etcd.gateways.contains_key(&node)
            && self.nodes.contains_key(&node)
    }
}

pub(crate) fn set_topology(topology: &Topology) -> Result<Operation, CodecError> {
    put_topology(&format!("{PREFIX}topology"), topology)
}

pub(crate) fn set_auth(auth: Value, token_key: [u8; 32]) -> Vec<Operation> {
    vec![Operation::put(key(&format!("{PREFIX}auth")), auth), set("auth-key", Some(token_key))]
}

pub(crate) fn set_founders(founders: &[NodeRecord]) -> Operation {
    set("founders", Some(founders))
}

pub(crate) fn set_gateway(node: NodeId, record: Option<&GatewayRecord>) -> Operation {
    set(&format!("gateway/{node}"), record)
}

#[cfg(feature = "etcd")]
pub(crate) fn set_alarm((member, kind): (u64, i32), is_raised: bool) -> Operation {
    set(&format!("alarm/{member}/{kind}"), is_raised.then_some(true))
}

fn set(name: &str, value: Option<impl Serialize>) -> Operation {
    put_or_delete(key(&format!("{PREFIX}{name}")), value)
}
