//! A cluster inside a test, whose nodes can be stopped, restarted and partitioned.
//!
//! ```
//! use aspen_db::testing::TestCluster;
//!
//! # #[tokio::main]
//! # async fn main() -> aspen_db::Result<()> {
//! let mut cluster = TestCluster::start(3).await?;
//! let db = cluster.connect().await?;
//! db.put("greeting", "hello").await?;
//!
//! let stopped = cluster.stop_leader().await?;
//! assert_eq!(db.get("greeting").await?.unwrap(), "hello");
//! cluster.restart(stopped).await?;
//! cluster.shutdown().await;
//! # Ok(())
//! # }
//! ```

use std::time::Duration;

use aspen_core::{ClusterStatus, ErrorKind, GroupId, NodeRecord, NodeState, Rights, runtime};
use aspen_node::{Firewall, Node, NodeBuilder};
use futures_util::future::join_all;
use tempfile::TempDir;

use crate::builder::SERVING_TIMEOUT;
use crate::{Aspen, Error, Result};

/// The most nodes of a test cluster, which is the highest replication factor.
const TEST_NODES_MAX: u64 = 5;

/// The memory budget of each node, since many tests run at once.
const NODE_MEMORY_BYTES: usize = 128 * 1024 * 1024;

/// The pause between two checks of the cluster's state.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A cluster of real nodes in this process, on loopback sockets and in a temporary directory.
/// Nodes have the ids 1, 2, 3 and so on, and each holds a replica of every shard.
#[derive(Debug)]
pub struct TestCluster {
    members: Vec<Member>,
    ticket: String,
    /// Removed on drop.
    _dir: TempDir,
}

#[derive(Debug)]
struct Member {
    builder: NodeBuilder,
    firewall: Firewall,
    record: NodeRecord,
    node: Option<Node>,
}

impl TestCluster {
    /// Starts 1 to 5 nodes with one shard, and waits until all of them vote.
    pub async fn start(nodes: u64) -> Result<Self> {
        Self::start_with_shards(nodes, 1).await
    }

    /// Starts 1 to 5 nodes with 1 to 256 shards.
    pub async fn start_with_shards(nodes: u64, shards: u16) -> Result<Self> {
        if !(1..=TEST_NODES_MAX).contains(&nodes) {
            return Err(Error::invalid(format!("a test cluster has 1 to {TEST_NODES_MAX} nodes")));
        }
        let dir = runtime::spawn_blocking(tempfile::tempdir).await.flatten();
        let dir = dir.map_err(|error| Error::new(ErrorKind::Unavailable, error))?;
        let (path, cookie) =
            (dir.path().to_owned(), format!("{:?}", runtime::random_bytes::<16>()));
        let mut cluster = Self { members: Vec::new(), ticket: String::new(), _dir: dir };
        for id in 1..=nodes {
            let firewall = Firewall::default();
            let builder = NodeBuilder::new(id, path.join(id.to_string()));
            let builder =
                builder.cookie(&cookie).firewall(&firewall).memory_bytes_max(NODE_MEMORY_BYTES);
            let builder = match id {
                1 => builder.bootstrap().shards(shards).replication(if nodes > 3 { 5 } else { 3 }),
                _ => builder.join(&cluster.ticket),
            };
            let node = Box::pin(builder.clone().start()).await?;
            cluster.members.push(Member {
                builder,
                firewall,
                record: node.record(),
                node: Some(node),
            });
            cluster.ticket = cluster.running(1)?.ticket(Rights::Admin)?;
        }
        let deadline = runtime::now() + SERVING_TIMEOUT;
        for id in 1..=nodes {
            while !cluster.running(id)?.status().await.is_ok_and(|it| all_vote(&it, nodes, shards))
            {
                pause(deadline, "all nodes to vote").await?;
            }
        }
        cluster.ticket = cluster.running(nodes)?.ticket(Rights::Admin)?;
        Ok(cluster)
    }

    /// Returns a ticket with all rights, for [`Aspen::connect`] or the `aspen` command.
    pub fn ticket(&self) -> &str {
        &self.ticket
    }

    /// Connects a client. It reaches all running nodes, even during a partition.
    pub async fn connect(&self) -> Result<Aspen> {
        Aspen::connect(&self.ticket).await
    }

    /// Returns a handle that is embedded in one node, and so is on that node's side of a
    /// partition. It fails once that node has been stopped; get a new one after a restart.
    pub fn node(&self, id: u64) -> Result<Aspen> {
        Ok(Aspen::from(self.running(id)?.client()))
    }

    /// Waits until a majority of the nodes agree on a running leader of the first shard, and
    /// returns its id.
    pub async fn leader(&self) -> Result<u64> {
        let deadline = runtime::now() + SERVING_TIMEOUT;
        loop {
            let nodes = self.members.iter().filter_map(|member| member.node.as_ref());
            let known: Vec<_> =
                join_all(nodes.map(known_leader)).await.into_iter().flatten().collect();
            let has_majority = |leader: &&u64| {
                2 * known.iter().filter(|other| other == leader).count() > self.members.len()
            };
            match known.iter().find(has_majority) {
                Some(leader) if self.running(*leader).is_ok() => return Ok(*leader),
                _ => pause(deadline, "a leader").await?,
            }
        }
    }

    /// Shuts a node down. Its data is kept for [`TestCluster::restart`].
    pub async fn stop(&mut self, id: u64) -> Result<()> {
        let index = self.index(id)?;
        if let Some(node) = self.members[index].node.take() {
            node.shutdown().await;
        }
        Ok(())
    }

    /// Stops the [leader](TestCluster::leader) and returns its id.
    pub async fn stop_leader(&mut self) -> Result<u64> {
        let leader = self.leader().await?;
        self.stop(leader).await.map(|()| leader)
    }

    /// Starts a node again with its data, stopping it first if it is running. It does not wait for
    /// the node to catch up.
    pub async fn restart(&mut self, id: u64) -> Result<()> {
        self.stop(id).await?;
        let index = self.index(id)?;
        let member = &mut self.members[index];
        member.node = Some(Box::pin(member.builder.clone().start()).await?);
        Ok(())
    }

    /// Cuts these nodes off from all the others, replacing any previous partition.
    pub fn partition(&self, side: &[u64]) -> Result<()> {
        side.iter().try_for_each(|id| self.index(*id).map(drop))?;
        let is_inside = |member: &Member| side.contains(&member.record.id.get());
        for member in &self.members {
            let beyond = self.members.iter().filter(|other| is_inside(other) != is_inside(member));
            member.firewall.block(beyond.map(|other| &other.record));
        }
        Ok(())
    }

    /// Ends the partition.
    pub fn heal(&self) {
        self.members.iter().for_each(|member| member.firewall.block([]));
    }

    /// Stops all nodes and removes their data. Without this, they run until the runtime ends.
    pub async fn shutdown(mut self) {
        let nodes = self.members.iter_mut().filter_map(|member| member.node.take());
        join_all(nodes.map(Node::shutdown)).await;
        // Removing the directory blocks.
        let _ = runtime::spawn_blocking(move || drop(self)).await;
    }

    fn index(&self, id: u64) -> Result<usize> {
        let index = self.members.iter().position(|member| member.record.id.get() == id);
        index.ok_or_else(|| Error::invalid(format!("the test cluster has no node {id}")))
    }

    fn running(&self, id: u64) -> Result<&Node> {
        let node = self.members[self.index(id)?].node.as_ref();
        node.ok_or_else(|| Error::invalid(format!("node {id} is stopped")))
    }
}

fn all_vote(status: &ClusterStatus, nodes: u64, shards: u16) -> bool {
    let shard_groups = status.groups.iter().filter(|group| group.metrics.group != GroupId::META);
    shard_groups.filter(|group| group.metrics.voters.len() as u64 == nodes).count()
        == usize::from(shards)
        && status.groups.iter().all(|group| group.metrics.voters.len() as u64 >= nodes.min(3))
}

/// Returns the leader of the first shard as one node sees it, if that node reaches it.
async fn known_leader(node: &Node) -> Option<u64> {
    let status = node.status().await.ok()?;
    let first = status.shards?.shards.first()?.group;
    let group = status.groups.into_iter().find(|group| group.metrics.group == first)?;
    let leader = status.nodes.iter().find(|it| Some(it.record.id) == group.metrics.leader)?;
    let leads = leader.state == NodeState::Online && group.metrics.node == leader.record.id;
    leads.then(|| leader.record.id.get())
}

async fn pause(deadline: runtime::Instant, awaited: &str) -> Result<()> {
    if runtime::now() >= deadline {
        return Err(Error::new(ErrorKind::Unavailable, format!("timed out waiting for {awaited}")));
    }
    runtime::sleep(POLL_INTERVAL).await;
    Ok(())
}
