//! The open connections of an endpoint, both directions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aspen_core::{EndpointKey, runtime};
use iroh::endpoint::Connection;
use parking_lot::Mutex;

use crate::connection::close::{CloseCode, close};
use crate::connection::endpoint::endpoint_key;
use crate::metrics::{NetMetrics, Traffic};
use crate::protocol::Protocol;

/// Tracks the open connections and counts their traffic.
#[derive(Debug, Default)]
pub(crate) struct Connections {
    table: Mutex<ConnectionTable>,
    rejected: AtomicU64,
    reconnects: AtomicU64,
    batches_in: AtomicU64,
    requests_in: AtomicU64,
}

#[derive(Debug, Default)]
struct ConnectionTable {
    next: u64,
    open: BTreeMap<u64, OpenConnection>,
    /// The traffic of connections that have ended.
    ended: Traffic,
}

#[derive(Debug)]
struct OpenConnection {
    connection: Connection,
    peer: EndpointKey,
    protocol: Protocol,
}

impl OpenConnection {
    /// Whether it carries requests to or from the peer. Joins do not, and close on their own.
    fn connects_to(&self, peer: EndpointKey) -> bool {
        self.peer == peer
            && self.protocol != Protocol::Join
            && self.connection.close_reason().is_none()
    }
}

impl Connections {
    /// Tracks a connection until it ends.
    pub(crate) fn track(self: &Arc<Self>, connection: &Connection, protocol: Protocol) {
        let open = OpenConnection {
            connection: connection.clone(),
            peer: endpoint_key(connection.remote_id()),
            protocol,
        };
        let id = self.insert(open);
        let (connections, connection) = (Arc::clone(self), connection.clone());
        runtime::spawn(async move {
            connection.closed().await;
            connections.remove(id);
        });
    }

    fn insert(&self, open: OpenConnection) -> u64 {
        let mut table = self.table.lock();
        let id = table.next;
        table.next += 1;
        table.open.insert(id, open);
        id
    }

    fn remove(&self, id: u64) {
        let mut table = self.table.lock();
        if let Some(open) = table.open.remove(&id) {
            table.ended = add(table.ended, &open.connection);
        }
    }

    /// Closes the connections that `selects` accepts by the peer's key and the protocol.
    pub(crate) fn close_where(
        &self,
        selects: impl Fn(EndpointKey, Protocol) -> bool,
        code: CloseCode,
        reason: &str,
    ) {
        let selected: Vec<Connection> = {
            let table = self.table.lock();
            let chosen = table.open.values().filter(|open| selects(open.peer, open.protocol));
            chosen.map(|open| open.connection.clone()).collect()
        };
        selected.iter().for_each(|connection| close(connection, code, reason));
    }

    /// Whether a connection with the peer is open.
    pub(crate) fn is_open(&self, peer: EndpointKey) -> bool {
        self.table.lock().open.values().any(|open| open.connects_to(peer))
    }

    /// The shortest round trip to the peer in microseconds.
    pub(crate) fn rtt_us(&self, peer: EndpointKey) -> Option<u64> {
        let table = self.table.lock();
        let open = table.open.values().filter(|open| open.connects_to(peer));
        u64::try_from(open.filter_map(|open| rtt(&open.connection)).min()?.as_micros()).ok()
    }

    /// Whether a connection with the peer goes through a relay.
    pub(crate) fn is_relayed(&self, peer: EndpointKey) -> bool {
        let table = self.table.lock();
        table.open.values().filter(|open| open.connects_to(peer)).any(|open| {
            open.connection.paths().iter().any(|path| path.is_selected() && path.is_relay())
        })
    }

    /// Counts a connection that was refused.
    pub(crate) fn count_rejected(&self) {
        self.rejected.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a connection to a peer that had been connected before.
    pub(crate) fn count_reconnect(&self) {
        self.reconnects.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a batch that arrived, and its requests.
    pub(crate) fn count_batch(&self, requests: usize) {
        self.batches_in.fetch_add(1, Ordering::Relaxed);
        self.requests_in.fetch_add(requests as u64, Ordering::Relaxed);
    }

    /// All metrics except those of the peers. `is_member` tells members from clients.
    pub(crate) fn metrics(&self, is_member: impl Fn(EndpointKey) -> bool) -> NetMetrics {
        let table = self.table.lock();
        let connections = table.open.values().map(|open| &open.connection);
        let is_client =
            |open: &&OpenConnection| open.protocol == Protocol::Client && !is_member(open.peer);
        NetMetrics {
            connections: table.open.len(),
            client_connections: table.open.values().filter(is_client).count(),
            peers: Vec::new(),
            traffic: connections.fold(table.ended, add),
            rejected_connections: self.rejected.load(Ordering::Relaxed),
            reconnects: self.reconnects.load(Ordering::Relaxed),
            batches_in: self.batches_in.load(Ordering::Relaxed),
            requests_in: self.requests_in.load(Ordering::Relaxed),
        }
    }
}

/// Adds the traffic of a connection.
fn add(sum: Traffic, connection: &Connection) -> Traffic {
    let stats = connection.stats();
    Traffic {
        bytes_in: sum.bytes_in + stats.udp_rx.bytes,
        bytes_out: sum.bytes_out + stats.udp_tx.bytes,
        datagrams_in: sum.datagrams_in + stats.udp_rx.datagrams,
        datagrams_out: sum.datagrams_out + stats.udp_tx.datagrams,
    }
}

/// The round trip of the path in use.
pub(crate) fn rtt(connection: &Connection) -> Option<Duration> {
    connection.paths().iter().find(|path| path.is_selected()).map(|path| path.rtt())
}
