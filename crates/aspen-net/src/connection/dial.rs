//! Outbound connections: the handshake and the hello, within a deadline.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::{EndpointKey, runtime};
use iroh::endpoint::{
    ConnectError, ConnectOptions, ConnectingError, Connection, ConnectionError, QuicTransportConfig,
};
use iroh::{Endpoint, EndpointAddr, RelayUrl, TransportAddr};
use parking_lot::Mutex;

use crate::access::hello::{Credential, Hello, Identity, say_hello};
use crate::access::members::Members;
use crate::connection::close::{CloseCode, close_cause};
use crate::connection::endpoint::{endpoint_addr, endpoint_key};
use crate::connection::registry::Connections;
use crate::connection::resolver::Resolver;
use crate::protocol::Protocol;
use crate::{CallError, NetTimings, PeerAddress};

/// How many handshakes one dial tries when another process answers instead of the peer. The library
/// sends to every address that it ever knew of the peer and takes the first answer; when another
/// process has taken over an old address, the next try may reach the peer itself.
const HANDSHAKES_PER_DIAL_MAX: usize = 4;

/// Opens the connections of one endpoint.
#[derive(Debug)]
pub(crate) struct Dialer {
    pub(crate) endpoint: Endpoint,
    pub(crate) relay: Option<RelayUrl>,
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
    /// Connects and authenticates, within the connect timeout.
    pub(crate) async fn dial(
        &self,
        peer: &PeerAddress,
        protocol: Protocol,
    ) -> Result<Connection, DialError> {
        let attempt = async {
            let connection = self.connect(peer, protocol).await?;
            let hello = self.hello(&connection)?;
            match say_hello(&connection, &hello).await {
                Ok(()) => Ok(connection),
                Err(error) => Err(DialError::from_closed(&connection, &error.to_string())),
            }
        };
        let connection = runtime::timeout(self.timings.connect_timeout(), attempt)
            .await
            .map_err(|_| self.timed_out(peer))??;
        self.connections.track(&connection, protocol);
        Ok(connection)
    }

    /// Connects without a hello. The caller sets the deadline.
    pub(crate) async fn connect(
        &self,
        peer: &PeerAddress,
        protocol: Protocol,
    ) -> Result<Connection, DialError> {
        if peer.endpoint == endpoint_key(self.endpoint.id()) {
            return Err(DialError::unreachable("that is this process itself"));
        }
        let (address, unresolved) = self
            .address_of(peer)
            .await
            .ok_or_else(|| DialError::unreachable("the peer's key is not an Ed25519 key"))?;
        if address.is_empty() {
            let detail = match (unresolved, peer.relay()) {
                (Some(unresolved), _) => unresolved,
                (None, Some(relay)) => {
                    format!("the peer is reachable only via relay {relay}, but no relay is in use")
                }
                (None, None) => "no address of the peer is known".to_owned(),
            };
            return Err(DialError::Unreachable(detail));
        }
        let mut attempt = 1;
        loop {
            match self.handshake(address.clone(), protocol).await {
                Ok(connection) => return Ok(connection),
                Err(error) if attempt < HANDSHAKES_PER_DIAL_MAX && is_failed_handshake(&error) => {
                    attempt += 1;
                }
                Err(error) if is_timeout(&error) => return Err(self.timed_out(peer)),
                Err(error) => return Err(DialError::unreachable(format_args!("{error:#}"))),
            }
        }
    }

    /// Tries the peer at these addresses too, instead of those of an earlier call.
    pub(crate) fn look_also_at(&self, peer: PeerAddress) {
        self.hints.lock().insert(peer.endpoint, peer);
    }

    /// Returns every address at which to try the peer, and the reason if a name has none.
    async fn address_of(&self, peer: &PeerAddress) -> Option<(EndpointAddr, Option<String>)> {
        let relay = self.relay.as_ref();
        let hint = self.hints.lock().get(&peer.endpoint).cloned();
        let hinted = hint.iter().filter_map(|hint| endpoint_addr(hint, relay));
        let address = endpoint_addr(peer, relay)?.with_addrs(hinted.flat_map(|hint| hint.addrs));
        let names: Vec<String> = hint.iter().chain([peer]).flat_map(PeerAddress::names).collect();
        let found = self.resolver.resolve(&names, self.timings.connect_timeout() / 2).await;
        let unresolved = names.iter().zip(&found).find(|(_, found)| found.addresses.is_empty());
        let unresolved = unresolved.map(|(name, found)| {
            let reason = found.error.as_deref().unwrap_or("the resolver has not answered yet");
            format!("cannot resolve {name}: {reason}")
        });
        let resolved = found.into_iter().flat_map(|found| found.addresses).map(TransportAddr::Ip);
        Some((address.with_addrs(resolved), unresolved))
    }

    async fn handshake(
        &self,
        address: EndpointAddr,
        protocol: Protocol,
    ) -> Result<Connection, ConnectError> {
        let fallback = protocol.fallback().map(|earlier| earlier.alpn().to_vec());
        let options = ConnectOptions::new()
            .with_transport_config(self.config.clone())
            .with_additional_alpns(fallback.into_iter().collect());
        let connecting = self.endpoint.connect_with_opts(address, protocol.alpn(), options).await?;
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

    fn timed_out(&self, peer: &PeerAddress) -> DialError {
        let resolved = peer.names().into_iter().flat_map(|name| self.resolver.known(&name));
        let mut tried = peer.texts();
        for socket in resolved.map(|socket| socket.to_string()) {
            tried.extend((!tried.contains(&socket)).then_some(socket));
        }
        let (timeout_ms, tried) = (self.timings.connect_timeout_ms, tried.join(", "));
        DialError::unreachable(format_args!("no answer within {timeout_ms} ms at {tried}"))
    }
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
