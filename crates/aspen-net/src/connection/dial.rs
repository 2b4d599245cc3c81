//! Outbound connections: the handshake and the hello, within a deadline.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{EndpointKey, runtime};
use futures_util::StreamExt;
use futures_util::future::select_ok;
use futures_util::stream::FuturesUnordered;
use iroh::endpoint::{
    ConnectError, ConnectOptions, ConnectingError, Connection, ConnectionError, QuicTransportConfig,
};
use iroh::{Endpoint, EndpointAddr, EndpointId, RelayUrl, TransportAddr, Watcher};
use parking_lot::Mutex;

use crate::access::hello::{Credential, Hello, Identity, say_hello};
use crate::access::members::Members;
use crate::connection::addressee;
use crate::connection::close::{CloseCode, close_cause};
use crate::connection::deadline::{deadline_after, within};
use crate::connection::endpoint::parse_relay_url;
use crate::connection::liveness::QUIET_ALPN;
use crate::connection::paths::AdvertisedFirst;
use crate::connection::registry::Connections;
use crate::connection::relay_certificate::RelayCertificate;
use crate::connection::resolver::Resolver;
use crate::connection::standby::Standby;
use crate::protocol::Protocol;
use crate::{ADDRESSES_PER_PEER_MAX, CallError, NetTimings, PeerAddress};

/// How many handshakes one attempt tries when a process answers that does not know [`addressee`].
/// The peer itself may win the next race.
const HANDSHAKES_PER_ATTEMPT_MAX: usize = 4;

/// How many attempts of one dial run at a time.
const DIAL_ATTEMPTS_MAX: usize = 8;

/// Opens the connections of one endpoint.
#[derive(Debug)]
pub(crate) struct Dialer {
    pub(crate) endpoint: Endpoint,
    pub(crate) standby: Standby,
    pub(crate) paths: Arc<AdvertisedFirst>,
    pub(crate) relay: Option<RelayUrl>,
    pub(crate) certificate: RelayCertificate,
    /// Whether peers are first tried at `relay` instead of the relays that they name.
    pub(crate) overrides_relays: bool,
    pub(crate) config: QuicTransportConfig,
    pub(crate) timings: NetTimings,
    pub(crate) connections: Arc<Connections>,
    pub(crate) members: Arc<Members>,
    pub(crate) identity: Identity,
    /// Addresses at which to try a key, beside those that the caller knows.
    pub(crate) hints: Mutex<BTreeMap<EndpointKey, PeerAddress>>,
    pub(crate) resolver: Resolver,
}

/// A connection that could not be opened.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DialError {
    /// No process with that key answers at its addresses.
    #[error("{0}")]
    Unreachable(String),
    /// The peer does not list this node as a member.
    #[error("{0}")]
    NotMember(String),
    /// The peer does not accept this process's credential.
    #[error("{0}")]
    Denied(String),
}

impl DialError {
    fn unreachable(detail: impl std::fmt::Display) -> Self {
        Self::Unreachable(detail.to_string())
    }

    /// The error for a peer that is no longer wanted.
    pub(crate) fn closed() -> Self {
        Self::unreachable("the endpoint or peer is closed")
    }

    /// The error that a closed connection's reason stands for, or `otherwise` when it has none.
    pub(crate) fn from_closed(connection: &Connection, otherwise: &str) -> Self {
        match close_cause(connection) {
            Some((CloseCode::NotMember, reason)) => Self::NotMember(reason),
            Some((CloseCode::Denied, reason)) => Self::Denied(reason),
            Some((_, reason)) => Self::Unreachable(reason),
            None => Self::unreachable(otherwise),
        }
    }
}

impl From<DialError> for CallError {
    fn from(error: DialError) -> Self {
        match error {
            DialError::Unreachable(detail) => Self::Unreachable(detail),
            DialError::NotMember(reason) | DialError::Denied(reason) => Self::Denied(reason),
        }
    }
}

impl Dialer {
    /// Connects and authenticates. `peer` returns its current addresses, or `None` to give up. Also
    /// returns the silence after which the peer counts as dead, if the connection is quiet.
    pub(crate) async fn dial(
        &self,
        peer: impl Fn() -> Option<PeerAddress>,
        protocol: Protocol,
    ) -> Result<(Connection, Option<Duration>), DialError> {
        let timeout = self.timings.dial_timeout();
        let connection = self.connect(peer, protocol, timeout).await?;
        let hello = self.hello(&connection)?;
        let silence_max = runtime::timeout(timeout, say_hello(&connection, &hello))
            .await
            .map_err(|_| DialError::unreachable("connected, but authentication timed out"))?
            .map_err(|error| DialError::from_closed(&connection, &error.to_string()))?;
        self.connections.track(&connection, protocol);
        Ok((connection, silence_max.map(|asked| asked.min(self.timings.silence_max()))))
    }

    /// Connects without a hello. A new attempt starts after each connect timeout, to find a peer
    /// that has restarted or moved. The earlier ones continue, in case it is merely far away.
    pub(crate) async fn connect(
        &self,
        peer: impl Fn() -> Option<PeerAddress>,
        protocol: Protocol,
        timeout: Duration,
    ) -> Result<Connection, DialError> {
        let deadline = deadline_after(timeout);
        let mut attempts = FuturesUnordered::new();
        loop {
            let peer = peer().ok_or_else(DialError::closed)?;
            if runtime::now() >= deadline {
                return Err(self.timed_out(&peer));
            }
            if attempts.len() < DIAL_ATTEMPTS_MAX {
                attempts.push(self.attempt(peer, protocol, attempts.len()));
            }
            let next_start = deadline_after(self.timings.connect_timeout()).min(deadline);
            if let Some(Some(result)) = within(next_start, attempts.next()).await {
                return result;
            }
        }
    }

    async fn attempt(
        &self,
        peer: PeerAddress,
        protocol: Protocol,
        earlier_attempts: usize,
    ) -> Result<Connection, DialError> {
        let mut address = self.address_of(&peer).await?;
        // The peer may not be connected to this process's relay at all.
        if self.overrides_relays
            && earlier_attempts == 1
            && let Some(relay) = relay_of(&peer)
        {
            address = address.with_relay_url(relay);
        }
        self.paths.set(&address);
        for _ in 0..HANDSHAKES_PER_ATTEMPT_MAX {
            let mut handshakes = Vec::new();
            for endpoint in self.standby.online().into_iter().chain([self.endpoint.clone()]) {
                handshakes.push(Box::pin(self.handshake(endpoint, address.clone(), protocol)));
            }
            match select_ok(handshakes).await {
                Ok((connection, _)) => return Ok(connection),
                Err(error) if is_failed_handshake(&error) => {
                    tracing::debug!(error = %format_args!("{error:#}"), "handshake failed");
                }
                Err(error) if is_timeout(&error) => return Err(self.timed_out(&peer)),
                Err(error) => {
                    let tried = self.tried(&peer);
                    return Err(DialError::Unreachable(format!("{error:#} at {tried}")));
                }
            }
        }
        let tried = self.tried(&peer);
        Err(DialError::Unreachable(format!(
            "the handshake failed at {tried}; another node may have taken over an address, or the \
             node's version is too old"
        )))
    }

    /// Tries the peer at these addresses too, instead of those of an earlier call.
    pub(crate) fn look_also_at(&self, peer: PeerAddress) {
        self.hints.lock().insert(peer.endpoint, peer);
    }

    /// Returns every address at which to try the peer, or the reason why there is none.
    async fn address_of(&self, peer: &PeerAddress) -> Result<EndpointAddr, DialError> {
        let id = EndpointId::from_bytes(peer.endpoint.as_bytes())
            .map_err(|_| DialError::unreachable("the peer's key is not an Ed25519 key"))?;
        if id == self.endpoint.id() {
            return Err(DialError::unreachable("that is this process itself"));
        }
        self.resolver.resolve(&self.names(peer), self.timings.connect_timeout() / 2).await;
        let sockets = self.sockets(peer).into_iter().map(TransportAddr::Ip);
        let relays = self.relays(peer).into_iter().map(TransportAddr::Relay);
        let address = EndpointAddr::from_parts(id, sockets.chain(relays));
        if !address.is_empty() {
            return Ok(address);
        }
        Err(DialError::Unreachable(match (self.unresolved(peer), peer.relay()) {
            (Some(unresolved), _) => unresolved,
            (None, Some(relay)) => {
                format!("the peer is reachable only via relay {relay}, but no relay is in use")
            }
            (None, None) => "no address of the peer is known".to_owned(),
        }))
    }

    /// Returns the peer's addresses, and its hint if it has one.
    fn with_hint(&self, peer: &PeerAddress) -> Vec<PeerAddress> {
        self.hints.lock().get(&peer.endpoint).into_iter().chain([peer]).cloned().collect()
    }

    fn names(&self, peer: &PeerAddress) -> Vec<String> {
        let names: BTreeSet<_> = self.with_hint(peer).iter().flat_map(PeerAddress::names).collect();
        names.into_iter().collect()
    }

    /// Returns the peer's sockets, including those to which its names last resolved.
    fn sockets(&self, peer: &PeerAddress) -> BTreeSet<SocketAddr> {
        let sources = self.with_hint(peer);
        let given = sources.iter().flat_map(|source| source.sockets().take(ADDRESSES_PER_PEER_MAX));
        let resolved = self.names(peer).into_iter().flat_map(|name| self.resolver.known(&name));
        given.chain(resolved).collect()
    }

    /// An endpoint without a relay uses none. A peer that names none may share this endpoint's.
    fn relays(&self, peer: &PeerAddress) -> BTreeSet<RelayUrl> {
        let Some(own) = &self.relay else { return BTreeSet::new() };
        let named: BTreeSet<_> = self.with_hint(peer).iter().filter_map(relay_of).collect();
        if named.is_empty() || self.overrides_relays { [own.clone()].into() } else { named }
    }

    async fn handshake(
        &self,
        endpoint: Endpoint,
        address: EndpointAddr,
        protocol: Protocol,
    ) -> Result<Connection, ConnectError> {
        let mut extra = vec![addressee::alpn(address.id)];
        let is_client = matches!(self.identity, Identity::Client { .. });
        extra.extend(is_client.then(|| QUIET_ALPN.to_vec()));
        let options = ConnectOptions::new()
            .with_transport_config(self.config.clone())
            .with_additional_alpns(extra);
        let connecting = endpoint.connect_with_opts(address, protocol.alpn(), options).await?;
        Ok(connecting.await?)
    }

    fn hello(&self, connection: &Connection) -> Result<Hello, DialError> {
        match &self.identity {
            Identity::Client { cluster, grant } => {
                let credential = match grant {
                    None => Credential::Nothing,
                    Some(grant) => Credential::Grant {
                        claims: grant.claims.clone(),
                        proof: grant.proof(connection),
                    },
                };
                Ok(Hello { cluster: *cluster, credential })
            }
            Identity::Node(node) => {
                let cluster = self.members.cluster();
                let cluster = cluster
                    .ok_or_else(|| DialError::unreachable("this node belongs to no cluster yet"))?;
                Ok(Hello { cluster, credential: Credential::Member { node: *node } })
            }
        }
    }

    /// Describes a peer that is silent, with the likeliest cause.
    pub(crate) fn timed_out(&self, peer: &PeerAddress) -> DialError {
        self.silent(peer, &format!("within {} ms", self.timings.connect_timeout_ms))
    }

    pub(crate) fn silent(&self, peer: &PeerAddress, period: &str) -> DialError {
        let cause = self.unresolved(peer).or_else(|| self.relay_outage());
        let cause = cause.as_deref().unwrap_or("the node is down or has moved, or UDP is blocked");
        DialError::Unreachable(format!("no answer {period} at {} ({cause})", self.tried(peer)))
    }

    fn tried(&self, peer: &PeerAddress) -> String {
        let sockets = self.sockets(peer).into_iter().map(|socket| socket.to_string());
        let relays = self.relays(peer).into_iter().map(|relay| relay.to_string());
        sockets.chain(self.names(peer)).chain(relays).collect::<Vec<_>>().join(", ")
    }

    fn unresolved(&self, peer: &PeerAddress) -> Option<String> {
        let name =
            self.names(peer).into_iter().find(|name| self.resolver.known(name).is_empty())?;
        let error = self.resolver.error(&name);
        let reason = error.as_deref().unwrap_or("the resolver has not answered yet");
        Some(format!("cannot resolve {name}: {reason}"))
    }

    fn relay_outage(&self) -> Option<String> {
        let relay = self.relay.as_ref().filter(|_| self.standby.online().is_none())?;
        let status = self.endpoint.home_relay_status().get();
        let is_down = !status.iter().any(|status| status.is_connected());
        let why = self.certificate.rejection().map(|why| format!(": {why}")).unwrap_or_default();
        is_down.then(|| format!("no UDP path, and no connection to the relay {relay}{why}"))
    }
}

/// Returns the relay that a peer names.
pub(crate) fn relay_of(peer: &PeerAddress) -> Option<RelayUrl> {
    parse_relay_url(&peer.relay()?).ok()
}

fn is_timeout(error: &ConnectError) -> bool {
    let ConnectError::Connecting { source, .. } = error else { return false };
    matches!(source, ConnectingError::ConnectionError { source: ConnectionError::TimedOut, .. })
}

/// Whether a process answered but the handshake failed, as it does when its key is not the peer's.
fn is_failed_handshake(error: &ConnectError) -> bool {
    let ConnectError::Connecting { source, .. } = error else { return false };
    matches!(
        source,
        ConnectingError::ConnectionError { source: ConnectionError::TransportError(_), .. }
    )
}
