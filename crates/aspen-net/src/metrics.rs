//! Metrics of an endpoint.

use aspen_core::{EndpointKey, NodeId};

/// An endpoint's counters since it was opened, and its open connections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetMetrics {
    /// Open connections, both directions.
    pub connections: usize,
    /// Open connections of clients that are not members.
    pub client_connections: usize,
    /// The members other than this node, by id.
    pub peers: Vec<PeerMetrics>,
    /// The traffic of all connections, ended ones included.
    pub traffic: Traffic,
    /// Connections that were refused: unknown keys, bad credentials, or no room.
    pub rejected_connections: u64,
    /// Connections opened to a peer that had been connected before.
    pub reconnects: u64,
    /// Batches of client requests received.
    pub batches_in: u64,
    /// Client requests received, in batches.
    pub requests_in: u64,
}

/// Datagrams and their bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Bytes received.
    pub bytes_in: u64,
    /// Bytes sent.
    pub bytes_out: u64,
    /// Datagrams received.
    pub datagrams_in: u64,
    /// Datagrams sent. Each costs CPU time on both sides, however short it is.
    pub datagrams_out: u64,
}

/// One member as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerMetrics {
    /// Its id.
    pub node: NodeId,
    /// Its key.
    pub endpoint: EndpointKey,
    /// Whether a connection with it is open, in either direction.
    pub online: bool,
    /// The round trip in microseconds, when a connection is open.
    pub rtt_us: Option<u64>,
}

/// The requests that were refused because their ticket was over a rate limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RateLimited {
    /// Those over the limit of operations.
    pub operations: u64,
    /// Those over the limit of bytes.
    pub bytes: u64,
}
