//! Requests about the etcd keyspace.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::etcd::EtcdCommand;
use crate::{Revision, SessionStamp};

/// Asks whether the cluster has an etcd keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HasEtcdKeyspace;

/// Creates the etcd keyspace, unless it exists. Its group elects a leader shortly afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateEtcdKeyspace;

/// Passes a write from a gateway to the leader of the etcd keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProposeEtcd {
    /// Makes the write safe to repeat.
    pub session: SessionStamp,
    /// The write.
    pub command: EtcdCommand,
}

/// Asks for the alarms that etcd's clients have raised: the member, and etcd's number for the kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetEtcdAlarms;

/// Replaces etcd's encoded users and roles, unless they have changed. Responds with those that are
/// stored afterwards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwapEtcdAuth {
    /// The value that must currently be stored; empty in a new cluster.
    pub expected: Bytes,
    /// What to store.
    pub new: Bytes,
}

/// Frees the values that a revision of the etcd keyspace has replaced, by compacting to a new,
/// empty revision. Does nothing unless that revision is the latest, and that of a compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefragmentEtcd(pub Revision);
