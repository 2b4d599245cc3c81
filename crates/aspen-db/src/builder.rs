//! Opening of an embedded database.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use aspen_client::{Client, ClientOptions, PeerAddress, Ticket};
use aspen_core::runtime::boxed;
use aspen_core::{ErrorKind, runtime};
use aspen_node::{DataDirError, Firewall, MemoryNode, Node, NodeBuilder, ReachSetting, StartError};
use tokio::sync::oneshot;

use crate::embedded::{EmbeddedNode, StoppingOnDrop, is_any_stopping};
use crate::files::with_file;
use crate::handle::client_options;
use crate::sharing::{self, Sharing};
use crate::{Aspen, Error, Result};

/// How long a node may take to serve after it has started.
pub(crate) const SERVING_TIMEOUT: Duration = Duration::from_secs(60);

/// How often a directory is tried again while a dropped node may still lock it.
const LOCK_RETRY_PAUSE: Duration = Duration::from_millis(10);

/// How long that goes on.
const LOCK_RETRY_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a killed host may take to release the directory's other locks after the first.
const HOST_EXIT_TIMEOUT: Duration = Duration::from_secs(2);

/// The settings that the builder's other methods decide.
const BUILDER_SETTINGS: [&str; 6] = ["id", "dir", "listen", "cookie", "join", "bootstrap"];

/// The settings that only the program `aspen-node` reads.
const PROGRAM_SETTINGS: [&str; 3] = ["log_filter", "log_format", "otlp_url"];

impl Aspen {
    /// Opens the database in a directory, creating both if needed. It opens no socket. As in
    /// SQLite, `:memory:` stands for [`Aspen::memory`], unless a directory has that name.
    ///
    /// # Errors
    /// If the directory is in use, is damaged, or belongs to a cluster of several nodes.
    pub async fn open(dir: impl Into<PathBuf>) -> Result<Self> {
        Self::open_path(dir.into()).await
    }

    #[boxed]
    async fn open_path(dir: PathBuf) -> Result<Self> {
        if is_memory(&dir).await? { Self::memory().await } else { Self::builder(dir).open().await }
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
        Self::open_memory(shards).await
    }

    #[boxed]
    async fn open_memory(shards: u16) -> Result<Self> {
        let node = MemoryNode::start(shards).await?;
        if node.wait_until_serving(SERVING_TIMEOUT).await.is_err() {
            node.shutdown().await;
            return Err(not_serving(true));
        }
        Ok(EmbeddedNode::handle(node.client(), true, node.shutdown()))
    }

    /// Returns a builder for the database in a directory.
    pub fn builder(dir: impl Into<PathBuf>) -> Builder {
        let dir = dir.into();
        let node = NodeBuilder::new(1, &dir);
        Builder {
            node,
            dir,
            address: None,
            joins: false,
            sharing: Sharing::Exclusive,
            client: ClientOptions::default(),
        }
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
    pub(crate) dir: PathBuf,
    pub(crate) node: NodeBuilder,
    pub(crate) address: Option<SocketAddr>,
    joins: bool,
    pub(crate) sharing: Sharing,
    pub(crate) client: ClientOptions,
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
        Self { node: node.cookie(cookie), address: Some(address), ..self }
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

    /// Lets several processes of one user open the directory at once, all with the same options.
    ///
    /// The first one hosts the node, and the others connect to it: over loopback, unless it
    /// [listens](Builder::listen) elsewhere. When the host closes the database or dies, another
    /// process takes over. Requests, watches and locks continue as they do across a failover.
    ///
    /// ```
    /// use aspen_db::Aspen;
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let dir = tempfile::tempdir()?;
    /// let first = Aspen::builder(dir.path()).shared().open().await?;
    /// let second = Aspen::builder(dir.path()).shared().open().await?;
    /// first.put("greeting", "hello").await?;
    /// first.close().await;
    /// assert_eq!(second.get("greeting").await?.unwrap(), "hello");
    /// # Ok(())
    /// # }
    /// ```
    pub fn shared(self) -> Self {
        Self { sharing: Sharing::HostOrGuest, ..self }
    }

    /// Like [`Builder::shared`], but this process never hosts the node. Opening and requests fail
    /// if no other process does.
    pub fn guest(self) -> Self {
        Self { sharing: Sharing::Guest, ..self }
    }

    /// Sets how long a request may take with its retries. The default is 10 seconds.
    pub fn request_timeout(self, timeout: Duration) -> Self {
        Self { client: client_options(timeout), ..self }
    }

    /// Changes a setting of the node by its name in `aspen-node`, such as `history_ms`.
    ///
    /// # Errors
    /// If an embedded node has no such setting, or the value has the wrong type.
    pub fn setting(self, name: &str, value: impl std::fmt::Display) -> Result<Self> {
        if BUILDER_SETTINGS.contains(&name) {
            return Err(Error::invalid(format!(
                "`{name}` follows from the path, `Builder::listen` and `Builder::join`"
            )));
        }
        if PROGRAM_SETTINGS.contains(&name) {
            return Err(Error::invalid(format!("`{name}` has no effect on an embedded node")));
        }
        Ok(Self {
            node: self.node.setting(name, &value.to_string()).map_err(Error::custom)?,
            ..self
        })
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
        self.open_in_task().await
    }

    #[boxed]
    async fn open_in_task(self) -> Result<Aspen> {
        if self.joins && self.address.is_none() {
            return Err(Error::invalid("`Builder::join` needs `Builder::listen`"));
        }
        if self.dir.as_os_str().is_empty() {
            return Err(Error::invalid("the directory path is empty"));
        }
        if is_memory(&self.dir).await? {
            return Err(Error::invalid("use `Aspen::memory`, or `./:memory:` for a directory"));
        }
        self.client.validate()?;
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
        if self.sharing != Sharing::Exclusive {
            // The working directory may change before a takeover.
            let dir = with_file(&self.dir, |dir| std::path::absolute(dir)).await?;
            let node = self.node.configure(|config| config.dir.clone_from(&dir));
            return sharing::open(Self { dir, node, ..self }).await;
        }
        let node = self.serve(is_abandoned).await?;
        if self.client == ClientOptions::default() {
            return Ok(EmbeddedNode::handle(
                node.client(),
                self.address.is_none(),
                node.shutdown(),
            ));
        }
        let peers = vec![PeerAddress::from(&node.record())];
        let ticket = Ticket { cluster: node.cluster(), peers, grant: None };
        let client = Client::over(node.client().channel(), ticket, self.client);
        Ok(EmbeddedNode::handle(client.clone(), self.address.is_none(), async move {
            client.close().await;
            node.shutdown().await;
        }))
    }

    /// Starts the node, and waits until it serves.
    pub(crate) async fn serve(&self, is_abandoned: impl Fn() -> bool) -> Result<Node> {
        let node = self.start(is_abandoned).await?;
        if node.wait_until_serving(SERVING_TIMEOUT).await.is_err() {
            node.shutdown().await;
            return Err(not_serving(self.address.is_none()));
        }
        Ok(node)
    }

    async fn start(&self, is_abandoned: impl Fn() -> bool) -> Result<Node> {
        let mut node = if self.joins { self.node.clone() } else { self.node.clone().bootstrap() };
        let is_shared = self.sharing != Sharing::Exclusive;
        if self.address.is_none() {
            node = if is_shared { node.private() } else { node.offline() };
        }
        let began = runtime::now();
        let deadline = began + LOCK_RETRY_TIMEOUT;
        loop {
            let may_be_freed =
                is_any_stopping() || (is_shared && runtime::now() < began + HOST_EXIT_TIMEOUT);
            let may_retry = may_be_freed && !is_abandoned() && runtime::now() < deadline;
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
                Err(error) if is_file_in_use(&error) && runtime::now() < deadline => {
                    runtime::sleep(LOCK_RETRY_PAUSE).await;
                }
                started => return Ok(started?),
            }
        }
    }
}

async fn is_memory(dir: &Path) -> Result<bool> {
    Ok(dir.as_os_str() == ":memory:" && !with_file(dir, |dir| dir.try_exists()).await?)
}

fn not_serving(is_alone: bool) -> Error {
    let advice = if is_alone {
        "if `log.redb` was lost or emptied, restore a backup into a new directory"
    } else {
        "check that a majority of the cluster's nodes is running and reachable, with the same \
         cookie"
    };
    let message =
        format!("the node was not ready within {} s; {advice}", SERVING_TIMEOUT.as_secs());
    Error::new(ErrorKind::Unavailable, message)
}

fn is_file_in_use(error: &StartError) -> bool {
    matches!(
        error,
        StartError::Log(aspen_storage::LogError::InUse(_))
            | StartError::State { error: aspen_storage::StateError::InUse(_), .. }
    )
}
