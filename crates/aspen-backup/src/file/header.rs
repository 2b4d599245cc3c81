//! The header of a backup file.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::request::credentials::Credentials;
use aspen_core::{Revision, ShardId};
use serde::{Deserialize, Serialize};

/// What a backup is of.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupHeader {
    /// The backup's own identity, drawn at random.
    pub id: [u8; 16],
    /// When it was taken, in Unix milliseconds.
    pub taken_ms: u64,
    /// Whether it was read from single nodes without a majority: the last writes may be missing,
    /// and transactions over several shards may be there in part.
    pub is_stale: bool,
    /// The revision of each shard at which it was read.
    pub revisions: BTreeMap<ShardId, Revision>,
}

impl BackupHeader {
    /// Returns whether the backup includes an etcd keyspace.
    pub fn has_etcd(&self) -> bool {
        self.revisions.contains_key(&super::ETCD_SHARD)
    }
}

/// Marks the backup of a whole cluster: it has an etcd keyspace if and only if the cluster had one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    pub(crate) credentials: Option<Arc<Credentials>>,
    /// Whether a continuous backup has recorded the changes that follow.
    pub(crate) is_followed: bool,
}

impl Manifest {
    /// Returns the cluster's credentials, unless the backup omits them.
    pub fn credentials(&self) -> Option<&Credentials> {
        self.credentials.as_deref()
    }
}
