//! The client: a cluster as a key-value store.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::{
    ClusterStatus, ControlError, ControlRequest, ControlResponse, KeyRange, KeyValueStore, Moved,
    NodeReport, Position, ReadError, ReadReply, ReadRequest, Revision, ScanPage, ScanRequest,
    ShardId, Shards, TransactionOutcome, WriteCommand, WriteError, runtime,
};
use aspen_net::Ticket;
#[cfg(not(madsim))]
use aspen_net::{ClientNet, ClientNetOptions};
use async_trait::async_trait;

#[cfg(not(madsim))]
use crate::ConnectError;
use crate::read::revision_of;
use crate::rerouting::retry_moved;
use crate::shards::write_unsent;
use crate::shared::Shared;
use crate::topology_cache::{CachedTopology, TopologyCache};
use crate::{Channel, ClientOptions};

/// How long closing waits for transactions to finish. Nodes resolve the rest after a few seconds.
const FINISH_TIMEOUT: Duration = Duration::from_secs(1);

/// A cluster as a [`KeyValueStore`]. Cloning gives another handle of the same client; use one
/// client from many tasks, so that their concurrent requests are batched.
///
/// With its first request a client learns the cluster's shards, which may take as long as the
/// request itself; it does so again when a node says that a key has moved to another shard. When
/// the number of shards changes, requests, watches and leases go on, and what was read at a
/// revision before stays readable for as long as history is kept. Over several shards a client is
/// an [`aspen_txn::CrossShardStore`], and refuses as `Invalid` what belongs to one shard (a
/// revision): [`Client::shard_for_key`] and [`Client::shard`] give the shard that has it.
#[derive(Clone)]
pub struct Client {
    pub(crate) shared: Arc<Shared>,
    pub(crate) shards: Arc<TopologyCache>,
}

impl Client {
    /// Opens a client with the default options. It does not wait for a node: requests find the
    /// cluster, or fail at their deadline.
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
    /// The ticket is invalid or the local endpoint cannot be opened.
    #[cfg(not(madsim))]
    pub async fn connect(ticket: &str) -> Result<Self, ConnectError> {
        let ticket: Ticket =
            ticket.trim().parse().map_err(|error| ConnectError::Ticket(format!("{error}")))?;
        Self::connect_with(ticket, ClientOptions::default()).await
    }

    /// Opens a client.
    ///
    /// # Errors
    /// An option is invalid, the ticket names no peer or the local endpoint cannot be opened.
    #[cfg(not(madsim))]
    pub async fn connect_with(
        ticket: Ticket,
        options: ClientOptions,
    ) -> Result<Self, ConnectError> {
        options.validate()?;
        if ticket.peers.is_empty() {
            return Err(ConnectError::NoPeers);
        }
        let net_options =
            ClientNetOptions { reach: options.reach_for(&ticket), ..ClientNetOptions::default() };
        let net = ClientNet::bind(&ticket, net_options)
            .await
            .map_err(|error| ConnectError::Bind(error.to_string()))?;
        Ok(Self::over(net, ticket, options))
    }

    /// A client over any channel: for tests and simulation. Options out of their range are clamped.
    pub fn over(channel: Arc<dyn Channel>, ticket: Ticket, options: ClientOptions) -> Self {
        let shared = Arc::new(Shared::new(channel, &ticket, options));
        Self { shared, shards: Arc::default() }
    }

    /// Sends a control request, which reads or changes the cluster itself.
    ///
    /// # Errors
    /// See [`ControlError`]; after `Timeout` a change may still take effect: look at the status.
    pub async fn control(&self, request: ControlRequest) -> Result<ControlResponse, ControlError> {
        self.shared.control(request).await
    }

    /// The status of the cluster: its nodes, groups and shards.
    ///
    /// # Errors
    /// See [`ControlError`].
    pub async fn status(&self) -> Result<ClusterStatus, ControlError> {
        match self.control(ControlRequest::Status).await? {
            ControlResponse::Status(status) => Ok(*status),
            other => Err(ControlError::Bug(format!("unexpected answer to Status: {other:?}"))),
        }
    }

    /// The load and latencies of every node that answers, by id.
    ///
    /// # Errors
    /// See [`ControlError`]; `Unavailable` also when all nodes run version 0.1.0.
    pub async fn node_reports(&self) -> Result<Vec<NodeReport>, ControlError> {
        match self.control(ControlRequest::NodeReports).await? {
            ControlResponse::NodeReports(reports) => Ok(reports),
            other => Err(ControlError::Bug(format!("unexpected answer to NodeReports: {other:?}"))),
        }
    }

    /// Drops the history below a revision, which stays the oldest readable one; returns the
    /// horizon in force, which may be later. Nodes also compact by age on their own (`history_ms`).
    /// A revision belongs to one shard: with several, use [`crate::ShardClient::compact`].
    ///
    /// # Errors
    /// See [`WriteError`]; `FutureRevision` when the store has not reached the revision, `Invalid`
    /// when it has several shards.
    pub async fn compact(&self, horizon: Revision) -> Result<Revision, WriteError> {
        let shard = self.only_shard("a revision").await.map_err(write_unsent)?;
        shard.compact(horizon).await
    }

    /// Closes every handle: requests in flight end at their next attempt, later ones fail.
    ///
    /// It first waits up to a second for acknowledged cross-shard transactions to release their
    /// locks.
    pub async fn close(&self) {
        if let Some(topology) = self.shards.latest() {
            let _ = runtime::timeout(FINISH_TIMEOUT, topology.cross_shard().finish_commits()).await;
        }
        self.shared.close();
        self.shared.channel.close().await;
    }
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
        let topology = self.topology().await.map_err(write_unsent)?;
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
