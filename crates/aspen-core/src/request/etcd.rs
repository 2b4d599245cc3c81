//! Requests about the etcd keyspace.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{BatchClass, Request, RequestId, RequestSpec};
use crate::capability::Capability;
use crate::etcd::EtcdCommand;
use crate::{GroupId, Reply, Revision, Rights, SessionStamp, WriteError};

/// Asks whether the cluster has an etcd keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HasEtcdKeyspace;

impl Request for HasEtcdKeyspace {
    type Response = bool;

    const SPEC: RequestSpec = RequestSpec {
        id: RequestId(13),
        label: "has_etcd_keyspace",
        rights: Rights::Read,
        batch: BatchClass::Alone,
        capability: None,
    };

    fn leader_of(&self) -> Option<GroupId> {
        None
    }
}

/// Creates the etcd keyspace, unless it exists. Its group elects a leader shortly afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateEtcdKeyspace;

impl Request for CreateEtcdKeyspace {
    type Response = ();

    const SPEC: RequestSpec = RequestSpec {
        id: RequestId(14),
        label: "create_etcd_keyspace",
        rights: Rights::Admin,
        batch: BatchClass::Alone,
        capability: Some(Capability::ETCD_KEYSPACE),
    };

    fn leader_of(&self) -> Option<GroupId> {
        Some(GroupId::META)
    }
}

/// Passes a write from a gateway to the leader of the etcd keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProposeEtcd {
    /// Makes the write safe to repeat.
    pub session: SessionStamp,
    /// The write.
    pub command: EtcdCommand,
}

impl Request for ProposeEtcd {
    type Response = Result<Reply, WriteError>;

    const SPEC: RequestSpec = RequestSpec {
        id: RequestId(15),
        label: "propose_etcd",
        rights: Rights::Admin,
        batch: BatchClass::Write,
        capability: Some(Capability::ETCD_KEYSPACE),
    };

    fn leader_of(&self) -> Option<GroupId> {
        Some(GroupId::ETCD)
    }
}

/// Asks for the alarms that etcd's clients have raised: the member, and etcd's number for the kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetEtcdAlarms;

impl Request for GetEtcdAlarms {
    type Response = Vec<(u64, i32)>;
    const SPEC: RequestSpec = RequestSpec {
        id: RequestId(21),
        label: "etcd_alarms",
        rights: Rights::Read,
        batch: BatchClass::Alone,
        capability: None,
    };

    fn leader_of(&self) -> Option<GroupId> {
        None
    }
}

/// Replaces etcd's encoded users and roles, unless they have changed. Responds with those that are
/// stored afterwards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwapEtcdAuth {
    /// The value that must currently be stored; empty in a new cluster.
    pub expected: Bytes,
    /// What to store.
    pub new: Bytes,
}

impl Request for SwapEtcdAuth {
    type Response = Bytes;
    const SPEC: RequestSpec = RequestSpec {
        id: RequestId(22),
        label: "swap_etcd_auth",
        rights: Rights::Admin,
        batch: BatchClass::Alone,
        capability: Some(Capability::ACCESS_CONTROL),
    };

    fn leader_of(&self) -> Option<GroupId> {
        Some(GroupId::META)
    }
}

/// Frees the values that a revision of the etcd keyspace has replaced, by compacting to a new,
/// empty revision. Does nothing unless that revision is the latest, and that of a compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefragmentEtcd(pub Revision);

impl Request for DefragmentEtcd {
    type Response = ();
    const SPEC: RequestSpec = RequestSpec {
        id: RequestId(37),
        label: "defragment_etcd",
        rights: Rights::Admin,
        batch: BatchClass::Write,
        capability: Some(Capability::GROWTH),
    };

    fn leader_of(&self) -> Option<GroupId> {
        Some(GroupId::ETCD)
    }
}
