//! Options that are chosen once, when a cluster is bootstrapped.

use aspen_core::ErrorKind;
use aspen_sharding::ShardCount;
use aspen_sharding::placement::ReplicationFactor;

/// A number of replicas that is no [`ReplicationFactor`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{replication} replicas; a shard has 1, 3 or 5")]
pub struct InvalidReplication {
    /// The number that was given.
    pub replication: u8,
}

impl InvalidReplication {
    /// What the caller should do.
    pub fn kind(&self) -> ErrorKind {
        ErrorKind::Invalid
    }
}

/// The options that are chosen once, when a cluster is founded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(alias = "bootstrap")]
pub struct Founding {
    shards: ShardCount,
    replication: ReplicationFactor,
}

impl Founding {
    /// A number of shards, and the nodes that hold each of them once there are as many nodes.
    ///
    /// # Errors
    /// When `replication` is no [`ReplicationFactor`].
    pub fn new(shards: ShardCount, replication: u8) -> Result<Self, InvalidReplication> {
        match ReplicationFactor::new(usize::from(replication)) {
            Ok(replication) => Ok(Self { shards, replication }),
            Err(_) => Err(InvalidReplication { replication }),
        }
    }

    /// The number of shards.
    pub fn shards(&self) -> ShardCount {
        self.shards
    }

    /// The number of nodes that hold each shard.
    pub fn replication(&self) -> u8 {
        self.replication.get() as u8
    }

    /// The same as a [`ReplicationFactor`].
    pub(crate) fn replication_factor(&self) -> ReplicationFactor {
        self.replication
    }
}

impl Default for Founding {
    fn default() -> Self {
        Self { shards: ShardCount::ONE, replication: ReplicationFactor::default() }
    }
}
