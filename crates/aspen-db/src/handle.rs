//! The handle of a database.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aspen_client::{Client, ClientOptions, ConnectError, Ticket};
use aspen_core::runtime::boxed;
use aspen_core::{
    ControlRequest, ControlResponse, ErrorKind, Key, KeyRange, KeyValueStore, Rights,
};
use aspen_layers::coordination::Coordinator;
use aspen_layers::{Namespace, PlainWrites};
use aspen_txn::{Database, RunOptions};

use crate::keys::{to_key, to_millis};
use crate::outer_calls::DatabaseId;
use crate::{Error, Result};

/// A handle to a database: embedded, remote or in memory.
///
/// Clones share one connection, and their concurrent requests are batched. An embedded node shuts
/// down in the background when the last handle, table, stream or guard is dropped.
#[derive(Clone)]
pub struct Aspen {
    pub(crate) shared: Arc<Shared>,
    pub(crate) layers: Arc<Layers>,
}

pub(crate) struct Layers {
    pub(crate) namespace: Namespace,
    database: Database,
    /// Shared, so that the collections opened from it group their concurrent writes.
    #[cfg(feature = "time-series")]
    pub(crate) time_series: aspen_layers::time_series::TimeSeriesLayer,
    pub(crate) coordinator: Coordinator,
}

pub(crate) struct Shared {
    pub(crate) client: Client,
    pub(crate) coordinator: Coordinator,
    pub(crate) is_closed: AtomicBool,
    #[cfg(feature = "node")]
    pub(crate) node: Option<crate::embedded::EmbeddedNode>,
}

impl Shared {
    pub(crate) fn new(client: Client) -> Self {
        let store = Arc::new(client.clone());
        Self {
            client,
            coordinator: Coordinator::new(store),
            is_closed: AtomicBool::new(false),
            #[cfg(feature = "node")]
            node: None,
        }
    }
}

impl Aspen {
    /// Connects to a cluster. A ticket holds the addresses of its nodes and the right to use them;
    /// `aspen ticket` and [`Aspen::ticket`] issue one.
    ///
    /// # Errors
    /// If the ticket is invalid, or no node answers within 10 seconds.
    pub async fn connect(ticket: impl AsRef<str>) -> Result<Self> {
        let client = Client::connect(ticket.as_ref()).await?;
        Self::connected(client).await
    }

    /// Like [`Aspen::connect`], but a request may take `timeout` with its retries, not 10 seconds.
    pub async fn connect_with_timeout(ticket: impl AsRef<str>, timeout: Duration) -> Result<Self> {
        let ticket = ticket.as_ref().trim().parse::<Ticket>();
        let ticket = ticket.map_err(|error| ConnectError::Ticket(error.to_string()))?;
        let client = Client::connect_with(ticket, client_options(timeout)).await?;
        Self::connected(client).await
    }

    #[boxed]
    async fn connected(client: Client) -> Result<Self> {
        if let Err(error) = client.learn_shards().await {
            client.close().await;
            return Err(error.into());
        }
        Ok(Self::from(client))
    }

    /// Issues a ticket with which other processes can connect, or join as nodes.
    ///
    /// # Errors
    /// If this handle has fewer rights or a namespace, or its embedded node does not listen.
    pub async fn ticket(&self, rights: Rights) -> Result<String> {
        self.if_open()?.refuse_in_namespace("a ticket")?;
        #[cfg(feature = "node")]
        if self.shared.node.as_ref().is_some_and(|node| node.is_offline) {
            let message = "this database has no network; open it with `Builder::listen`";
            return Err(Error::invalid(message));
        }
        let request = ControlRequest::Ticket { rights: Some(rights), ttl_ms: None };
        match self.client().control(request).await? {
            ControlResponse::Ticket(ticket) => Ok(ticket),
            other => Err(Error::new(ErrorKind::Bug, format!("unexpected response {other:?}"))),
        }
    }

    /// Returns a handle whose tables, collections, time series, locks, elections and queues are
    /// stored under `prefix`, within this handle's own namespace. A ticket that is limited to some
    /// prefixes needs one.
    ///
    /// Plain keys are never prefixed, so they must begin with the namespace, and continue with a
    /// separator if it ends in none. Other keys are refused, and scans, watches and SQL leave them
    /// out. [`Aspen::client`] still reaches all keys that the ticket allows.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> aspen_db::Result<()> {
    /// # let db = aspen_db::Aspen::memory().await?;
    /// let app = db.namespace("app/")?;
    /// app.queue("jobs")?.send("resize image 7").await?;
    /// app.put("app/greeting", "hello").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If the namespace exceeds 512 bytes.
    pub fn namespace(&self, prefix: impl AsRef<[u8]>) -> Result<Self> {
        let namespace = Namespace::new(self.layers.namespace.join(&prefix))?;
        Ok(Self::view(self.shared.clone(), namespace, self.database().within(prefix.as_ref())))
    }

    /// Returns a handle with other limits for transactions. An `attempt` may take 5 seconds by
    /// default, and a `transaction` is retried for 30 seconds. A longer `attempt` also applies to
    /// SQL queries, up to 30 seconds.
    ///
    /// # Errors
    /// If `attempt` is zero, or exceeds 5 minutes or `transaction`.
    pub fn with_timeouts(&self, attempt: Duration, transaction: Duration) -> Result<Self> {
        if attempt.is_zero() || attempt > transaction {
            return Err(Error::invalid("`attempt` must be positive, and at most `transaction`"));
        }
        let database = self.database().with_options(RunOptions {
            age_ms_max: to_millis(attempt),
            timeout_ms: to_millis(transaction),
            ..self.database().options().clone()
        })?;
        Ok(Self::view(self.shared.clone(), self.layers.namespace.clone(), database))
    }

    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        let database = Database::new(Arc::new(shared.client.clone()));
        Self::view(shared, Namespace::default(), database)
    }

    fn view(shared: Arc<Shared>, namespace: Namespace, database: Database) -> Self {
        let id = DatabaseId::of(&shared);
        let coordinator = shared.coordinator.clone().in_namespace(&namespace);
        let coordinator = coordinator.with_caller_check(move || id.refuse_in_transaction());
        let layers = Layers {
            #[cfg(feature = "time-series")]
            time_series: aspen_layers::time_series::TimeSeriesLayer::new(&database),
            namespace,
            database,
            coordinator,
        };
        Self { shared, layers: Arc::new(layers) }
    }

    /// Closes the connection, and shuts an embedded node down gracefully. Clones of the handle
    /// fail from then on.
    ///
    /// This is optional: acknowledged writes are durable without it. It makes the next start
    /// faster, and frees dropped locks without waiting for their TTL.
    pub async fn close(self) {
        self.stop().await
    }

    #[boxed]
    async fn stop(self) {
        self.shared.is_closed.store(true, Ordering::Relaxed);
        #[cfg(feature = "node")]
        if let Some(node) = &self.shared.node {
            return node.stop().await;
        }
        crate::coordination::wait_for_releases(&self.shared.coordinator).await;
        self.shared.client.close().await;
    }

    /// Returns this handle unless it is closed, or a transaction's closure is calling.
    pub(crate) fn if_open(&self) -> Result<&Self> {
        self.refuse_in_transaction()?;
        self.unless_closed()
    }

    /// For calls that a closure may make. A closed client would fail as if it timed out.
    pub(crate) fn unless_closed(&self) -> Result<&Self> {
        if self.shared.is_closed.load(Ordering::Relaxed) {
            return Err(Error::invalid("the database is closed"));
        }
        Ok(self)
    }

    /// For what cannot be limited to a namespace.
    pub(crate) fn refuse_in_namespace(&self, what: &str) -> Result<()> {
        self.database().prefix().as_bytes().is_empty().ok_or_else(|| {
            Error::invalid(format!(
                "{what} covers the whole database; ask for it through a handle without a namespace"
            ))
        })
    }

    /// Converts a plain key, which must lie in this handle's namespace.
    pub(crate) fn key(&self, key: impl AsRef<[u8]>) -> Result<Key> {
        let key = to_key(key)?;
        self.database().prefix().check_key(&key)?;
        self.layers.namespace.refuse_neighbor(&key)?;
        Ok(key)
    }

    /// Like [`Aspen::key`], for a key that is to be written or deleted.
    pub(crate) async fn key_to_write(&self, key: impl AsRef<[u8]>) -> Result<Key> {
        let key = self.key(key)?;
        PlainWrites::check_keys(self.if_open()?.client(), [&key]).await?;
        Ok(key)
    }

    /// Returns the part of a range that lies in this handle's namespace.
    pub(crate) fn clamp(&self, range: KeyRange) -> Result<KeyRange> {
        let range = self.database().prefix().clamp(&range)?;
        self.layers.namespace.refuse_neighbors(&range)?;
        Ok(range)
    }

    /// Returns the underlying client, for leases, revisions, stale reads and cluster operations.
    /// Keep a handle alive while you use it.
    pub fn client(&self) -> &Client {
        &self.shared.client
    }

    /// Returns the underlying transaction API, which the layers in [`crate::raw::layers`] take.
    pub fn database(&self) -> &Database {
        &self.layers.database
    }
}

pub(crate) fn client_options(request_timeout: Duration) -> ClientOptions {
    ClientOptions { request_timeout_ms: to_millis(request_timeout), ..ClientOptions::default() }
}

/// Wraps a client that has options of its own.
impl From<Client> for Aspen {
    fn from(client: Client) -> Self {
        Self::new(Arc::new(Shared::new(client)))
    }
}

impl fmt::Debug for Aspen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Aspen").finish_non_exhaustive()
    }
}
