//! Access to the keyspace that the etcd gateway serves.

use aspen_core::etcd::EtcdCommand;
use aspen_core::request::RequestError;
use aspen_core::request::etcd::{CreateEtcdKeyspace, HasEtcdKeyspace};
use aspen_core::{GroupId, Reply, WriteError};

use crate::operations::propose::AnyCommand;
use crate::{Client, ShardClient};

impl Client {
    /// Returns the etcd keyspace, if the cluster has one. It can be read, watched, backed up and
    /// restored like a shard, but keys are written only through a gateway.
    ///
    /// # Errors
    /// Fails if no node responds.
    pub async fn etcd_keyspace(&self) -> Result<Option<ShardClient>, RequestError> {
        Ok(self.request(&HasEtcdKeyspace).await?.then(|| self.etcd_keyspace_unchecked()))
    }

    /// Returns the etcd keyspace, creating it if necessary. Requires admin rights.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn create_etcd_keyspace(&self) -> Result<ShardClient, RequestError> {
        self.request(&CreateEtcdKeyspace).await.map(|()| self.etcd_keyspace_unchecked())
    }

    /// For the gateway: returns a handle whose requests time out until the keyspace exists.
    #[doc(hidden)]
    pub fn etcd_keyspace_unchecked(&self) -> ShardClient {
        ShardClient::new(&self.shared, GroupId::ETCD)
    }
}

impl ShardClient {
    /// For the gateway: runs a command on the etcd keyspace exactly once.
    #[doc(hidden)]
    pub async fn propose_etcd(&self, command: EtcdCommand) -> Result<Reply, WriteError> {
        self.propose_any_once(AnyCommand::Etcd(command)).await
    }
}
