//! The client as the source of a backup and the target of a restore.

use aspen_core::ReadError;
use aspen_core::request::{Request, RequestError};
use aspen_sharding::{ClusterAccess, ShardedStore};

use crate::{Client, ShardClient};

impl ClusterAccess for Client {
    type Group = ShardClient;

    async fn current_shards(&self) -> Result<&ShardedStore<ShardClient>, ReadError> {
        self.sharded().await
    }

    fn etcd_group(&self) -> ShardClient {
        self.etcd_keyspace_unchecked()
    }

    async fn send<R: Request>(&self, request: &R) -> Result<R::Response, RequestError> {
        self.request(request).await
    }
}
