//! Server of inbound connections: admission, limits, and dispatch by protocol.

use std::sync::Arc;

use aspen_core::runtime::memory::Budget;
use aspen_core::runtime::trace::LogLimit;
use aspen_core::{Caller, NodeId, PeerHandler, RequestHandler, runtime};
use bytes::Bytes;
use iroh::Endpoint;
use iroh::endpoint::{Connection, Incoming, ServerConfig};
use irpc::WithChannels;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use crate::access::hello::{Admitted, Refusal, receive_hello};
use crate::access::join::receive_join;
use crate::access::keyring::Keyring;
use crate::access::members::Members;
use crate::connection::addressee;
use crate::connection::close::{CloseCode, close};
use crate::connection::endpoint::endpoint_key;
use crate::connection::liveness::QUIET_ALPN;
use crate::connection::receive_window;
use crate::connection::registry::Connections;
use crate::connection::standby::Standby;
use crate::node::call_service;
use crate::node::client_connection::ClientConnection;
use crate::node::peer_transport::PeerTransport;
use crate::node::rate_limit::RateLimiter;
use crate::node::streams::serve_streams;
use crate::node::ticket_quota::TicketQuotas;
use crate::protocol::{ClientService, PeerMessage, PeerService, Protocol};
use crate::{NetTimings, RateLimits};

/// How many handshakes of members may run at a time, and again of others. Further connections are
/// refused, which their callers see at once. A handshake costs CPU, so more would only make all of
/// them time out.
const HANDSHAKES_MAX: usize = 256;

/// How many joins may run at a time, including those of peers that have not proved the cookie yet.
const JOINS_MAX: usize = 16;

/// The state that all inbound connections share.
pub(crate) struct Server {
    pub(crate) endpoint: Endpoint,
    pub(crate) quiet_config: Arc<ServerConfig>,
    pub(crate) members: Arc<Members>,
    pub(crate) connections: Arc<Connections>,
    pub(crate) transport: Arc<PeerTransport>,
    pub(crate) cookies: Arc<Keyring>,
    pub(crate) timings: NetTimings,
    pub(crate) budgets: Budgets,
    pub(crate) peers: Arc<dyn PeerHandler>,
    pub(crate) requests: Arc<dyn RequestHandler>,
    pub(crate) limits: Limits,
    pub(crate) rate_limiter: Arc<RateLimiter>,
    pub(crate) window_budget: Budget,
    pub(crate) memory: Option<Arc<aspen_core::runtime::memory::MemoryAccount>>,
    pub(crate) refusal_log: LogLimit,
}

/// Budgets for the bytes of requests in memory, one per protocol, so that neither clients nor bulk
/// transfers that use up theirs delay heartbeats.
pub(crate) struct Budgets {
    consensus: Budget,
    bulk: Budget,
    client: Budget,
    tickets: TicketQuotas,
}

impl Budgets {
    /// `bytes_max` for each.
    pub(crate) fn new(bytes_max: usize, connections_max: usize) -> Self {
        let budget = || Budget::new(bytes_max);
        let client = budget();
        let tickets = TicketQuotas::new(connections_max, client.clone());
        Self { consensus: budget(), bulk: budget(), client, tickets }
    }
}

/// Limits on what may run at a time.
pub(crate) struct Limits {
    handshakes: Arc<Semaphore>,
    member_handshakes: Arc<Semaphore>,
    connections: Arc<Semaphore>,
    joins: Arc<Semaphore>,
}

impl Limits {
    /// The limits of one endpoint.
    pub(crate) fn new(connections_max: usize) -> Self {
        let semaphore =
            |permits: usize| Arc::new(Semaphore::new(permits.min(Semaphore::MAX_PERMITS)));
        Self {
            handshakes: semaphore(HANDSHAKES_MAX),
            member_handshakes: semaphore(HANDSHAKES_MAX),
            connections: semaphore(connections_max),
            joins: semaphore(JOINS_MAX),
        }
    }

    /// The clients that return to a restarted node must not keep its peers from reaching it.
    fn start_handshake(&self, offered: &[Bytes]) -> Option<OwnedSemaphorePermit> {
        let mut protocols = offered.iter().filter_map(|alpn| Protocol::from_alpn(alpn));
        let is_member = protocols.any(Protocol::is_members_only);
        let permits = if is_member { &self.member_handshakes } else { &self.handshakes };
        Arc::clone(permits).try_acquire_owned().ok()
    }
}

impl Server {
    /// Accepts connections until the endpoint closes or the sender of `stop` is dropped.
    pub(crate) async fn run(self: Arc<Self>, mut standby: Standby, mut stop: watch::Receiver<()>) {
        loop {
            let incoming = tokio::select! {
                biased;
                _ = stop.changed() => return,
                incoming = self.endpoint.accept() => incoming,
                incoming = standby.accept() => Some(incoming),
            };
            let Some(incoming) = incoming else { return };
            let Some(offered) = addressee::offered_to(&incoming, self.endpoint.id()) else {
                incoming.ignore();
                continue;
            };
            let is_quiet = offered.iter().any(|protocol| protocol == QUIET_ALPN);
            let Some(permit) = self.limits.start_handshake(&offered) else {
                self.connections.count_rejected();
                incoming.refuse();
                continue;
            };
            let server = Arc::clone(&self);
            runtime::spawn(async move {
                let connection = server.handshake(incoming, is_quiet).await;
                drop(permit);
                if let Some(connection) = connection {
                    server.serve(connection, is_quiet).await;
                }
            });
        }
    }

    async fn handshake(&self, incoming: Incoming, is_quiet: bool) -> Option<Connection> {
        let accepting = match is_quiet {
            true => incoming.accept_with(Arc::clone(&self.quiet_config)).ok()?,
            false => incoming.accept().ok()?,
        };
        match runtime::timeout(self.timings.handshake_timeout(), accepting).await {
            Ok(Ok(connection)) => Some(connection),
            Ok(Err(error)) => {
                tracing::debug!(error = %format_args!("{error:#}"), "handshake failed");
                None
            }
            Err(_) => None,
        }
    }

    async fn serve(&self, connection: Connection, is_quiet: bool) {
        let Some(protocol) = Protocol::from_alpn(connection.alpn()) else { return };
        if protocol.is_members_only() {
            self.connections.track(&connection, protocol);
            return self.serve_peer(&connection, protocol).await;
        }
        // Members do not count: clients must not be able to lock them out.
        let Ok(_permit) = self.limits.connections.try_acquire() else {
            self.connections.count_rejected();
            return close(&connection, CloseCode::Busy, "too many connections");
        };
        self.connections.track(&connection, protocol);
        if protocol == Protocol::Join {
            self.serve_join(&connection).await;
        } else {
            self.serve_client(&connection, is_quiet).await;
        }
    }

    /// Waits for the hello within the deadline; closes the connection otherwise.
    async fn admit(&self, connection: &Connection, is_quiet: bool) -> Option<Admitted> {
        let Self { members, cookies, requests, budgets, .. } = self;
        let timeout_ms = is_quiet.then_some(self.timings.idle_timeout_ms);
        let hello =
            receive_hello(connection, members, cookies, requests, &budgets.tickets, timeout_ms);
        let (code, reason) = match runtime::timeout(self.timings.handshake_timeout(), hello).await {
            Ok(Ok(admitted)) => return Some(admitted),
            Ok(Err(refusal)) => (refusal.code, refusal.reason),
            // Not `Denied`, which a caller on a stalled link would take as final.
            Err(_) => (CloseCode::Busy, "no hello in time".to_owned()),
        };
        self.connections.count_rejected();
        if let Some(suppressed) = self.refusal_log.admit() {
            tracing::info!(%reason, suppressed, "refused a connection");
        }
        close(connection, code, &reason);
        None
    }

    async fn serve_peer(&self, connection: &Connection, protocol: Protocol) {
        if self.admit(connection, false).await.is_none() {
            return;
        }
        let Some(from) = self.members.node_of(endpoint_key(connection.remote_id())) else {
            return close(connection, CloseCode::NotMember, "no longer a member");
        };
        receive_window::widen_for_member(connection);
        self.transport.end_pause(from);
        let budget = match protocol {
            Protocol::Bulk => &self.budgets.bulk,
            _ => &self.budgets.consensus,
        };
        let handler = Arc::clone(&self.peers);
        serve_streams::<PeerService, _, _>(connection, budget, move |message| {
            answer_peer(Arc::clone(&handler), from, message)
        })
        .await;
    }

    async fn serve_client(&self, connection: &Connection, is_quiet: bool) {
        let Some(admitted) = self.admit(connection, is_quiet).await else { return };
        let quota = admitted.quota.as_deref();
        let _window = receive_window::widen_for_client(
            connection,
            &self.window_budget,
            quota.map(|it| &it.windows),
        );
        let endpoint = endpoint_key(connection.remote_id());
        let secondary = admitted.ticket.filter(|_| admitted.is_secondary);
        let _use = secondary.map(|ticket| self.cookies.track(ticket, connection));
        let (operations_per_s, bytes_per_s) =
            admitted.named.as_ref().map(|named| named.rate_limits()).unwrap_or_default();
        let own = RateLimits { operations_per_s, bytes_per_s };
        let client = Arc::new(ClientConnection {
            caller: Caller { endpoint, rights: admitted.rights, expires_ms: admitted.expires_ms },
            connection: connection.clone(),
            connections: Arc::clone(&self.connections),
            transport: Arc::clone(&self.transport),
            handler: admitted.named.clone().map_or(self.requests.clone(), |named| named),
            budget: admitted.ticket.and_then(|ticket| self.rate_limiter.budget(ticket, own)),
            memory: self.memory.clone(),
        });
        let serving = serve_streams::<ClientService, _, _>(
            connection,
            quota.map_or(&self.budgets.client, |it| &it.inbound),
            move |message| Arc::clone(&client).answer(message),
        );
        let Some(named) = admitted.named else { return serving.await };
        tokio::select! {
            biased;
            ended = named.ended() => drop(Refusal::from(ended).closing(connection)),
            () = serving => {}
        }
    }

    async fn serve_join(&self, connection: &Connection) {
        let Ok(_permit) = self.limits.joins.try_acquire() else {
            self.connections.count_rejected();
            return close(connection, CloseCode::Busy, "too many joins; try again");
        };
        // A node that knew only the secondary cookie would refuse the tickets that this one issues.
        let (cookie, timeout) = (&self.cookies.primary, self.timings.handshake_timeout());
        if let Err(refusal) =
            receive_join(connection, cookie, self.requests.as_ref(), timeout).await
        {
            self.connections.count_rejected();
            tracing::warn!(reason = refusal.reason, "refused a process that asked to join");
            close(connection, refusal.code, &refusal.reason);
        }
    }
}

async fn answer_peer(handler: Arc<dyn PeerHandler>, from: NodeId, message: PeerMessage) {
    match message {
        PeerMessage::Peer(WithChannels { inner, tx, .. }) => {
            // The peer may have stopped waiting.
            let _ = tx.send(call_service::answer(&*handler, from, inner.0).await).await;
        }
        PeerMessage::Calls(WithChannels { rx, tx, .. }) => {
            call_service::serve_calls(handler, from, rx, tx).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_cannot_use_up_the_handshakes_of_members() {
        let limits = Limits::new(1);
        let start = |protocol: Protocol| limits.start_handshake(&[protocol.alpn().into()]);
        let running = Vec::from_iter(std::iter::from_fn(|| start(Protocol::Client)));
        assert_eq!(running.len(), HANDSHAKES_MAX);
        assert!(start(Protocol::Join).is_none());
        assert!(start(Protocol::Consensus).is_some() && start(Protocol::Bulk).is_some());
    }
}
