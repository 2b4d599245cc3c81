//! A node's endpoint.

use std::collections::BTreeMap;
use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aspen_core::request::access::{CookieReport, TicketRecord};
use aspen_core::runtime::boxed;
use aspen_core::runtime::memory::{Budget, MemoryAccount};
use aspen_core::runtime::trace::LogLimit;
use aspen_core::{
    ClientRequest, ClientResponse, ClusterId, EndpointKey, JoinReply, JoinRequest, NodeId,
    NodeRecord, PeerHandler, RequestHandler, Rights, Transport, runtime,
};
use iroh::Endpoint;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::access::gate::MembershipGate;
use crate::access::grant::ClusterUnknown;
use crate::access::hello::Identity;
use crate::access::join::ask_to_join;
use crate::access::keyring::Keyring;
use crate::access::members::Members;
use crate::address::ADDRESSES_PER_PEER_MAX;
use crate::client::net::Batchers;
use crate::connection::close::CloseCode;
use crate::connection::dial::Dialer;
use crate::connection::endpoint;
use crate::connection::paths::AdvertisedFirst;
use crate::connection::receive_window::CLIENTS_WINDOW_BYTES;
use crate::connection::registry::Connections;
use crate::connection::relay_certificate::RelayCertificate;
use crate::connection::resolver::Resolver;
use crate::connection::standby::Standby;
use crate::node::peer_transport::PeerTransport;
use crate::node::rate_limit::{RateLimiter, RateLimits};
use crate::node::serve::{Budgets, Limits, Server};
use crate::protocol::Protocol;
use crate::relay_address::is_piece;
use crate::{
    BindError, CallError, Cookie, Grant, JoinError, NetMetrics, NodeNetOptions, PeerAddress,
    PeerMetrics, RateLimited, Reach, host_names,
};

/// How often lost connections to members are reopened.
const KEEP_CONNECTED_INTERVAL: Duration = Duration::from_millis(500);

/// How long a node waits at startup for its own names to resolve, and how often it resolves them
/// afterwards. Their addresses serve peers and tickets that cannot use names.
const OWN_NAMES_WAIT: Duration = Duration::from_secs(2);
const OWN_NAMES_INTERVAL: Duration = Duration::from_secs(5);

/// A node's endpoint: it exchanges messages with members, serves clients and handles joins.
///
/// Until [`NodeNet::set_cluster`] it refuses members and clients; until [`NodeNet::serve`] it
/// accepts no connection. Members stay connected from then on, so that [`NodeNet::peer_online`] is
/// accurate to the second and the first vote finds open connections.
pub struct NodeNet {
    pub(crate) options: NodeNetOptions,
    pub(crate) cookies: Arc<Keyring>,
    endpoint: Endpoint,
    members: Arc<Members>,
    connections: Arc<Connections>,
    pub(crate) dialer: Arc<Dialer>,
    transport: Arc<PeerTransport>,
    batchers: Batchers,
    quiet_config: Arc<iroh::endpoint::ServerConfig>,
    rate_limiter: Arc<RateLimiter>,
    memory: std::sync::OnceLock<Arc<MemoryAccount>>,
    nodes: Mutex<BTreeMap<NodeId, EndpointKey>>,
    serving: AtomicBool,
    /// The tasks of [`NodeNet::serve`] end when this is dropped.
    alive: watch::Sender<()>,
}

impl NodeNet {
    /// Opens the endpoint.
    ///
    /// # Errors
    /// [`BindError`] when the options contradict each other or the address is taken.
    pub async fn bind(options: NodeNetOptions) -> Result<Arc<Self>, BindError> {
        Self::open(options).await
    }

    #[boxed]
    async fn open(mut options: NodeNetOptions) -> Result<Arc<Self>, BindError> {
        options.validate()?;
        let (members, connections) = (Arc::<Members>::default(), Arc::<Connections>::default());
        let (resolver, paths) = (Resolver::default(), Arc::<AdvertisedFirst>::default());
        resolve_own_names(&options, &resolver).await;
        // `0.0.0.0` alone would be deaf at an advertised IPv6 address.
        if options.listen.ip().is_unspecified()
            && advertised(&options, &resolver).iter().any(SocketAddr::is_ipv6)
        {
            options.listen.set_ip(Ipv6Addr::UNSPECIFIED.into());
        }
        let certificate = RelayCertificate::default();
        let (endpoint, standby) =
            open_endpoint(&options, &members, &connections, &paths, &certificate).await?;
        let dialer = Arc::new(Dialer {
            endpoint: endpoint.clone(),
            standby,
            certificate,
            paths,
            relay: endpoint::relay_url(&options.reach)?,
            overrides_relays: false,
            config: endpoint::transport_config(&options.timings, endpoint::Side::Dials)?,
            timings: options.timings.clone(),
            connections: Arc::clone(&connections),
            members: Arc::clone(&members),
            identity: Identity::Node(options.node),
            hints: Mutex::default(),
            resolver,
        });
        Ok(Arc::new(Self {
            transport: Arc::new(PeerTransport::new(options.node, Arc::clone(&dialer))),
            batchers: Batchers::new(Arc::clone(&dialer)),
            quiet_config: endpoint::quiet_config(&endpoint, &options.timings)?,
            nodes: Mutex::default(),
            cookies: Arc::new(Keyring::new(options.cookie.clone())),
            rate_limiter: Arc::default(),
            memory: Default::default(),
            serving: AtomicBool::new(false),
            alive: watch::Sender::new(()),
            options,
            endpoint,
            members,
            connections,
            dialer,
        }))
    }

    /// The node's id and key, and the addresses that it advertises: those of the options, else the
    /// socket's own, or the machine's when it listens on all of them; then its host names and
    /// its relay. The sockets include those to which the names currently resolve.
    pub fn record(&self) -> NodeRecord {
        let sockets = self.addresses().into_iter().map(|address| address.to_string());
        let names = host_names::from_addresses(&self.options.advertise);
        let relay = self.dialer.relay.iter().map(ToString::to_string);
        NodeRecord {
            id: self.options.node,
            endpoint: endpoint::endpoint_key(self.endpoint.id()),
            addresses: sockets.take(ADDRESSES_PER_PEER_MAX).chain(names).chain(relay).collect(),
        }
    }

    /// The sockets that it listens on, with the ports that were chosen.
    pub fn bound_addresses(&self) -> Vec<SocketAddr> {
        self.endpoint.bound_sockets()
    }

    fn addresses(&self) -> Vec<SocketAddr> {
        let advertised = advertised(&self.options, &self.dialer.resolver);
        if !advertised.is_empty() {
            return advertised;
        }
        let bound = self.bound_addresses();
        if bound.iter().all(|address| !address.ip().is_unspecified()) {
            return bound;
        }
        let found: Vec<SocketAddr> = self.endpoint.addr().ip_addrs().copied().collect();
        let public: Vec<SocketAddr> =
            found.iter().filter(|address| !address.ip().is_loopback()).copied().collect();
        match (public.is_empty(), found.is_empty()) {
            (false, _) => public,
            (true, false) => found,
            // None found yet: loopback at least works on this machine.
            (true, true) => bound.iter().map(|address| loopback(*address)).collect(),
        }
    }

    /// Warns if other machines may not reach the node at the addresses that it advertises.
    fn check_addresses(&self) {
        let (addresses, listen) = (self.addresses(), self.options.listen);
        let is_local = addresses.iter().all(|address| address.ip().is_loopback());
        let is_other_family = |bound: &SocketAddr| {
            addresses.iter().all(|address| address.is_ipv4() != bound.is_ipv4())
        };
        if (is_local && listen.ip().is_unspecified() && self.options.reach == Reach::Lan)
            || self.bound_addresses().iter().all(is_other_family)
        {
            tracing::warn!(
                %listen, ?addresses,
                "other machines cannot reach this node at its addresses; check `advertise`, and \
                 set `listen` to [::] for both IPv4 and IPv6"
            );
        }
        if PeerAddress::from(&self.record()).sockets().count() < addresses.len() {
            tracing::warn!(
                ?addresses,
                "too many addresses to advertise (ADDRESSES_PER_PEER_MAX); choose with `advertise`"
            );
        }
    }

    /// Sets the cluster that the node belongs to.
    pub fn set_cluster(&self, cluster: ClusterId) {
        self.members.set_cluster(cluster);
    }

    /// Adds addresses at which to try members: their records may date from before they moved.
    pub fn look_also_at(&self, peers: &[PeerAddress]) {
        peers.iter().for_each(|peer| self.dialer.look_also_at(peer.clone()));
    }

    /// Limits what each ticket may ask, on connections that are opened afterwards.
    pub fn set_rate_limits(&self, limits: RateLimits) {
        self.rate_limiter.set_limits(limits);
    }

    /// Counts the memory of clients' requests in an account. Call it before serving.
    #[doc(hidden)]
    pub fn set_memory_account(&self, account: Arc<MemoryAccount>) {
        self.memory.get_or_init(|| account);
    }

    /// How many requests the rate limits have refused.
    pub fn rate_limited(&self) -> RateLimited {
        self.rate_limiter.refused()
    }

    /// Whether a connection with the node goes through a relay.
    pub fn is_relayed(&self, node: NodeId) -> bool {
        let endpoint = self.nodes.lock().get(&node).copied();
        endpoint.is_some_and(|endpoint| self.connections.is_relayed(endpoint))
    }

    /// Replaces the list of members, which may include this node: the keys that may connect as
    /// members, and their addresses. Connections of removed members are closed.
    pub fn set_peers(&self, peers: Vec<NodeRecord>) {
        self.members.set_nodes(&peers);
        let nodes = peers.iter().map(|peer| (peer.id, peer.endpoint)).collect();
        let before = std::mem::replace(&mut *self.nodes.lock(), nodes);
        self.transport.set_peers(&peers);
        // A member may also be connected as a client, with all rights. Other clients have grants.
        let is_gone = |peer, protocol: Protocol| {
            let was_member = before.values().any(|endpoint| *endpoint == peer);
            self.members.node_of(peer).is_none() && (protocol.is_members_only() || was_member)
        };
        let reason = "the caller is no longer a member";
        self.connections.close_where(is_gone, CloseCode::NotMember, reason);
    }

    /// The transport for messages to members.
    pub fn transport(&self) -> Arc<dyn Transport> {
        let transport: Arc<PeerTransport> = Arc::clone(&self.transport);
        transport
    }

    /// Starts to accept connections: messages of members go to `peers`, batches of clients and
    /// joining processes to `requests`. Further calls change nothing.
    pub fn serve(&self, peers: Arc<dyn PeerHandler>, requests: Arc<dyn RequestHandler>) {
        if self.serving.swap(true, Ordering::AcqRel) {
            return;
        }
        self.check_addresses();
        let server = Arc::new(Server {
            endpoint: self.endpoint.clone(),
            quiet_config: Arc::clone(&self.quiet_config),
            members: Arc::clone(&self.members),
            connections: Arc::clone(&self.connections),
            transport: Arc::clone(&self.transport),
            cookies: Arc::clone(&self.cookies),
            refusal_log: LogLimit::default(),
            timings: self.options.timings.clone(),
            budgets: Budgets::new(self.options.inbound_bytes_max, self.options.connections_max),
            peers,
            requests,
            limits: Limits::new(self.options.connections_max),
            rate_limiter: Arc::clone(&self.rate_limiter),
            window_budget: Budget::new(self.options.inbound_bytes_max.min(CLIENTS_WINDOW_BYTES)),
            memory: self.memory.get().cloned(),
        });
        runtime::spawn(server.run(self.dialer.standby.clone(), self.alive.subscribe()));
        let (transport, stop) = (Arc::clone(&self.transport), self.alive.subscribe());
        runtime::spawn(keep_connected(self.endpoint.clone(), transport, stop));
        if let Some(relay) = self.dialer.relay.clone() {
            runtime::spawn(endpoint::watch_relay(
                self.endpoint.clone(),
                relay,
                self.dialer.certificate.clone(),
                self.alive.subscribe(),
            ));
        }
        let names = host_names::from_addresses(&self.options.advertise);
        if !names.is_empty() {
            runtime::spawn(keep_resolving(Arc::clone(&self.dialer), names, self.alive.subscribe()));
        }
    }

    /// Asks a member to add this node to the cluster.
    ///
    /// # Errors
    /// See [`JoinError`]. Joining is idempotent.
    pub async fn join(
        &self,
        peer: &PeerAddress,
        request: JoinRequest,
        timeout: Duration,
    ) -> Result<JoinReply, JoinError> {
        for cookie in self.cookies.accepted() {
            match ask_to_join(&self.dialer, cookie, peer, &request, timeout).await {
                Err(JoinError::CookieMismatch) => {}
                answer => return answer,
            }
        }
        Err(JoinError::CookieMismatch)
    }

    /// Sends a client's request to a member, with all rights.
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

    /// Issues a grant for a ticket; it never expires when `ttl_ms` is `None`. A shorter life limits
    /// what a leaked ticket can do; a longer one spares its holder new tickets.
    ///
    /// # Errors
    /// [`ClusterUnknown`] before [`NodeNet::set_cluster`].
    pub fn issue_grant(
        &self,
        rights: Rights,
        ttl_ms: Option<u64>,
    ) -> Result<Grant, ClusterUnknown> {
        let cluster = self.members.cluster().ok_or(ClusterUnknown)?;
        Ok(Grant::issue(&self.options.cookie, cluster, rights, ttl_ms))
    }

    /// Returns the grant of a named ticket, once the node belongs to a cluster.
    pub fn named_grant(&self, ticket: &TicketRecord) -> Option<Grant> {
        Some(Grant::named(&self.options.cookie, self.members.cluster()?, ticket))
    }

    /// Also accepts the tickets of another cookie, and joins with it. Only the first call counts.
    pub fn set_secondary_cookie(&self, cookie: Cookie) {
        self.cookies.secondary.get_or_init(|| cookie);
    }

    /// Returns the fingerprints of the cookies, and who uses the secondary one.
    pub fn cookie_report(&self) -> CookieReport {
        self.cookies.report()
    }

    /// Whether a connection with the node is open, in either direction; always for this node.
    pub fn peer_online(&self, node: NodeId) -> bool {
        let endpoint = self.nodes.lock().get(&node).copied();
        node == self.options.node
            || endpoint.is_some_and(|endpoint| self.connections.is_open(endpoint))
    }

    /// The endpoint's counters and open connections.
    pub fn metrics(&self) -> NetMetrics {
        let mut metrics =
            self.connections.metrics(|endpoint| self.members.node_of(endpoint).is_some());
        let peers = self.transport.peers().into_iter();
        metrics.peers = peers
            .map(|(node, address)| {
                let endpoint = address.endpoint;
                let online = self.connections.is_open(endpoint);
                PeerMetrics { node, endpoint, online, rtt_us: self.connections.rtt_us(endpoint) }
            })
            .collect();
        metrics
    }

    /// Tells every peer that the node is stopping and closes all connections. The port is released
    /// once the last clone of this handle is dropped. Requests in flight fail.
    pub async fn close(&self) {
        self.close_connections();
        endpoint::close(&self.endpoint).await;
    }

    fn close_connections(&self) {
        self.transport.close();
        self.batchers.close();
        self.connections.close_where(|_, _| true, CloseCode::Shutdown, "the node is stopping");
    }
}

impl Drop for NodeNet {
    /// Connections stay open as long as both ends answer; a handle that is dropped without
    /// [`NodeNet::close`] must not leave them behind.
    fn drop(&mut self) {
        self.close_connections();
    }
}

async fn open_endpoint(
    options: &NodeNetOptions,
    members: &Arc<Members>,
    connections: &Arc<Connections>,
    paths: &Arc<AdvertisedFirst>,
    certificate: &RelayCertificate,
) -> Result<(Endpoint, Standby), BindError> {
    let NodeNetOptions { secret, listen, reach, timings, .. } = options.clone();
    let (roots, relay) = (endpoint::trusted_roots(&reach).await, endpoint::relay_url(&reach)?);
    let roots = certificate.observe(roots, relay.clone());
    let (members, connections) = (Arc::clone(members), Arc::clone(connections));
    let gate = MembershipGate { members, connections, logged: Arc::default() };
    let paths = Arc::clone(paths);
    let builder = move || {
        let alpns = Protocol::ALL.iter().map(|protocol| protocol.alpn().to_vec()).collect();
        endpoint::builder(&secret, listen, &reach, &timings, &roots, Arc::clone(&paths))
            .map(|builder| builder.alpns(alpns).hooks(gate.clone()))
    };
    let endpoint = endpoint::bind_when_free(&builder, listen).await?;
    let standby = Standby::start(&endpoint, relay, builder);
    Ok((endpoint, standby))
}

async fn resolve_own_names(options: &NodeNetOptions, resolver: &Resolver) {
    let names = host_names::from_addresses(&options.advertise);
    for (name, found) in names.iter().zip(resolver.resolve(&names, OWN_NAMES_WAIT).await) {
        if found.addresses.is_empty() {
            tracing::warn!(name, error = found.error, "an advertised name does not resolve yet");
        }
    }
}

/// Returns the sockets in `advertise`, and those to which its names last resolved.
fn advertised(options: &NodeNetOptions, resolver: &Resolver) -> Vec<SocketAddr> {
    let given = options.advertise.iter().copied();
    let mut advertised: Vec<SocketAddr> = given.filter(|address| !is_piece(address)).collect();
    let names = host_names::from_addresses(&options.advertise);
    for resolved in names.iter().flat_map(|name| resolver.known(name)) {
        // Many hosts resolve their own name to a loopback address.
        let is_usable = !resolved.ip().is_loopback() || options.reach == Reach::Loopback;
        advertised.extend((is_usable && !advertised.contains(&resolved)).then_some(resolved));
    }
    advertised
}

fn loopback(mut address: SocketAddr) -> SocketAddr {
    address.set_ip(match address {
        SocketAddr::V4(_) => std::net::Ipv4Addr::LOCALHOST.into(),
        SocketAddr::V6(_) => std::net::Ipv6Addr::LOCALHOST.into(),
    });
    address
}

async fn keep_connected(
    endpoint: Endpoint,
    transport: Arc<PeerTransport>,
    mut stop: watch::Receiver<()>,
) {
    while !endpoint.is_closed() {
        transport.ensure_connected();
        // The channel changes only when the node is dropped.
        if runtime::timeout(KEEP_CONNECTED_INTERVAL, stop.changed()).await.is_ok() {
            return;
        }
    }
}

async fn keep_resolving(dialer: Arc<Dialer>, names: Vec<String>, mut stop: watch::Receiver<()>) {
    // The channel changes only when the node is dropped.
    while runtime::timeout(OWN_NAMES_INTERVAL, stop.changed()).await.is_err() {
        dialer.resolver.resolve(&names, Duration::ZERO).await;
    }
}
