//! Opening of an embedded database.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use aspen_core::{ErrorKind, runtime};
use aspen_node::{DataDirError, Firewall, MemoryNode, Node, NodeBuilder, ReachSetting, StartError};
use tokio::sync::oneshot;

use crate::embedded::{EmbeddedNode, StoppingOnDrop, is_any_stopping};
use crate::files::with_file;
use crate::{Aspen, Error, Result};

/// How long a node may take to serve after it has started.
pub(crate) const SERVING_TIMEOUT: Duration = Duration::from_secs(60);

/// How often a directory is tried again while a dropped node may still lock it.
const LOCK_RETRY_PAUSE: Duration = Duration::from_millis(10);

/// How long that goes on.
const LOCK_RETRY_TIMEOUT: Duration = Duration::from_secs(30);

impl Aspen {
    /// Opens the database in a directory, creating both if needed. It opens no socket.
    ///
    /// # Errors
    /// If the directory is in use, is damaged, or belongs to a cluster of several nodes.
    pub async fn open(dir: impl Into<PathBuf>) -> Result<Self> {
        Self::builder(dir).open().await
    }

    /// Creates an empty database in memory. Its data is lost when it is dropped.
    ///
    /// It behaves like one on disk, but each SQL query first copies the data.
    ///
    /// # Errors
    /// If its threads cannot be started.
    pub async fn memory() -> Result<Self> {
        Self::memory_with_shards(1).await
    }

    /// Creates an empty database in memory with 1 to 256 shards.
    ///
    /// # Errors
    /// If the number of shards is out of range.
    pub async fn memory_with_shards(shards: u16) -> Result<Self> {
        let node = MemoryNode::start(shards).await?;
        let is_serving = node.wait_until_serving(SERVING_TIMEOUT).await.is_ok();
        serving(EmbeddedNode::handle(node.client(), true, node.shutdown()), is_serving).await
    }

    /// Returns a builder for the database in a directory.
    pub fn builder(dir: impl Into<PathBuf>) -> Builder {
        let dir = dir.into();
        Builder { node: NodeBuilder::new(1, &dir), dir, listens: false, joins: false }
    }
}

/// Options for opening an embedded database, alone or as a node of a cluster.
///
/// A directory that [`Aspen::open`] has created can become the first node of a cluster:
///
/// ```
/// use aspen_db::{Aspen, Rights};
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let dirs = tempfile::tempdir()?;
/// # let (first_dir, second_dir) = (dirs.path().join("1"), dirs.path().join("2"));
/// let alone = Aspen::open(&first_dir).await?;
/// alone.put("greeting", "hello").await?;
/// alone.close().await;
///
/// let (address, cookie) = ("127.0.0.1:0".parse()?, "a long random secret");
/// let first = Aspen::builder(&first_dir).listen(address, cookie).open().await?;
/// let ticket = first.ticket(Rights::Admin).await?;
/// let second = Aspen::builder(&second_dir).listen(address, cookie).join(2, ticket).open().await?;
/// assert_eq!(second.get("greeting").await?.unwrap(), "hello");
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct Builder {
    dir: PathBuf,
    node: NodeBuilder,
    listens: bool,
    joins: bool,
}

impl Builder {
    /// Sets the number of shards of a new database, 1 to 256. The default is 1. An existing
    /// database keeps its shards; change them with `aspen shard resize`.
    pub fn shards(self, count: u16) -> Self {
        Self { node: self.node.shards(count), ..self }
    }

    /// Accepts clients and other nodes on a UDP address. `cookie` is the secret that all nodes of
    /// the cluster share. With port 0 a free port is chosen, and reused after a restart.
    pub fn listen(self, address: SocketAddr, cookie: impl Into<String>) -> Self {
        let is_local = address.ip().is_loopback();
        let reach = if is_local { ReachSetting::Loopback } else { ReachSetting::Lan };
        // The firewall blocks nothing; it frees the port while closed handles still exist.
        let node = self.node.listen(address).reach(reach).firewall(&Firewall::default());
        Self { node: node.cookie(cookie), listens: true, ..self }
    }

    /// Joins the ticket's cluster if the directory is new. This needs [`Builder::listen`].
    ///
    /// `node_id` must never have been used in the cluster; the first node has id 1. A directory
    /// keeps its id and cluster, so restarts work with or without this call; another id or
    /// cluster is an error.
    pub fn join(self, node_id: u64, ticket: impl Into<String>) -> Self {
        let node = self.node.join(ticket).configure(|config| config.id = node_id);
        Self { node, joins: true, ..self }
    }

    /// Changes any other setting of the node, such as its timeouts or metrics address.
    pub fn configure(self, change: impl FnOnce(NodeBuilder) -> NodeBuilder) -> Self {
        Self { node: change(self.node), ..self }
    }

    /// Starts the node, and waits until it serves. In a cluster, that needs a majority of the
    /// nodes to be running.
    ///
    /// # Errors
    /// If a setting is invalid, the directory cannot be used, the cluster refuses the node, or the
    /// node does not serve within 60 seconds.
    pub async fn open(self) -> Result<Aspen> {
        if self.joins && !self.listens {
            return Err(Error::invalid("`Builder::join` needs `Builder::listen`"));
        }
        if self.dir.as_os_str().is_empty() {
            return Err(Error::invalid("the directory path is empty"));
        }
        // In a task, so that a caller who gives up leaves no half-started node behind.
        let (opened, result) = oneshot::channel();
        let abandoned = StoppingOnDrop::default();
        let running = abandoned.share();
        runtime::spawn(async move {
            let db = self.open_node(|| opened.is_closed()).await;
            drop(opened.send(db));
            drop(running);
        });
        result.await.map_err(|_| Error::new(ErrorKind::Unavailable, "the runtime has stopped"))?
    }

    async fn open_node(self, is_abandoned: impl Fn() -> bool) -> Result<Aspen> {
        let create_parent = |dir: &Path| dir.parent().map_or(Ok(()), std::fs::create_dir_all);
        with_file(&self.dir, create_parent).await?;
        let node = self.start(is_abandoned).await?;
        let is_serving = node.wait_until_serving(SERVING_TIMEOUT).await.is_ok();
        serving(EmbeddedNode::handle(node.client(), !self.listens, node.shutdown()), is_serving)
            .await
    }

    async fn start(&self, is_abandoned: impl Fn() -> bool) -> Result<Node> {
        let mut node = if self.joins { self.node.clone() } else { self.node.clone().bootstrap() };
        if !self.listens {
            node = node.offline();
        }
        let deadline = runtime::now() + LOCK_RETRY_TIMEOUT;
        loop {
            let may_retry = is_any_stopping() && !is_abandoned() && runtime::now() < deadline;
            // Boxed: the future is large, and callers hold it in theirs.
            match Box::pin(node.clone().start()).await {
                Err(StartError::DataDir(DataDirError::InUse { .. })) if may_retry => {
                    runtime::sleep(LOCK_RETRY_PAUSE).await;
                }
                Err(StartError::DataDir(DataDirError::OtherNode { found, .. })) if !self.joins => {
                    node = node.configure(|config| config.id = found.get());
                }
                Err(StartError::DataDir(DataDirError::InUse { process, .. }))
                    if process == std::process::id().to_string() =>
                {
                    let dir = self.dir.display();
                    return Err(Error::invalid(format!(
                        "{dir} is already in use in this process; clone its handle instead"
                    )));
                }
                // The directory's lock is free, so these are threads of a node whose runtime ended.
                Err(error @ (StartError::Log(_) | StartError::State { .. }))
                    if error.to_string().contains("in use by another process")
                        && runtime::now() < deadline =>
                {
                    runtime::sleep(LOCK_RETRY_PAUSE).await;
                }
                started => return Ok(started?),
            }
        }
    }
}

async fn serving(db: Aspen, is_serving: bool) -> Result<Aspen> {
    if is_serving {
        return Ok(db);
    }
    let advice = if db.shared.node.as_ref().is_some_and(|node| node.is_offline) {
        "if `log.redb` was lost or emptied, restore a backup into a new directory"
    } else {
        "check that a majority of the cluster's nodes is running and reachable, with the same \
         cookie"
    };
    db.close().await;
    let message =
        format!("the node was not ready within {} s; {advice}", SERVING_TIMEOUT.as_secs());
    Err(Error::new(ErrorKind::Unavailable, message))
}
