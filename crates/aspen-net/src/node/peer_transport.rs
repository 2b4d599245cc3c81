//! [`Transport`] over two connections for each peer, and warnings about peers that do not answer.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::Instant;
use aspen_core::runtime::progress::Progress;
use aspen_core::{
    EndpointKey, Lane, MESSAGE_BYTES_MAX, NodeId, NodeRecord, PeerRejection, PeerRequest,
    Transport, TransportError, runtime,
};
use async_trait::async_trait;
use bytes::Bytes;
use iroh::endpoint::{Connection, ConnectionError};
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;

use crate::PeerAddress;
use crate::connection::close::CloseCode;
use crate::connection::deadline::{CallTimeout, within};
use crate::connection::dial::{DialError, Dialer};
use crate::connection::paths::PeerPath;
use crate::connection::slot::ConnectionSlot;
use crate::node::call_stream::NotSent;
use crate::node::peer_streams::PeerStreams;
use crate::protocol::{MemberEvent, Protocol};

/// The connections to the other members.
pub(crate) struct PeerTransport {
    node: NodeId,
    dialer: Arc<Dialer>,
    peers: RwLock<BTreeMap<NodeId, Peer>>,
    member_count: watch::Sender<usize>,
}

/// A call waits for at least this many round trips, up to a limit. Otherwise a leader would take
/// followers behind a full buffer for dead. The estimate is smoothed, and lags a growing queue.
const PATIENCE_ROUND_TRIPS: u32 = 4;
const ROUND_TRIP_PATIENCE_MAX: Duration = Duration::from_secs(2);

/// How long an outage lasts before it is logged. A restart is over by then.
const OUTAGE_LOG_DELAY: Duration = Duration::from_secs(10);

struct Peer {
    address: PeerAddress,
    consensus: Arc<ConnectionSlot>,
    bulk: Arc<ConnectionSlot>,
    streams: Arc<PeerStreams>,
    outage: Mutex<Option<Outage>>,
}

/// The time since which a peer is not connected.
struct Outage {
    since: Instant,
    is_logged: bool,
}

impl Peer {
    /// Logs each outage once, with the addresses at which the peer does not answer.
    fn log_outage(&self, node: NodeId) {
        let mut outage = self.outage.lock();
        if self.consensus.is_up() {
            *outage = None;
            return;
        }
        let outage =
            outage.get_or_insert_with(|| Outage { since: runtime::now(), is_logged: false });
        if outage.is_logged || runtime::elapsed(outage.since) < OUTAGE_LOG_DELAY {
            return;
        }
        outage.is_logged = true;
        tracing::warn!(
            %node, addresses = ?crate::format_addresses(&self.address.addresses),
            relay = self.address.relay(),
            "this member does not answer; if it has moved, give its new address with `aspen \
             cluster connect`"
        );
    }

    fn new(dialer: &Arc<Dialer>, address: PeerAddress) -> Self {
        let slot = |protocol| ConnectionSlot::new(Arc::clone(dialer), address.clone(), protocol);
        let (consensus, bulk) = (slot(Protocol::Consensus), slot(Protocol::Bulk));
        Self { consensus, bulk, streams: Arc::default(), outage: Mutex::default(), address }
    }

    fn slot(&self, lane: Lane) -> &Arc<ConnectionSlot> {
        match lane {
            Lane::Consensus => &self.consensus,
            Lane::Bulk => &self.bulk,
        }
    }

    fn close(&self, code: CloseCode, reason: &str) {
        self.consensus.close(code, reason);
        self.bulk.close(code, reason);
    }
}

impl PeerTransport {
    /// A transport without peers.
    pub(crate) fn new(node: NodeId, dialer: Arc<Dialer>) -> Self {
        Self { node, dialer, peers: RwLock::default(), member_count: watch::Sender::new(0) }
    }

    /// Replaces the peers; connections to those that remain stay open.
    pub(crate) fn set_peers(&self, records: &[NodeRecord]) {
        let mut peers = self.peers.write();
        let mut before = std::mem::take(&mut *peers);
        for record in records.iter().filter(|record| record.id != self.node) {
            let address = PeerAddress::from(record);
            let known = before.remove(&record.id);
            let peer = match known.filter(|peer| peer.address.endpoint == address.endpoint) {
                Some(peer) => {
                    peer.consensus.set_peer(&address);
                    peer.bulk.set_peer(&address);
                    Peer { address, ..peer }
                }
                None => Peer::new(&self.dialer, address),
            };
            peers.insert(record.id, peer);
        }
        before.values().for_each(|peer| peer.close(CloseCode::Done, "no longer a member"));
        self.member_count.send_replace(records.len());
    }

    /// Returns true once the event has happened, and false if this node cannot tell.
    pub(crate) async fn wait_for(&self, event: MemberEvent) -> bool {
        match event {
            MemberEvent::MoreThan(known) => {
                self.member_count.subscribe().wait_for(|count| *count > known).await.is_ok()
            }
            MemberEvent::Lost(member) => {
                let Some(connection) = self.connection_to(member) else { return false };
                connection.closed().await != ConnectionError::LocallyClosed
            }
        }
    }

    fn connection_to(&self, member: EndpointKey) -> Option<Connection> {
        let node = self.dialer.members.node_of(member)?;
        self.peers.read().get(&node)?.consensus.open_connection()
    }

    /// Begins to connect to every peer whose consensus connection is down.
    pub(crate) fn ensure_connected(&self) {
        for (node, peer) in &*self.peers.read() {
            peer.log_outage(*node);
            peer.consensus.ensure_connecting();
        }
    }

    /// Retries a peer without a pause: it has connected to this node, so it is up.
    pub(crate) fn end_pause(&self, node: NodeId) {
        if let Some(peer) = self.peers.read().get(&node) {
            peer.consensus.end_pause();
            peer.bulk.end_pause();
        }
    }

    /// Closes every connection and opens no other.
    pub(crate) fn close(&self) {
        let peers = std::mem::take(&mut *self.peers.write());
        peers.values().for_each(|peer| peer.close(CloseCode::Shutdown, "the node is stopping"));
    }

    /// The peers, by id.
    pub(crate) fn peers(&self) -> Vec<(NodeId, PeerAddress)> {
        self.peers.read().iter().map(|(node, peer)| (*node, peer.address.clone())).collect()
    }

    fn route(&self, node: NodeId, lane: Lane) -> Result<PeerRoute, TransportError> {
        let peers = self.peers.read();
        let route = peers.get(&node).map(|peer| PeerRoute {
            slot: Arc::clone(peer.slot(lane)),
            streams: Arc::clone(&peer.streams),
        });
        route.ok_or_else(|| TransportError::Unreachable {
            node,
            detail: "no member of that id is known".to_owned(),
        })
    }

    async fn send(
        &self,
        target: NodeId,
        lane: Lane,
        request: PeerRequest,
        timeout: Duration,
        progress: Option<&Progress>,
    ) -> Result<Bytes, TransportError> {
        let len = request.payload.len();
        if len > MESSAGE_BYTES_MAX {
            return Err(TransportError::TooLarge { len });
        }
        let (begun, timeout) = (runtime::now(), CallTimeout::start(timeout, progress.cloned()));
        let route = self.route(target, lane)?;
        let connection = within(timeout.deadline, route.slot.connection())
            .await
            .unwrap_or_else(|| Err(DialError::Unreachable("timed out connecting".to_owned())))
            .map_err(|error| dial_failure(target, error))?;
        let mut exchange = pin!(route.streams.exchange(&connection, lane, request, progress));
        let mut outcome = timeout.limit(&mut exchange).await;
        if outcome.is_none()
            && let Some(path) = PeerPath::of(&connection)
        {
            let patience = (path.rtt * PATIENCE_ROUND_TRIPS).min(ROUND_TRIP_PATIENCE_MAX);
            outcome = within(begun + patience, exchange).await;
        }
        match outcome {
            Some(Ok(Some(Ok(reply)))) => Ok(reply),
            Some(Ok(Some(Err(rejection)))) => {
                Err(TransportError::Rejected { node: target, rejection })
            }
            Some(Err(NotSent)) => {
                let error = DialError::from_closed(&connection, "the connection has ended");
                Err(dial_failure(target, error))
            }
            // The peer may have received the message, which is what `Timeout` means.
            Some(Ok(None)) | None => Err(TransportError::Timeout {
                node: target,
                timeout_ms: u64::try_from(runtime::elapsed(begun).as_millis()).unwrap_or(u64::MAX),
            }),
        }
    }
}

/// The connection and the streams for a message to a peer.
struct PeerRoute {
    slot: Arc<ConnectionSlot>,
    streams: Arc<PeerStreams>,
}

#[async_trait]
impl Transport for PeerTransport {
    async fn call(
        &self,
        target: NodeId,
        lane: Lane,
        request: PeerRequest,
        timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        self.send(target, lane, request, timeout, None).await
    }

    async fn transfer(
        &self,
        target: NodeId,
        lane: Lane,
        request: PeerRequest,
        timeout: Duration,
        progress: &Progress,
    ) -> Result<Bytes, TransportError> {
        self.send(target, lane, request, timeout, Some(progress)).await
    }

    fn is_connected(&self, target: NodeId) -> bool {
        self.peers.read().get(&target).is_some_and(|peer| peer.consensus.is_up())
    }
}

fn dial_failure(node: NodeId, error: DialError) -> TransportError {
    match error {
        DialError::Unreachable(detail) => TransportError::Unreachable { node, detail },
        DialError::NotMember(reason) | DialError::Denied(reason) => {
            TransportError::Rejected { node, rejection: PeerRejection::NotMember(reason) }
        }
    }
}
