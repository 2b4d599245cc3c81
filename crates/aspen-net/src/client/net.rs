//! A client's endpoint.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::boxed;
use aspen_core::runtime::progress::Progress;
use aspen_core::{ClientRequest, ClientResponse, EndpointKey, runtime};
use iroh::Endpoint;
use parking_lot::Mutex;

use crate::access::hello::Identity;
use crate::client::batch::Batcher;
use crate::connection::close::CloseCode;
use crate::connection::deadline::deadline_after;
use crate::connection::dial::{DialError, Dialer, relay_of};
use crate::connection::endpoint::{self, Side};
use crate::connection::liveness::check_suspect;
use crate::connection::paths::{AdvertisedFirst, PeerPath};
use crate::connection::registry::Connections;
use crate::connection::relay_certificate::RelayCertificate;
use crate::connection::resolver::Resolver;
use crate::connection::slot::ConnectionSlot;
use crate::connection::transfer;
use crate::protocol::{ClientService, MemberEvent, Protocol};
use crate::{BindError, CallError, ClientNetOptions, NetMetrics, PeerAddress, SecretKey, Ticket};

/// How many nodes a process calls at a time; nodes without calls and connections make room.
const CALLED_NODES_MAX: usize = 10_000;

/// How often [`ClientNet::probe`] looks at its connection.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);

/// A client's endpoint. Calls from any number of tasks share one connection per node, and batches.
pub struct ClientNet {
    endpoint: Endpoint,
    connections: Arc<Connections>,
    batchers: Batchers,
}

impl ClientNet {
    /// Opens an endpoint for the ticket's cluster. Nothing is sent yet.
    ///
    /// # Errors
    /// [`BindError`] when the options contradict each other or no socket can be opened.
    pub async fn bind(ticket: &Ticket, options: ClientNetOptions) -> Result<Arc<Self>, BindError> {
        Self::open(ticket, options).await
    }

    #[boxed]
    async fn open(ticket: &Ticket, options: ClientNetOptions) -> Result<Arc<Self>, BindError> {
        let secret = options.secret.clone().unwrap_or_else(SecretKey::generate);
        let ClientNetOptions { reach, timings, .. } = &options;
        let (paths, relay) = (Arc::<AdvertisedFirst>::default(), endpoint::relay_url(reach)?);
        let (peers, certificate) = (&ticket.peers, RelayCertificate::default());
        let (endpoint, standby) =
            endpoint::bind_client(secret, peers, reach, timings, Arc::clone(&paths), &certificate)
                .await?;
        let connections = Arc::<Connections>::default();
        let dialer = Arc::new(Dialer {
            endpoint: endpoint.clone(),
            standby,
            certificate,
            paths,
            overrides_relays: relay.is_some()
                && ticket.peers.iter().all(|peer| relay_of(peer) != relay),
            relay,
            config: endpoint::transport_config(&options.timings, Side::DialsQuiet)?,
            timings: options.timings,
            connections: Arc::clone(&connections),
            members: Arc::default(),
            hints: Mutex::default(),
            resolver: Resolver::default(),
            identity: Identity::Client { cluster: ticket.cluster, grant: ticket.grant.clone() },
        });
        // A ticket may hold an address that its node does not advertise, such as a forwarded port.
        for peer in &ticket.peers {
            let direct =
                PeerAddress { endpoint: peer.endpoint, addresses: peer.sockets().collect() };
            dialer.look_also_at(direct.with_names(peer.names()));
        }
        Ok(Arc::new(Self { endpoint, connections, batchers: Batchers::new(dialer) }))
    }

    /// Sends a request to a node and waits for its answer, at most `timeout`. Within a
    /// `Progress::scope`, that counts from the last
    /// progress.
    ///
    /// # Errors
    /// See [`CallError`], which says whether the request may have been handled.
    pub async fn call(
        &self,
        peer: &PeerAddress,
        request: ClientRequest,
        timeout: Duration,
    ) -> Result<ClientResponse, CallError> {
        self.batchers.call(peer, request, timeout).await
    }

    /// Connects to a node and returns the path to it. Keeps trying for about `timeout` while the
    /// node is unreachable or only a relay reaches it.
    ///
    /// # Errors
    /// [`CallError::Unreachable`] or [`CallError::Denied`].
    pub async fn probe(
        &self,
        peer: &PeerAddress,
        timeout: Duration,
    ) -> Result<PeerPath, CallError> {
        let (batcher, deadline) = (self.batchers.batcher(peer)?, deadline_after(timeout));
        loop {
            let path = batcher.slot().connection().await.and_then(|connection| {
                let ended = || DialError::from_closed(&connection, "the connection has ended");
                PeerPath::of(&connection).ok_or_else(ended)
            });
            let may_improve = matches!(
                path,
                Ok(PeerPath { is_relayed: true, .. }) | Err(DialError::Unreachable(_))
            );
            if !may_improve || runtime::now() >= deadline {
                return Ok(path?);
            }
            runtime::sleep(PROBE_INTERVAL).await;
        }
    }

    /// Waits until `witness` loses its connection to `peer`. Then ends the calls to `peer`, unless
    /// it still answers this client. Returns early if the witness cannot tell.
    pub async fn monitor(&self, peer: &PeerAddress, witness: &PeerAddress) {
        let Ok(batcher) = self.batchers.batcher(peer) else { return };
        let _only = batcher.monitoring.lock().await;
        if self.wait_for(witness, MemberEvent::Lost(peer.endpoint)).await.is_some()
            && let Some(connection) = batcher.slot().open_connection()
        {
            check_suspect(&connection).await;
        }
    }

    /// Waits until `peer` knows of more than `known` members. Returns early if it cannot tell.
    pub async fn await_more_members(&self, peer: &PeerAddress, known: usize) {
        self.wait_for(peer, MemberEvent::MoreThan(known)).await;
    }

    async fn wait_for(&self, peer: &PeerAddress, event: MemberEvent) -> Option<()> {
        let connection = self.batchers.batcher(peer).ok()?.slot().connection().await.ok()?;
        let message = transfer::encode(ClientService::Await(event), 0).ok()?;
        let progress = Progress::default();
        transfer::send(&connection, message, None, &progress).await.ok()?.next().await.ok()
    }

    /// The endpoint's counters and open connections.
    pub fn metrics(&self) -> NetMetrics {
        self.connections.metrics(|_| false)
    }

    /// Closes every connection. Calls in flight fail.
    pub async fn close(&self) {
        self.close_connections();
        endpoint::close(&self.endpoint).await;
    }

    fn close_connections(&self) {
        self.batchers.close();
        self.connections.close_where(|_, _| true, CloseCode::Done, "the client is done");
    }
}

impl Drop for ClientNet {
    /// Connections stay open as long as both ends answer; a handle that is dropped without
    /// [`ClientNet::close`] must not leave them behind.
    fn drop(&mut self) {
        self.close_connections();
    }
}

/// The batchers of the nodes that a process calls.
pub(crate) struct Batchers {
    dialer: Arc<Dialer>,
    nodes: Mutex<BTreeMap<EndpointKey, CalledNode>>,
}

struct CalledNode {
    batcher: Arc<Batcher>,
    /// Compared with the address of every call, so that a node that has moved is found.
    address: PeerAddress,
}

impl Batchers {
    /// No batchers yet.
    pub(crate) fn new(dialer: Arc<Dialer>) -> Self {
        Self { dialer, nodes: Mutex::default() }
    }

    /// Sends a request to a node.
    pub(crate) async fn call(
        &self,
        peer: &PeerAddress,
        request: ClientRequest,
        timeout: Duration,
    ) -> Result<ClientResponse, CallError> {
        let batcher = self.batcher(peer)?;
        batcher.call(request, timeout).await
    }

    /// Closes every connection and opens no other.
    pub(crate) fn close(&self) {
        for called in self.nodes.lock().values() {
            called.batcher.slot().close(CloseCode::Done, "the caller is done");
        }
    }

    /// Returns the batcher of the calls to a node.
    fn batcher(&self, peer: &PeerAddress) -> Result<Arc<Batcher>, CallError> {
        let mut nodes = self.nodes.lock();
        if let Some(called) = nodes.get_mut(&peer.endpoint) {
            if called.address != *peer {
                called.address = peer.clone();
                called.batcher.slot().set_peer(peer);
            }
            return Ok(Arc::clone(&called.batcher));
        }
        if nodes.len() >= CALLED_NODES_MAX {
            nodes.retain(|_, called| !called.batcher.is_unused());
        }
        if nodes.len() >= CALLED_NODES_MAX {
            let text = format!("already calling {CALLED_NODES_MAX} nodes (CALLED_NODES_MAX)");
            return Err(CallError::Unreachable(text));
        }
        let slot = ConnectionSlot::new(Arc::clone(&self.dialer), peer.clone(), Protocol::Client);
        let batcher = Batcher::new(slot);
        let called = CalledNode { batcher: Arc::clone(&batcher), address: peer.clone() };
        nodes.insert(peer.endpoint, called);
        Ok(batcher)
    }
}
