//! Access to all parts of a cluster, for code that does not depend on the client.

use aspen_core::request::{Request, RequestError};
use aspen_core::{Participant, ReadError, Watch};

use crate::ShardedStore;

/// A connection to a cluster's shards, etcd keyspace and registry.
pub trait ClusterAccess: Clone + Send + Sync + 'static {
    /// A handle of one group.
    type Group: Participant + Watch + 'static;

    /// Returns the current shards.
    fn current_shards(
        &self,
    ) -> impl Future<Output = Result<&ShardedStore<Self::Group>, ReadError>> + Send;

    /// Returns a handle of the etcd keyspace, which need not exist yet.
    fn etcd_group(&self) -> Self::Group;

    /// Sends a request, with retries.
    fn send<R: Request>(
        &self,
        request: &R,
    ) -> impl Future<Output = Result<R::Response, RequestError>> + Send;
}
