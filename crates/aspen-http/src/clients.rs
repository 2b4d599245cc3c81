//! One client for each grant that callers present.
//!
//! Only a node can verify a grant, so a new one costs a handshake. Unverified grants have their
//! own limit, and never displace verified ones. All addresses come from the server's own ticket
//! and from the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_client::txn::Database;
use aspen_client::{Client, ClientOptions, Grant, PeerAddress, Ticket};
use aspen_core::runtime::{self, Instant};
use aspen_core::{ControlError, ControlRequest, KeyValueStore, ReadError, codec};
use aspen_layers::coordination::Coordinator;
use aspen_layers::time_series::TimeSeriesLayer;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, join_all};
use parking_lot::Mutex;

use crate::idempotency::Records;
use crate::kept_collections::KeptCollections;
use crate::limits::{Limit, Limits};
use crate::problem::{Code, Problem, Result};

const HTTP_TICKETS_MAX: usize = 256;
const HTTP_HANDSHAKES_MAX: usize = 32;
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(10);

/// The hash of a whole grant, secret included. Comparing hashes reveals nothing through timing.
type Fingerprint = [u8; 32];

type Handshake = Shared<BoxFuture<'static, Result<Arc<Caller>>>>;

/// The cluster, with the rights of one grant.
pub(crate) struct Caller {
    pub(crate) client: Client,
    pub(crate) database: Database,
    pub(crate) coordinator: Coordinator,
    pub(crate) time_series: TimeSeriesLayer,
    /// The caller's grant with the server's addresses.
    pub(crate) ticket: Ticket,
    pub(crate) limits: Limits,
    pub(crate) records: Records,
    pub(crate) collections: KeptCollections,
}

pub(crate) struct Clients {
    own: Ticket,
    options: ClientOptions,
    handshakes: Limit,
    limits: Limits,
    pool: Mutex<Pool>,
}

#[derive(Default)]
struct Pool {
    peers: Vec<PeerAddress>,
    /// Each with the time of its last use.
    verified: BTreeMap<Fingerprint, (Arc<Caller>, Instant)>,
    pending: BTreeMap<Fingerprint, Handshake>,
}

impl Clients {
    pub(crate) fn new(own: Ticket, options: ClientOptions, limits: Limits) -> Arc<Self> {
        let pool = Mutex::new(Pool { peers: own.peers.clone(), ..Pool::default() });
        let handshakes = Limit::new("HTTP_HANDSHAKES_MAX", HTTP_HANDSHAKES_MAX);
        Arc::new(Self { own, options, handshakes, limits, pool })
    }

    pub(crate) async fn own(self: &Arc<Self>) -> Result<Arc<Caller>> {
        self.for_grant(self.own.grant.clone()).await
    }

    pub(crate) async fn for_bearer(self: &Arc<Self>, bearer: &str) -> Result<Arc<Caller>> {
        let ticket: Ticket = bearer.parse().map_err(|error| Code::Unauthorized.because(error))?;
        if ticket.cluster != self.own.cluster {
            return Err(Code::Unauthorized.because("the ticket is for another cluster"));
        }
        self.for_grant(ticket.grant).await
    }

    async fn for_grant(self: &Arc<Self>, grant: Option<Grant>) -> Result<Arc<Caller>> {
        let grant = grant.ok_or_else(|| Code::Unauthorized.because("the ticket has no rights"))?;
        let encoded = codec::encode(&grant).map_err(|error| Code::Internal.because(error))?;
        let fingerprint = blake3::hash(&encoded).into();
        let handshake = {
            let mut pool = self.pool.lock();
            if let Some((caller, used)) = pool.verified.get_mut(&fingerprint) {
                *used = runtime::now();
                return Ok(caller.clone());
            }
            self.handshake(&mut pool, fingerprint, grant)?
        };
        handshake.await
    }

    /// Starts to verify a grant, or joins the attempt that is running.
    fn handshake(
        self: &Arc<Self>,
        pool: &mut Pool,
        fingerprint: Fingerprint,
        grant: Grant,
    ) -> Result<Handshake> {
        if let Some(running) = pool.pending.get(&fingerprint) {
            return Ok(running.clone());
        }
        let (permit, clients) = (self.handshakes.take(1)?, self.clone());
        let ticket =
            Ticket { cluster: self.own.cluster, peers: pool.peers.clone(), grant: Some(grant) };
        let verify = async move {
            let caller = Caller::connect(ticket, &fingerprint, &clients).await;
            drop(permit);
            let mut pool = clients.pool.lock();
            pool.pending.remove(&fingerprint);
            pool.admit(fingerprint, Arc::new(caller?))
        };
        let handshake = verify.boxed().shared();
        pool.pending.insert(fingerprint, handshake.clone());
        // It must finish even if every request that waits for it is cancelled.
        runtime::spawn(handshake.clone());
        Ok(handshake)
    }

    /// Closes idle clients, and tracks the nodes' addresses for new ones. Never returns.
    pub(crate) async fn maintain(self: &Arc<Self>) {
        loop {
            if let Ok(own) = self.own().await
                && let Ok(status) = own.client.status().await
            {
                let peers: Vec<_> =
                    status.nodes.iter().map(|node| PeerAddress::from(&node.record)).collect();
                // The ticket may have a relay or a name that the nodes do not advertise.
                self.pool.lock().peers = [self.own.peers.clone(), peers].concat();
            }
            runtime::sleep(MAINTENANCE_INTERVAL).await;
            self.pool.lock().verified.retain(|_, (caller, used)| {
                is_in_use(caller) || runtime::now() < *used + IDLE_TIMEOUT
            });
        }
    }

    pub(crate) async fn close(&self) {
        let callers = std::mem::take(&mut self.pool.lock().verified);
        let closing: Vec<_> = callers.values().map(|(caller, _)| caller.client.close()).collect();
        join_all(closing).await;
    }
}

impl Pool {
    fn admit(&mut self, fingerprint: Fingerprint, caller: Arc<Caller>) -> Result<Arc<Caller>> {
        if self.verified.len() >= HTTP_TICKETS_MAX {
            let idle = self.verified.iter().filter(|(_, (caller, _))| !is_in_use(caller));
            let Some((&oldest, _)) = idle.min_by_key(|(_, (_, used))| *used) else {
                let detail = format!("{HTTP_TICKETS_MAX} tickets are in use (HTTP_TICKETS_MAX)");
                return Err(Code::Overloaded.because(detail));
            };
            self.verified.remove(&oldest);
        }
        self.verified.insert(fingerprint, (caller.clone(), runtime::now()));
        Ok(caller)
    }
}

fn is_in_use(caller: &Arc<Caller>) -> bool {
    Arc::strong_count(caller) > 1
}

impl Caller {
    async fn connect(ticket: Ticket, secret: &Fingerprint, clients: &Clients) -> Result<Self> {
        let client = Client::connect_with(ticket.clone(), clients.options.clone()).await;
        let client = client.map_err(|error| Code::Unavailable.because(error))?;
        client.fail_fast_in_outages();
        let store = Arc::new(client.clone());
        let (database, coordinator) = (Database::new(store.clone()), Coordinator::new(store));
        let (limits, records) = (clients.limits.for_ticket(), Records::new(secret));
        let (time_series, collections) = (TimeSeriesLayer::new(&database), Default::default());
        let caller = Self {
            time_series,
            collections,
            limits,
            records,
            client,
            database,
            coordinator,
            ticket,
        };
        match caller.client.learn_shards().await {
            Ok(()) => Ok(caller),
            Err(ReadError::Denied(detail)) => Err(Code::Unauthorized.because(detail)),
            Err(error) => Err(error.into()),
        }
    }

    /// Turns a 403 into a 401 if the ticket is no longer valid.
    pub(crate) async fn explain_denial(&self, mut problem: Problem) -> Problem {
        if problem.code == Code::Denied && self.has_ended().await {
            problem.code = Code::Unauthorized;
        }
        problem
    }

    /// Returns whether the ticket has expired or been revoked. Any valid one may list the shards.
    async fn has_ended(&self) -> bool {
        matches!(self.client.control(ControlRequest::Shards).await, Err(ControlError::Denied(_)))
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        let client = self.client.clone();
        runtime::spawn(async move { client.close().await });
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use aspen_client::Cookie;
    use aspen_core::{ClusterId, EndpointKey, NodeId, NodeRecord, Rights};
    use tokio::net::UdpSocket;

    use super::*;

    fn ticket(address: SocketAddr) -> Ticket {
        let cluster = ClusterId::new([1; 16]);
        // The base point of Ed25519 is a valid public key.
        let endpoint = EndpointKey::from_hex(&format!("58{}", "66".repeat(31))).unwrap();
        let node =
            NodeRecord { id: NodeId::new(1), endpoint, addresses: vec![address.to_string()] };
        let grant = Grant::issue(&Cookie::new("cookie").unwrap(), cluster, Rights::Admin, None);
        Ticket { cluster, peers: vec![(&node).into()], grant: Some(grant) }
    }

    #[tokio::test]
    async fn a_bearer_is_verified_only_at_the_servers_addresses() {
        let node = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let decoy = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let options = ClientOptions { request_timeout_ms: 500, ..ClientOptions::default() };
        let clients =
            Clients::new(ticket(node.local_addr().unwrap()), options, Limits::of_server());
        let (bearer, mut packet) = (ticket(decoy.local_addr().unwrap()).to_string(), [0; 2_048]);
        while node.try_recv(&mut packet).is_err() {
            assert_eq!(clients.for_bearer(&bearer).await.err().unwrap().code, Code::Unavailable);
            assert!(decoy.try_recv(&mut packet).is_err());
        }
        let pool = clients.pool.lock();
        assert!(pool.verified.is_empty() && pool.pending.is_empty());
    }
}
