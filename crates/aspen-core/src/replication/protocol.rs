//! The requests of clients to nodes, independent of the transport.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use crate::access::TicketHandler;
use crate::codec::bounded::bounded_by;
use crate::request::{EncodedRequest, EncodedResponse, RequestError};
use crate::{
    ClusterId, ClusterStatus, Command, ControlError, EndpointKey, GroupId, GroupMetrics,
    JoinOptions, LeaseRequest, LeaseResponse, NodeId, NodeRecord, NodeReport, PartsReply,
    PartsRequest, ReadConflict, ReadError, ReadReply, ReadRequest, Reply, ResizeRequest,
    ResizeStatus, SHARD_ERAS_MAX, ScanPage, ScanRequest, SessionStamp, ShardEra, ShardId, ShardMap,
    SqlError, SqlReply, SqlRequest, TRANSACTION_OPERATIONS_MAX, TicketId, Validation, WatchPoll,
    WatchPollError, WatchReply, WriteError, WriteFailure,
};

bounded_by!(reads_bound, TRANSACTION_OPERATIONS_MAX);
bounded_by!(eras_bound, SHARD_ERAS_MAX);

/// One request of a client. Requests of one batch are independent of each other.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientRequest {
    /// Reads keys.
    Read {
        /// The group that holds them.
        group: GroupId,
        /// What to read.
        request: ReadRequest,
    },
    /// Reads a page.
    Scan {
        /// The group that holds it.
        group: GroupId,
        /// What to read.
        request: ScanRequest,
    },
    /// Proposes a command.
    Propose {
        /// The group.
        group: GroupId,
        /// The stamp that lets the group recognise a retry.
        session: Option<SessionStamp>,
        /// What to do.
        command: Command,
    },
    /// Reads or changes the state of the cluster itself.
    Control(ControlRequest),
    /// Waits for changes to keys. The response is delayed until there are some, so this request
    /// must be alone in its batch.
    Watch {
        /// The group that holds them.
        group: GroupId,
        /// What to wait for.
        poll: WatchPoll,
    },

    /// Keeps leases alive, or asks about them.
    Lease {
        /// The group that granted them.
        group: GroupId,
        /// What to do.
        request: LeaseRequest,
    },
    /// Runs a read-only SQL query. It may take long, so it must be alone in its batch.
    Sql {
        /// The group whose keys it sees.
        group: GroupId,
        /// The query.
        request: SqlRequest,
    },
    /// Checks that the data read has not changed and is not locked for writing.
    Validate {
        /// The group that holds it.
        group: GroupId,
        /// What was read, at most [`TRANSACTION_OPERATIONS_MAX`].
        #[serde(with = "reads_bound")]
        reads: Vec<ReadConflict>,
    },
    /// Lists the parts of cross-shard transactions that a shard has applied.
    Parts {
        /// The shard's group.
        group: GroupId,
        /// Which parts.
        request: PartsRequest,
    },
    /// Runs a read-only SQL query over all shards; any node can serve it. It may take a long time,
    /// so it must be alone in its batch.
    SqlAllShards {
        /// The query.
        request: SqlRequest,
    },
    /// One of the requests in [`crate::request`]. Transports send its content in messages of its
    /// own, so the variant has no encoding and must stay last.
    #[serde(skip)]
    Encoded(EncodedRequest),
}

impl ClientRequest {
    /// Returns the group that serves the request, unless it concerns the whole cluster. That of an
    /// encoded request is known only once it is decoded.
    pub fn group(&self) -> Option<GroupId> {
        match self {
            Self::Read { group, .. }
            | Self::Scan { group, .. }
            | Self::Propose { group, .. }
            | Self::Watch { group, .. }
            | Self::Lease { group, .. }
            | Self::Sql { group, .. }
            | Self::Validate { group, .. }
            | Self::Parts { group, .. } => Some(*group),
            Self::Control(_) | Self::SqlAllShards { .. } | Self::Encoded(_) => None,
        }
    }

    /// Returns the response that rejects this request, using whichever error matches its kind.
    pub fn refusal(
        &self,
        read: ReadError,
        write: WriteFailure,
        control: ControlError,
    ) -> ClientResponse {
        match self {
            Self::Read { .. } => ClientResponse::Read(Err(read)),
            Self::Scan { .. } => ClientResponse::Scan(Err(read)),
            Self::Propose { .. } => ClientResponse::Propose(Err(WriteError::not_applied(write))),
            Self::Control(_) => ClientResponse::Control(Err(control)),
            Self::Watch { .. } => ClientResponse::Watch(Err(read.into())),
            Self::Lease { .. } => ClientResponse::Lease(Err(read)),
            Self::Sql { .. } | Self::SqlAllShards { .. } => ClientResponse::Sql(Err(read.into())),
            Self::Validate { .. } => ClientResponse::Validate(Err(read)),
            Self::Parts { .. } => ClientResponse::Parts(Err(read)),
            Self::Encoded(_) => ClientResponse::Encoded(Err(read.into())),
        }
    }
}

/// The answer to a [`ClientRequest`], of the matching variant; `SqlAllShards` is answered as `Sql`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientResponse {
    /// Response to `Read`.
    Read(Result<ReadReply, ReadError>),
    /// Response to `Scan`.
    Scan(Result<ScanPage, ReadError>),
    /// Response to `Propose`.
    Propose(Result<Reply, WriteError>),
    /// Response to `Control`.
    Control(Result<ControlResponse, ControlError>),
    /// Response to `Watch`.
    Watch(Result<WatchReply, WatchPollError>),
    /// Response to `Lease`.
    Lease(Result<LeaseResponse, ReadError>),
    /// Response to `Sql` and `SqlAllShards`.
    Sql(Result<SqlReply, SqlError>),
    /// Response to `Validate`.
    Validate(Result<Validation, ReadError>),
    /// Response to `Parts`.
    Parts(Result<PartsReply, ReadError>),
    /// Response to `Encoded`. The variant has no encoding and must stay last.
    #[serde(skip)]
    Encoded(EncodedResponse),
}

impl ClientResponse {
    /// Returns the content of the response to an encoded request.
    ///
    /// # Errors
    /// The error in the response, or that the handler does not know encoded requests.
    pub fn into_encoded(self) -> EncodedResponse {
        let Self::Encoded(response) = self else {
            return Err(RequestError::invalid("the node's handler does not serve this request"));
        };
        response
    }
}

/// A request about the cluster itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControlRequest {
    /// The status of the cluster.
    Status,
    /// One group as the asked node knows it.
    Metrics {
        /// The group.
        group: GroupId,
    },
    /// A ticket that names every known node, with a grant that allows no more and lasts no longer
    /// than the caller's own.
    Ticket {
        /// The rights that it grants; all rights of the caller if not given.
        rights: Option<Rights>,
        /// How long the grant lasts, in milliseconds; as long as the caller's if not given.
        ttl_ms: Option<u64>,
    },
    /// Makes these nodes voters of a group that has none.
    Init {
        /// The group.
        group: GroupId,
        /// The first voters.
        members: Vec<NodeRecord>,
    },
    /// Adds a learner to every group and waits until it has caught up.
    AddLearner {
        /// The node, which must already be registered.
        node: NodeId,
    },
    /// Makes exactly these nodes the voters of every group.
    ChangeMembership {
        /// The voters.
        voters: BTreeSet<NodeId>,
    },
    /// Removes a node from every group and from the registry.
    RemoveNode {
        /// The node.
        node: NodeId,
    },
    /// Transfers leadership of a group to a voter.
    TransferLeader {
        /// The group.
        group: GroupId,
        /// The new leader.
        to: NodeId,
    },
    /// Builds a snapshot of a group on the asked node.
    TriggerSnapshot {
        /// The group.
        group: GroupId,
    },
    /// The placement of every shard, as the asked node knows it.
    Shards,
    /// Moves a replica of a shard to another node, and waits until it is there. It stays there
    /// until its node is lost or drained, or the shards are balanced.
    MoveShard {
        /// The shard.
        shard: ShardId,
        /// The node that holds a replica.
        from: NodeId,
        /// The node that is to hold it instead.
        to: NodeId,
    },
    /// Drops the placements requested by `MoveShard`, and waits until replicas are spread evenly.
    BalanceShards,
    /// Marks a node to hold no shards and waits until it holds none, or removes the mark.
    DrainNode {
        /// The node.
        node: NodeId,
        /// Whether to mark it.
        drain: bool,
    },
    /// Controls a resize, or asks for its progress.
    Resize(ResizeRequest),
    /// The current shards, and those from before earlier resizes whose history is still readable.
    ShardEras,
    /// The load and latencies of every node that responds. It waits for them, so it must be
    /// alone in its batch.
    NodeReports,
    /// Tells every node that responds to also try these addresses for a member. It needs no quorum,
    /// and lasts until the nodes stop.
    ConnectPeer {
        /// The member.
        peer: NodeRecord,
    },
}

/// The answer to a [`ControlRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControlResponse {
    /// It is done.
    Done,
    /// Response to `Status`.
    Status(Box<ClusterStatus>),
    /// Response to `Metrics`.
    Metrics(Box<GroupMetrics>),
    /// Response to `Ticket`: the ticket in its text form.
    Ticket(String),
    /// Response to `Shards`.
    Shards(Box<ShardMap>),
    /// Response to `Resize`; `None` if the cluster has never been resized.
    Resize(Option<Box<ResizeStatus>>),
    /// Response to `ShardEras`, from the earliest era to the current one.
    ShardEras(#[serde(with = "eras_bound")] Vec<ShardEra>),
    /// Response to `NodeReports`, by node.
    NodeReports(Vec<NodeReport>),
}

/// What a client may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Rights {
    /// Read keys and status.
    Read,
    /// Also write keys.
    Write,
    /// Also change the cluster.
    Admin,
}

/// Who sent a request, as the transport authenticated it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The caller's key.
    pub endpoint: EndpointKey,
    /// What its grant allows.
    pub rights: Rights,
    /// When its grant ends, in Unix milliseconds; `None` for never.
    pub expires_ms: Option<u64>,
}

/// A process asks to become a node; it has proved that it knows the cluster's cookie.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinRequest {
    /// Id, key and addresses. The key is checked against the connection's.
    pub node: NodeRecord,
    /// The cluster that its data directory belongs to, if it has joined one before.
    pub cluster: Option<ClusterId>,
    /// What it supports and asks for. Transports send it after the other fields.
    #[serde(skip)]
    pub options: JoinOptions,
}

impl JoinRequest {
    /// Creates the request of a node of this version that only updates its record.
    pub fn new(node: NodeRecord, cluster: Option<ClusterId>) -> Self {
        Self { node, cluster, options: JoinOptions::current() }
    }
}

/// The answer to a [`JoinRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinReply {
    /// The node is registered; members will contact it.
    Welcome {
        /// The cluster's identity.
        cluster: ClusterId,
        /// Every registered node, the new one included.
        nodes: Vec<NodeRecord>,
    },
    /// Ask this node instead.
    Redirect(NodeRecord),
    /// The request is rejected permanently. The message says why and what to do.
    Refused(String),
    /// Not now (no leader yet); try again.
    Retry(String),
}

/// Answers clients and joining nodes.
#[async_trait]
pub trait RequestHandler: Send + Sync + 'static {
    /// Handles a batch of requests from one client. Returns one response per request, in order.
    async fn handle(&self, caller: Caller, requests: Vec<ClientRequest>) -> Vec<ClientResponse>;

    /// Handles a process that asks to become a node.
    async fn join(&self, request: JoinRequest) -> JoinReply;

    /// Returns the handler for a caller that has proved a named ticket. The transport must pass all
    /// of that caller's requests to it, because only it enforces the ticket's scope.
    async fn for_ticket(
        self: Arc<Self>,
        _id: TicketId,
    ) -> Result<Arc<dyn TicketHandler>, RequestError> {
        Err(RequestError::invalid("the node's handler does not serve named tickets"))
    }
}
