//! A single node that keeps its log and state in memory.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::runtime::{self, Elapsed, boxed};
use aspen_core::{ClusterId, EndpointKey, GroupId, NodeId};
use aspen_raft::OpenError;
use aspen_storage::{GroupLog, LogDisk, LogOptions, MemoryStateMachine, RedbLogStore};
use async_trait::async_trait;
use parking_lot::RwLock;

use crate::compose::{
    ComposedNode, DiskProbe, Entry, GroupParts, GroupSource, Links, OpenNode, Parts,
};
use crate::process::config::Config;
use crate::process::error::StartError;
use crate::process::start::{RestrictedNet, settings};

/// No follower needs the log, so little of it is kept.
const LOG_BYTES_KEPT: u64 = 1024 * 1024;

/// A cluster of one node without files or sockets. It runs the same code as a [`crate::Node`], and
/// loses its data when it stops.
pub struct MemoryNode {
    node: ComposedNode,
    groups: Arc<MemoryGroups>,
}

impl MemoryNode {
    /// Starts an empty node with 1 to 256 shards.
    ///
    /// # Errors
    /// If the number of shards is out of range.
    pub async fn start(shards: u16) -> Result<Self, StartError> {
        Self::found(shards).await
    }

    #[boxed]
    async fn found(shards: u16) -> Result<Self, StartError> {
        let config =
            Config { shards: Some(shards), log_bytes_kept: LOG_BYTES_KEPT, ..Config::default() };
        let founding = config.founding()?;
        let open = || RedbLogStore::open_on(Arc::<LogBytes>::default(), LogOptions::default());
        let log = runtime::spawn_blocking(open).await??;
        let cluster = ClusterId::new(runtime::random_bytes());
        let snapshots = std::env::temp_dir().join(format!("aspen-{cluster}"));
        let groups = Arc::new(MemoryGroups { log: log.clone(), snapshots });
        let net = RestrictedNet::offline(NodeId::new(1), EndpointKey::new(runtime::random_bytes()));
        let entry = Entry { cluster, nodes: vec![net.record()] };
        let (source, disk) = (groups.clone(), groups.clone());
        let parts = Parts { links: net.clone(), transport: net, log, source, disk };
        let node = OpenNode::open(settings(&config), parts).await?.enter(entry).await?;
        let started = Self { node, groups };
        if let Err(error) = started.node.found(&founding).await {
            started.shutdown().await;
            return Err(error.into());
        }
        started.node.start_tasks(None);
        Ok(started)
    }

    /// Returns a client of the node.
    pub fn client(&self) -> Client {
        self.node.client()
    }

    /// Waits until every shard has a leader.
    ///
    /// # Errors
    /// If that takes longer than `timeout`.
    pub async fn wait_until_serving(&self, timeout: Duration) -> Result<(), Elapsed> {
        self.node.wait_until_serving(timeout).await
    }

    /// Stops the node and frees its memory.
    pub async fn shutdown(self) {
        self.stop().await
    }

    #[boxed]
    async fn stop(self) {
        self.node.stop().await;
        // Nothing is kept, so failures do not matter.
        let _ = self.groups.log.close().await;
        let snapshots = self.groups.snapshots.clone();
        let _ = runtime::spawn_blocking(move || std::fs::remove_dir_all(snapshots)).await;
    }
}

impl std::fmt::Debug for MemoryNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("MemoryNode").field(&self.node).finish()
    }
}

struct MemoryGroups {
    log: Arc<RedbLogStore>,
    /// Created only if a client asks for a snapshot file.
    snapshots: PathBuf,
}

#[async_trait]
impl GroupSource for MemoryGroups {
    async fn open(&self, group: GroupId, _shards: usize) -> Result<GroupParts, OpenError> {
        let state = MemoryStateMachine::new(group, self.snapshots.join(group.to_string()));
        Ok(GroupParts { group, log: self.log.group(group), state })
    }

    async fn close(&self, group: GroupId) {
        // The state is dropped with its replica, and a log must not outlive it.
        let _ = self.log.forget(group).await;
    }

    async fn remove(&self, group: GroupId) {
        self.close(group).await;
    }

    fn damage(&self, _: GroupId) -> Option<String> {
        None
    }

    async fn files(&self, _: GroupId) -> Option<(Arc<dyn GroupLog>, PathBuf)> {
        None
    }

    fn entry_bytes_max(&self) -> Option<usize> {
        None
    }

    fn leases_max(&self) -> Option<usize> {
        None
    }
}

impl DiskProbe for MemoryGroups {
    fn used_percent(&self) -> io::Result<u8> {
        Ok(0)
    }
}

#[derive(Default)]
struct LogBytes(RwLock<Vec<u8>>);

impl LogDisk for LogBytes {
    fn len_bytes(&self) -> io::Result<u64> {
        Ok(self.0.read().len() as u64)
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        self.0.write().resize(index(len_bytes)?, 0);
        Ok(())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let (bytes, start) = (self.0.read(), index(offset)?);
        let part = bytes.get(start..start + out.len()).ok_or(io::ErrorKind::UnexpectedEof)?;
        out.copy_from_slice(part);
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let (mut bytes, start) = (self.0.write(), index(offset)?);
        let part = bytes.get_mut(start..start + data.len());
        part.ok_or(io::ErrorKind::UnexpectedEof)?.copy_from_slice(data);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

fn index(offset: u64) -> io::Result<usize> {
    usize::try_from(offset).map_err(io::Error::other)
}
