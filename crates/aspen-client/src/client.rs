//! The client: a cluster as a key-value store.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::pacing::{Clients, ClusterLatencies};
use aspen_core::runtime::boxed;
use aspen_core::turn::Turns;
use aspen_core::{
    ClusterStatus, ControlError, ControlRequest, ControlResponse, GatherReply, GatherRequest,
    KeyRange, KeyValueStore, Moved, NodeReport, Position, ReadError, ReadReply, ReadRequest,
    Revision, ScanPage, ScanRequest, ShardId, Shards, TransactionOutcome, WriteCommand, WriteError,
    runtime,
};
use aspen_net::Ticket;
#[cfg(not(madsim))]
use aspen_net::{ClientNet, ClientNetOptions};
use async_trait::async_trait;
use futures_util::future::join;

#[cfg(not(madsim))]
use crate::ConnectError;
use crate::operations::read::revision_of;
use crate::retry::rerouting::retry_moved;
use crate::routing::topology_cache::{CachedTopology, TopologyCache};
use crate::shared::Shared;
use crate::{Channel, ClientOptions};

/// How long closing waits for transactions to finish. Nodes resolve the rest after a few seconds.
const FINISH_TIMEOUT: Duration = Duration::from_secs(3);

/// A client that accesses a cluster as a [`KeyValueStore`]. Clones are handles to the same client.
/// Share one client between tasks, so that their concurrent requests are batched.
///
/// The first request also fetches the cluster's shard map, which may take as long as the request
/// itself. The client fetches it again when a node reports that a key has moved to another shard.
/// Requests, watches and leases continue across a resize, and revisions from before the resize stay
/// readable for as long as history is retained.
///
/// With multiple shards, a client behaves as an [`aspen_txn::CrossShardStore`] and rejects
/// shard-specific arguments, such as a revision, as `Invalid`. Use [`Client::shard_for_key`] or
/// [`Client::shard`] to send those to one shard.
#[derive(Clone)]
pub struct Client {
    pub(crate) shared: Arc<Shared>,
    pub(crate) shards: Arc<TopologyCache>,
}

impl Client {
    /// Opens a client with the default options. This does not wait for a connection: each request
    /// either reaches the cluster or fails at its deadline.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let client = aspen_client::Client::connect("aspen…").await?;
    /// println!("{} nodes", client.status().await?.nodes.len());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Fails if the ticket is invalid or the local endpoint cannot be opened.
    #[cfg(not(madsim))]
    pub async fn connect(ticket: &str) -> Result<Self, ConnectError> {
        let ticket: Ticket =
            ticket.trim().parse().map_err(|error| ConnectError::Ticket(format!("{error}")))?;
        Self::connect_with(ticket, ClientOptions::default()).await
    }

    /// Opens a client with the given options.
    ///
    /// # Errors
    /// Fails if an option is invalid, the ticket lists no peers, or the local endpoint cannot be
    /// opened.
    #[cfg(not(madsim))]
    pub async fn connect_with(
        ticket: Ticket,
        options: ClientOptions,
    ) -> Result<Self, ConnectError> {
        let net = bind(&ticket, &options).await?;
        Ok(Self::over(net, ticket, options))
    }

    /// Creates a client that uses a custom channel, for tests and simulation. Out-of-range options
    /// are clamped.
    pub fn over(channel: Arc<dyn Channel>, ticket: Ticket, options: ClientOptions) -> Self {
        let shared = Arc::new(Shared::new(channel, &ticket, options));
        Self { shared, shards: Arc::default() }
    }

    /// Returns the client's transport, so that a custom [`Channel`] can forward to it.
    pub fn channel(&self) -> Arc<dyn Channel> {
        self.shared.channel.clone()
    }

    /// Sends a control request, which reads or changes the cluster itself.
    ///
    /// # Errors
    /// See [`ControlError`]. After a `Timeout`, the change may still take effect; check the status.
    pub async fn control(&self, request: ControlRequest) -> Result<ControlResponse, ControlError> {
        self.shared.control(request).await
    }

    /// Returns the status of the cluster: its nodes, groups and shards.
    ///
    /// # Errors
    /// See [`ControlError`].
    pub async fn status(&self) -> Result<ClusterStatus, ControlError> {
        match self.control(ControlRequest::Status).await? {
            ControlResponse::Status(status) => Ok(*status),
            other => Err(ControlError::Bug(format!("unexpected answer to Status: {other:?}"))),
        }
    }

    /// Returns the load and latencies of every node that responds, by node id.
    ///
    /// # Errors
    /// See [`ControlError`].
    pub async fn node_reports(&self) -> Result<Vec<NodeReport>, ControlError> {
        match self.control(ControlRequest::NodeReports).await? {
            ControlResponse::NodeReports(reports) => Ok(reports),
            other => Err(ControlError::Bug(format!("unexpected answer to NodeReports: {other:?}"))),
        }
    }

    /// Compacts the history before `horizon`, which becomes the oldest readable revision. Returns
    /// the current compaction revision, which may be later. Nodes also compact automatically by age
    /// (`history_ms`). Revisions are per shard: with multiple shards, use
    /// [`crate::ShardClient::compact`].
    ///
    /// # Errors
    /// See [`WriteError`]. Returns `FutureRevision` if the store has not reached the revision, and
    /// `Invalid` if it has multiple shards.
    pub async fn compact(&self, horizon: Revision) -> Result<Revision, WriteError> {
        let shard = self.only_shard("a revision").await.map_err(WriteError::after_read)?;
        shard.compact(horizon).await
    }

    /// Closes the client and all its clones. In-flight requests fail at their next attempt, and
    /// later requests fail too.
    ///
    /// It first waits up to three seconds for acknowledged cross-shard transactions to release
    /// their locks and records, and for transactions to give up their turns.
    pub async fn close(&self) {
        self.finish_and_close().await
    }

    #[boxed]
    async fn finish_and_close(&self) {
        if let Some(topology) = self.shards.latest() {
            let finished = join(topology.cross_shard().finish_commits(), self.shared.claims.idle());
            let _ = runtime::timeout(FINISH_TIMEOUT, finished).await;
        }
        self.shared.close();
        self.shared.channel.close().await;
    }
}

#[cfg(not(madsim))]
pub(crate) async fn bind(
    ticket: &Ticket,
    options: &ClientOptions,
) -> Result<Arc<ClientNet>, ConnectError> {
    options.validate()?;
    if ticket.peers.is_empty() {
        return Err(ConnectError::NoPeers);
    }
    let options =
        ClientNetOptions { reach: options.reach_for(ticket), ..ClientNetOptions::default() };
    ClientNet::bind(ticket, options).await.map_err(|error| ConnectError::Bind(error.to_string()))
}

/// Single attempts, routed by the topology that the client knows.
impl Client {
    async fn read_routed(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        let at = revision_of(request.consistency);
        let topology = self.topology_for(at, || request.validate()).await?;
        let answer = topology.read(request).await;
        self.check_past(topology, at, answer).await
    }

    async fn scan_routed(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        let shards = request.cursor.as_ref().and_then(|cursor| cursor.shards.values().min());
        let at = shards.copied().or_else(|| revision_of(request.effective_consistency()));
        let topology = self.topology_for(at, || request.validate()).await?;
        let answer = topology.scan(request).await;
        self.check_past(topology, at, answer).await
    }

    async fn write_routed(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        let command = match self.shards.latest() {
            Some(_) => command,
            None => WriteCommand::Transaction(command.into_transaction()?),
        };
        let topology = self.topology().await.map_err(WriteError::after_read)?;
        topology.write(command).await
    }

    /// Checks the answer to a read at a revision, if it was one.
    async fn check_past<T>(
        &self,
        asked: &CachedTopology,
        at: Option<Revision>,
        answer: Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        let (Some(requested), Err(error)) = (at, &answer) else { return answer };
        match (error, asked.next()) {
            // Earlier shards answer until their history is forgotten.
            (ReadError::Moved(_), Some(next)) => {
                Err(ReadError::Compacted { requested, horizon: next.since })
            }
            // It may be a revision of shards that this client does not know yet.
            (ReadError::FutureRevision { .. }, None) => match self.learn().await {
                Ok(latest) if asked.next().is_some() => {
                    Err(Moved { epoch: latest.epoch(), shard: ShardId::default() }.into())
                }
                _ => answer,
            },
            _ => answer,
        }
    }
}

#[async_trait]
impl KeyValueStore for Client {
    async fn read(&self, request: ReadRequest) -> Result<ReadReply, ReadError> {
        let only = self.shards.latest().and_then(|topology| topology.sharded.only());
        if let Some(reply) = only.and_then(|shard| shard.read_now(&request)) {
            runtime::cooperate().await;
            return Ok(reply);
        }
        // Boxed, so that a read from memory does not pay for the size of this future.
        Box::pin(retry_moved(&self.shared.options, || self.read_routed(request.clone()))).await
    }

    async fn scan(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        retry_moved(&self.shared.options, || self.scan_routed(request.clone())).await
    }

    async fn scan_first(&self, request: ScanRequest) -> Result<ScanPage, ReadError> {
        if revision_of(request.effective_consistency()).is_some() {
            return self.scan(request).await;
        }
        let attempt = || async {
            self.topology_for(None, || request.validate()).await?.scan_first(request.clone()).await
        };
        retry_moved(&self.shared.options, attempt).await
    }

    async fn gather(
        &self,
        request: &GatherRequest,
        at: Option<Revision>,
    ) -> Result<Option<GatherReply>, ReadError> {
        self.topology_for(at, || request.validate()).await?.gather(request, at).await
    }

    async fn write(&self, command: WriteCommand) -> Result<TransactionOutcome, WriteError> {
        retry_moved(&self.shared.options, || self.write_routed(command.clone())).await
    }

    async fn learn_shards(&self) -> Result<(), ReadError> {
        self.topology().await.map(|_| ())
    }

    fn sole_shard(&self, range: &KeyRange) -> Option<ShardId> {
        self.shards.latest()?.sharded.sole_shard(range)
    }

    fn shards(&self) -> Option<&dyn Shards> {
        self.shards.latest()?.cross_shard().shards()
    }

    async fn latencies(&self, clients: Clients) -> Option<ClusterLatencies> {
        self.shared.latencies(clients).await
    }

    fn cluster_time_ms(&self) -> u64 {
        self.shared.clock.now_ms()
    }

    fn turns(&self, shard: ShardId) -> Option<&dyn Turns> {
        self.shards.latest()?.turns(shard)
    }

    async fn with_fixed_shards(
        &self,
        position: Option<&Position>,
    ) -> Result<Option<Arc<dyn KeyValueStore>>, ReadError> {
        let topology = match position {
            None => self.topology().await?,
            Some(position) => self.topology_of(position).await?,
        };
        Ok(Some(topology.clone()))
    }
}
