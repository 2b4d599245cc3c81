//! Requests about the etcd keyspace.

use serde::{Deserialize, Serialize};

use super::{BatchClass, Request, RequestId, RequestSpec};
use crate::capability::Capability;
use crate::etcd::EtcdCommand;
use crate::{GroupId, Reply, Rights, SessionStamp, WriteError};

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
