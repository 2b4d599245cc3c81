//! A running node.

mod builder;
mod memory_node;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::runtime::{Elapsed, boxed};
use aspen_core::{
    ClusterId, ClusterStatus, ControlError, GroupId, KeyValueStore, NodeId, NodeRecord, Rights,
};

use super::config::Config;
use super::error::StartError;
use super::start::{Started, lost_files};
use crate::compose::{ComposedNode, DiskProbe};

pub use builder::NodeBuilder;
pub use memory_node::MemoryNode;

/// A node that serves. End it with [`Node::shutdown`]: dropping it leaves its network endpoint and
/// files open until the process ends, as a crash would find them.
pub struct Node {
    composed: ComposedNode,
    started: Started,
}

impl Node {
    /// Starts a node as configured; when it has a cluster to join, waits until that has let it in.
    ///
    /// # Errors
    /// See [`StartError`]; what was opened is closed again.
    pub async fn start(config: Config) -> Result<Self, StartError> {
        Self::start_with(config.into(), None).await
    }

    #[boxed]
    pub(crate) async fn start_with(
        builder: NodeBuilder,
        probe: Option<Arc<dyn DiskProbe>>,
    ) -> Result<Self, StartError> {
        let NodeBuilder { config, network, resumes } = builder;
        let mut started = Started::prepare(config, network, resumes).await?;
        match started.bring_up(probe).await {
            Ok(composed) => {
                started.watch_files(&composed);
                let (node, cluster) = (composed.id(), composed.cluster());
                tracing::info!(%node, %cluster, peer = %composed.record(), "node is up");
                Ok(Self { composed, started })
            }
            Err(error) => {
                started.stop().await;
                Err(error)
            }
        }
    }

    /// Its id.
    pub fn id(&self) -> NodeId {
        self.composed.id()
    }

    /// Its cluster.
    pub fn cluster(&self) -> ClusterId {
        self.composed.cluster()
    }

    /// How others reach it.
    pub fn record(&self) -> NodeRecord {
        self.composed.record()
    }

    /// The cluster's store, used in process: what this node leads is served without the network,
    /// and the rest through the node's own connections.
    pub fn store(&self) -> Arc<dyn KeyValueStore> {
        self.composed.store()
    }

    /// The same as a client, which can also change the cluster.
    pub fn client(&self) -> Client {
        self.composed.client()
    }

    /// A ticket that names every node now known, with a grant of `rights` that does not expire.
    ///
    /// # Errors
    /// If the node is [offline](NodeBuilder::offline).
    pub fn ticket(&self, rights: Rights) -> Result<String, ControlError> {
        let ticket = self.composed.ticket(rights);
        ticket.map(|t| t.to_string()).map_err(|e| ControlError::Unavailable(e.to_string()))
    }

    /// The cluster at a glance.
    ///
    /// # Errors
    /// As [`Client::status`].
    pub async fn status(&self) -> Result<ClusterStatus, ControlError> {
        self.composed.client().status().await
    }

    /// Waits until this node is a member of its groups and each of them has a leader.
    ///
    /// # Errors
    /// When that takes longer than `timeout`.
    pub async fn wait_until_serving(&self, timeout: Duration) -> Result<(), Elapsed> {
        self.composed.wait_until_serving(timeout).await
    }

    /// Waits until a replica has stopped because the disk failed or had no room; returns the group
    /// of the replica. The rest of the node goes on; to get the replica back, [shut the node
    /// down](Self::shutdown) and [start it again](NodeBuilder::resume), as `aspen-node` does.
    ///
    /// Also returns, with the meta group, when the node has [lost its files](Self::lost_files).
    pub async fn failed(&self) -> GroupId {
        tokio::select! {
            biased;
            group = self.started.failed() => group,
            () = lost_files::wait(self.composed.core()) => GroupId::META,
        }
    }

    /// Returns an error message if one of the node's open files was moved, removed or replaced, or
    /// if a copy of its directory has taken its place in the cluster.
    ///
    /// The node checks this every second, and then stops serving. Do not restart it automatically:
    /// its directory may now be empty, or hold another database.
    pub async fn lost_files(&self) -> Option<String> {
        self.started.lost_files(self.composed.core()).await
    }

    /// Waits until the node has been removed from the cluster, and has left all of its groups. Shut
    /// it down then, as `aspen-node` does.
    pub async fn removed(&self) {
        self.composed.removed().await;
    }

    /// Stops in order: new requests are refused, what is under way may finish within `drain_ms`,
    /// then the files are flushed and closed. Acknowledged writes are durable without
    /// it.
    pub async fn shutdown(self) {
        self.stop().await
    }

    #[boxed]
    async fn stop(mut self) {
        tracing::info!(node = %self.id(), "node is stopping");
        let node = self.id();
        // The gateway writes through the node's client.
        #[cfg(feature = "etcd")]
        self.started.drain_gateway().await;
        self.started.flush_backup().await;
        self.composed.close_client().await;
        self.composed.parts().replicas.watches.close();
        self.started.stop().await;
        tracing::info!(%node, "node has stopped");
    }
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node")
            .field("id", &self.id())
            .field("cluster", &self.cluster())
            .finish_non_exhaustive()
    }
}
