//! A cluster of fake nodes that share one state and misbehave on request.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use aspen_core::request::health::GetTime;
use aspen_core::request::{EncodedRequest, EncodedResponse, Request, RequestError};
use aspen_core::{
    ClientId, ClientRequest, ClientResponse, ClusterId, ClusterStatus, Command, CommitReply,
    CommitStep, ControlRequest, ControlResponse, EndpointKey, GroupId, GroupMetrics, GroupRole,
    GroupStatus, Key, KeyValue, LeaseId, LeaseRequest, LeaseResponse, NodeId, NodeRecord,
    NodeState, NodeStatus, NotLeader, Operation, OperationResult, Projection, ReadError, ReadReply,
    ReadRequest, Rejection, Reply, Revision, ScanPage, SessionStamp, ShardId, ShardMap,
    ShardStatus, SqlError, SqlReply, Term, Transaction, TransactionId, TransactionOutcome,
    Validation, Value, WriteError, WriteFailure,
};
use aspen_net::{CallError, PeerAddress, Ticket};
use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};

use super::eras::FakeEras;
use super::watches::{FakePolls, FakeWatches};
use crate::{Channel, Client, ClientOptions};

/// The behaviour of the cluster, and the requests that it got.
#[derive(Default)]
pub(super) struct Script {
    /// The leader; `None` for an election that does not end.
    pub(super) leader: Option<u8>,
    /// Nodes that cannot be reached.
    pub(super) down: BTreeSet<u8>,
    /// How many shards there are beyond the first.
    pub(super) further_shards: u16,
    /// This many proposals are applied and their answers lost.
    pub(super) lose_answers: usize,
    /// This many proposals fail with this error before they are applied.
    pub(super) refusals: Vec<WriteError>,
    /// Every transaction fails with this error while it is set.
    pub(super) refuse_writes: Option<WriteError>,
    /// Every read fails with this error while it is set.
    pub(super) refuse_reads: Option<ReadError>,
    /// The group ends every session once the next proposal is applied.
    pub(super) evict_after_next: bool,
    /// The next command that matches is applied; then its answer and every session are lost.
    pub(super) lose_session_at: Option<fn(&Command) -> bool>,
    /// The leader after the next proposal has arrived.
    pub(super) leader_after_next: Option<u8>,
    /// Followers do not say who leads.
    pub(super) hide_leader: bool,
    /// How polls for changes are answered.
    pub(super) watches: FakeWatches,
    /// The shards that there were, for tests in which their number changes.
    pub(super) eras: FakeEras,
    /// The number of shards after the next proposal.
    pub(super) resize_after_next: Option<u16>,
    /// Answers to the next proposals, whatever they are.
    pub(super) forced_replies: Vec<Reply>,
    /// Each node's revision when it lags.
    pub(super) lagging: BTreeMap<u8, u64>,
    /// How long a node takes to count.
    pub(super) count_takes: Duration,
    /// How long a node takes to return the status.
    pub(super) status_takes: Option<Duration>,
    /// Nodes that take a second for a read.
    pub(super) slow: BTreeSet<u8>,
    /// If set, encoded requests take this long and get an empty response.
    pub(super) request_takes: Option<Duration>,
    /// The next responses to encoded requests, last first, and how long each takes.
    pub(super) responses: Vec<(Duration, EncodedResponse)>,
    /// How far each node's clock is ahead, in milliseconds.
    pub(super) ahead_ms: BTreeMap<u8, u64>,
    /// Every call that is not encoded: the node and the request.
    pub(super) calls: Vec<(u8, ClientRequest)>,
    pub(super) in_flight_now: usize,
    pub(super) in_flight_max: usize,
    pub(super) nodes: Vec<u8>,
    sessions: BTreeMap<ClientId, FakeSession>,
    /// Parts of transactions over several shards whose outcome is not known.
    pub(super) prepared: BTreeMap<(GroupId, TransactionId), Transaction>,
    values: BTreeMap<Key, KeyValue>,
    pub(super) revision: u64,
    /// How many times each key was put.
    pub(super) puts: BTreeMap<Key, u64>,
}

#[derive(Default)]
struct FakeSession {
    floor: u64,
    replies: BTreeMap<u64, Reply>,
}

pub(super) struct FakeCluster {
    pub(super) script: Mutex<Script>,
    /// When closed to zero permits, proposals wait here before they are applied.
    pub(super) gate: Semaphore,
    pub(super) arrived: Notify,
    polls: FakePolls,
}

pub(super) fn endpoint(node: u8) -> EndpointKey {
    EndpointKey::new([node; 32])
}

pub(super) fn address(node: u8) -> String {
    format!("127.0.0.1:{}", 1000 + u16::from(node))
}

pub(super) fn shard() -> GroupId {
    GroupId::shard(ShardId::new(0))
}

pub(super) fn key(text: &str) -> Key {
    Key::try_from(text).unwrap()
}

pub(super) fn value(text: &str) -> Value {
    Value::try_from(text).unwrap()
}

pub(super) fn ticket(nodes: &[u8]) -> Ticket {
    let peer = |node: &u8| PeerAddress {
        endpoint: endpoint(*node),
        addresses: vec![address(*node).parse().unwrap()],
    };
    Ticket {
        cluster: ClusterId::new([9; 16]),
        peers: nodes.iter().map(peer).collect(),
        grant: None,
    }
}

impl FakeCluster {
    /// Three nodes, of which the first leads.
    pub(super) fn three() -> Arc<Self> {
        let script = Script { leader: Some(1), nodes: vec![1, 2, 3], ..Script::default() };
        let gate = Semaphore::new(Semaphore::MAX_PERMITS);
        let (arrived, polls) = (Notify::new(), FakePolls::default());
        Arc::new(Self { script: Mutex::new(script), gate, arrived, polls })
    }

    pub(super) fn client(self: &Arc<Self>, bootstrap: &[u8]) -> Client {
        self.client_with(bootstrap, ClientOptions::default())
    }

    pub(super) fn client_with(
        self: &Arc<Self>,
        bootstrap: &[u8],
        options: ClientOptions,
    ) -> Client {
        Client::over(self.clone(), ticket(bootstrap), options)
    }

    /// The stamps of the transactions that arrived, in order.
    pub(super) fn stamps(&self) -> Vec<SessionStamp> {
        let script = self.script.lock();
        let stamp = |(_, request): &(u8, ClientRequest)| match request {
            ClientRequest::Propose { session, command: Command::Transaction(_), .. } => *session,
            _ => None,
        };
        script.calls.iter().filter_map(stamp).collect()
    }

    /// The nodes that got data requests (no status), in order.
    pub(super) fn data_calls(&self) -> Vec<u8> {
        let script = self.script.lock();
        let data = script.calls.iter();
        data.filter(|(_, request)| !matches!(request, ClientRequest::Control(_)))
            .map(|(node, _)| *node)
            .collect()
    }

    /// The sessions that were asked for, in order, retries included.
    pub(super) fn opened(&self) -> Vec<ClientId> {
        let script = self.script.lock();
        let opened = |(_, request): &(u8, ClientRequest)| match request {
            ClientRequest::Propose { command: Command::OpenSession { client }, .. } => {
                Some(*client)
            }
            _ => None,
        };
        script.calls.iter().filter_map(opened).collect()
    }

    /// Changes the number of shards.
    pub(super) fn resize(&self, shards: u16) {
        self.script.lock().resize(shards);
        self.polls.wake();
    }

    /// Drops every session, as the group does with idle ones.
    pub(super) fn expire_sessions(&self) {
        self.script.lock().sessions.clear();
    }
}

#[async_trait]
impl Channel for FakeCluster {
    async fn call(
        &self,
        peer: &PeerAddress,
        request: ClientRequest,
        timeout: Duration,
    ) -> Result<ClientResponse, CallError> {
        if let ClientRequest::Encoded(request) = request {
            return self.answer_encoded(peer, request, timeout).await.map(ClientResponse::Encoded);
        }
        let node = peer.endpoint.as_bytes()[0];
        self.script.lock().calls.push((node, request.clone()));
        self.arrived.notify_one();
        if self.script.lock().down.contains(&node) {
            return Err(CallError::Unreachable("connection refused".to_owned()));
        }
        if matches!(request, ClientRequest::Propose { .. }) {
            let _in_flight = InFlight::enter(self);
            let waited = aspen_core::runtime::timeout(timeout, self.gate.acquire()).await;
            drop(waited.map_err(|_| CallError::Timeout)?);
            let answer = self.script.lock().propose(node, request);
            self.polls.wake();
            return answer;
        }
        if matches!(request, ClientRequest::Read { .. }) && self.script.lock().slow.contains(&node)
        {
            aspen_core::runtime::sleep(Duration::from_secs(1)).await;
        }
        let status_takes = self.script.lock().status_takes;
        if let (ClientRequest::Control(ControlRequest::Status), Some(time)) =
            (&request, status_takes)
        {
            let waited = aspen_core::runtime::timeout(timeout, aspen_core::runtime::sleep(time));
            waited.await.map_err(|_| CallError::Timeout)?;
        }
        if is_count(&request) {
            let counting = aspen_core::runtime::sleep(self.script.lock().count_takes);
            let counted = aspen_core::runtime::timeout(timeout, counting).await;
            counted.map_err(|_| CallError::Timeout)?;
        }
        self.polls.wait(&request, || self.script.lock().revision).await;
        if let ClientRequest::Watch { poll, .. } = &request {
            self.polls.answered(poll);
        }
        Ok(self.script.lock().answer(node, request))
    }
}

impl FakeCluster {
    async fn answer_encoded(
        &self,
        peer: &PeerAddress,
        request: EncodedRequest,
        timeout: Duration,
    ) -> Result<EncodedResponse, CallError> {
        if self.script.lock().down.contains(&peer.endpoint.as_bytes()[0]) {
            return Err(CallError::Unreachable("connection refused".to_owned()));
        }
        if request.id() == GetTime::SPEC.id {
            let ahead_ms = self.script.lock().ahead_ms.get(&peer.endpoint.as_bytes()[0]).copied();
            let now_ms = aspen_core::runtime::unix_time_ms() + ahead_ms.unwrap_or_default();
            return Ok(Ok(aspen_core::codec::encode(&now_ms).unwrap()));
        }
        let scripted = self.script.lock().responses.pop();
        if let Some((takes, response)) = scripted {
            aspen_core::runtime::sleep(takes.min(timeout)).await;
            return if takes < timeout { Ok(response) } else { Err(CallError::Timeout) };
        }
        let takes = self.script.lock().request_takes;
        if let Some(takes) = takes {
            aspen_core::runtime::sleep(takes).await;
            return Ok(Ok(Default::default()));
        }
        Ok(Err(RequestError::invalid("no response is scripted")))
    }
}

fn is_count(request: &ClientRequest) -> bool {
    let ClientRequest::Scan { request, .. } = request else { return false };
    request.projection == Projection::CountOnly
}

/// Counts proposals between arrival and answer.
struct InFlight<'a>(&'a FakeCluster);

impl<'a> InFlight<'a> {
    fn enter(cluster: &'a FakeCluster) -> Self {
        let mut script = cluster.script.lock();
        script.in_flight_now += 1;
        script.in_flight_max = script.in_flight_max.max(script.in_flight_now);
        Self(cluster)
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.script.lock().in_flight_now -= 1;
    }
}

impl Script {
    fn not_leader(&self, group: GroupId) -> NotLeader {
        let leader = self.leader.filter(|_| !self.hide_leader);
        NotLeader {
            group,
            leader: leader.map(|node| NodeId::new(u64::from(node))),
            address: leader.map(|node| (endpoint(node), vec![address(node)])),
        }
    }

    fn propose(&mut self, node: u8, request: ClientRequest) -> Result<ClientResponse, CallError> {
        let ClientRequest::Propose { group, session, command } = request else {
            panic!("only proposals come here")
        };
        if self.leader != Some(node) {
            let error = WriteError::not_applied(self.not_leader(group));
            return Ok(ClientResponse::Propose(Err(error)));
        }
        if matches!(command, Command::Transaction(_)) {
            if let Some(next) = self.leader_after_next.take() {
                self.leader = Some(next);
            }
            if let Some(error) = self.refuse_writes.clone().or_else(|| self.refusals.pop()) {
                self.resize_after_next.take().into_iter().for_each(|shards| self.resize(shards));
                return Ok(ClientResponse::Propose(Err(error)));
            }
            if let Some(reply) = self.forced_replies.pop() {
                return Ok(ClientResponse::Propose(Ok(reply)));
            }
        }
        let counts = matches!(command, Command::Transaction(_));
        let is_finish = matches!(&command, Command::Commit(step) if step.transaction().is_none());
        if let Some(moved) = self.eras.moved(group)
            && !is_finish
            && !self.knows(session)
        {
            return Ok(ClientResponse::Propose(Err(WriteError::not_applied(moved))));
        }
        let is_write = counts || matches!(&command, Command::Commit(CommitStep::Prepare { .. }));
        let loses_session = self.lose_session_at.take_if(|matches| matches(&command)).is_some();
        let reply = self.apply(group, session, command);
        if loses_session {
            self.sessions.clear();
            return Err(CallError::Lost("connection lost".to_owned()));
        }
        if let Some(shards) = self.resize_after_next.take_if(|_| is_write) {
            self.resize(shards);
        }
        if counts && std::mem::take(&mut self.evict_after_next) {
            self.sessions.clear();
        }
        if counts && self.lose_answers > 0 {
            self.lose_answers -= 1;
            return Err(CallError::Lost("connection lost".to_owned()));
        }
        Ok(ClientResponse::Propose(Ok(reply)))
    }

    /// Whether the group has applied a write, or has to say that it has not.
    fn knows(&self, stamp: Option<SessionStamp>) -> bool {
        let Some(stamp) = stamp else { return true };
        let session = self.sessions.get(&stamp.client);
        session.is_some_and(|session| session.replies.contains_key(&stamp.sequence))
    }

    /// Changes the number of shards: the new ones begin above all revisions of the earlier ones.
    fn resize(&mut self, shards: u16) {
        self.revision += 1;
        let nodes = self.nodes.iter().map(|it| NodeId::new(u64::from(*it))).collect();
        self.eras.begin(shards, nodes, self.revision);
    }

    fn apply(&mut self, group: GroupId, stamp: Option<SessionStamp>, command: Command) -> Reply {
        if let Command::OpenSession { client } = command {
            self.sessions.entry(client).or_default();
            return Reply::SessionOpen;
        }
        let stamp = stamp.expect("clients stamp every transaction");
        let Some(session) = self.sessions.get_mut(&stamp.client) else {
            return Reply::Rejected(Rejection::SessionExpired);
        };
        session.floor = session.floor.max(stamp.settled_below);
        let (floor, end) = (session.floor, session.floor + aspen_core::SESSION_WINDOW_MAX);
        session.replies.retain(|sequence, _| *sequence >= floor);
        if !(floor..end).contains(&stamp.sequence) {
            let sequence = stamp.sequence;
            return Reply::Rejected(Rejection::OutsideWindow { sequence, floor, end });
        }
        if let Some(reply) = session.replies.get(&stamp.sequence) {
            return reply.clone();
        }
        let revision = Revision::new(self.revision);
        let reply = match command {
            Command::Transaction(transaction) => Reply::Transaction(self.run(&transaction)),
            Command::GrantLease { ttl_ms, .. } => {
                Reply::LeaseGranted { lease: LeaseId::draw_until(|_| true), ttl_ms }
            }
            Command::RevokeLease { .. } => Reply::LeaseRevoked { revision, keys: 0 },
            Command::PinRevision { .. } => Reply::RevisionPinned { revision },
            Command::Load(_) => Reply::Loaded { revision, is_repeated: false },
            Command::Commit(step) => Reply::Commit(self.commit(group, step)),
            other => panic!("unexpected {other:?}"),
        };
        let session = self.sessions.get_mut(&stamp.client).unwrap();
        session.replies.insert(stamp.sequence, reply.clone());
        reply
    }

    /// Carries out a step of a transaction over several shards, without any locks.
    fn commit(&mut self, group: GroupId, step: CommitStep) -> CommitReply {
        match step {
            CommitStep::Prepare { id, transaction, .. } => {
                let result = OperationResult::Deleted { count: 0 };
                let results = vec![result; transaction.success.len()];
                self.prepared.insert((group, id), transaction);
                CommitReply::Prepared { results }
            }
            CommitStep::Decide { transaction, .. } => CommitReply::Decided(self.run(&transaction)),
            CommitStep::Finish { id, commit } => {
                let part = self.prepared.remove(&(group, id)).filter(|_| commit);
                part.into_iter().for_each(|part| drop(self.run(&part)));
                CommitReply::Finished { revision: Revision::new(self.revision) }
            }
            CommitStep::Forget { .. } => CommitReply::Forgotten,
            CommitStep::Resolve { .. } => panic!("no transaction is abandoned here"),
        }
    }

    fn run(&mut self, transaction: &Transaction) -> TransactionOutcome {
        self.revision += 1;
        let revision = Revision::new(self.revision);
        let mut results = Vec::new();
        for operation in &transaction.success {
            let Operation::Put { key, value, .. } = operation else { panic!("only puts here") };
            *self.puts.entry(key.clone()).or_default() += 1;
            let version = self.puts[key];
            let entry = KeyValue {
                key: key.clone(),
                value: value.clone(),
                version,
                create_revision: revision,
                mod_revision: revision,
                lease: None,
            };
            self.eras.note(entry.clone());
            self.values.insert(key.clone(), entry);
            results.push(OperationResult::Put { version, create_revision: revision });
        }
        TransactionOutcome { revision, succeeded: true, results }
    }

    fn answer(&mut self, node: u8, request: ClientRequest) -> ClientResponse {
        if let Some(answer) = self.eras.answer(&request, self.revision) {
            return answer;
        }
        match request {
            ClientRequest::Read { group, request } => {
                ClientResponse::Read(self.read(node, group, request))
            }
            ClientRequest::Scan { .. } => ClientResponse::Scan(Ok(ScanPage {
                revision: Revision::new(self.revision),
                entries: self.values.values().cloned().collect(),
                count: self.values.len() as u64,
                cursor: None,
            })),
            ClientRequest::Control(ControlRequest::Status) => {
                ClientResponse::Control(Ok(ControlResponse::Status(Box::new(self.status(node)))))
            }
            ClientRequest::Control(ControlRequest::Shards) => {
                ClientResponse::Control(Ok(ControlResponse::Shards(Box::new(self.shards()))))
            }
            ClientRequest::Control(ControlRequest::TransferLeader { group, .. })
                if self.leader != Some(node) =>
            {
                ClientResponse::Control(Err(self.not_leader(group).into()))
            }
            ClientRequest::Control(_) => ClientResponse::Control(Ok(ControlResponse::Done)),
            ClientRequest::Watch { poll, .. } => {
                ClientResponse::Watch(self.watches.answer(node, self.revision, poll))
            }
            ClientRequest::Lease { request: LeaseRequest::KeepAlive { leases }, .. } => {
                ClientResponse::Lease(Ok(LeaseResponse::KeptAlive(vec![None; leases.len()])))
            }
            ClientRequest::Lease { .. } => panic!("no leases here"),
            ClientRequest::Sql { .. } => ClientResponse::Sql(self.sql(node)),
            ClientRequest::SqlAllShards { .. } => ClientResponse::Sql(Ok(self.sql_reply())),
            ClientRequest::Validate { .. } => ClientResponse::Validate(Ok(Validation::Unchanged)),
            ClientRequest::Parts { .. } => panic!("no transactions over several shards here"),
            ClientRequest::Propose { .. } | ClientRequest::Encoded(_) => panic!("answered above"),
        }
    }

    fn sql(&self, node: u8) -> Result<SqlReply, SqlError> {
        if self.leader != Some(node) {
            return Err(ReadError::from(self.not_leader(shard())).into());
        }
        Ok(self.sql_reply())
    }

    fn sql_reply(&self) -> SqlReply {
        let (revision, columns) = (Revision::new(self.revision), vec!["n".to_owned()]);
        SqlReply { revision, columns, rows: Vec::new(), truncated: false }
    }

    fn read(&self, node: u8, group: GroupId, request: ReadRequest) -> Result<ReadReply, ReadError> {
        use aspen_core::Consistency::{AtRevision, Lease, Linearizable, Stale};
        if let Some(error) = &self.refuse_reads {
            return Err(error.clone());
        }
        let current = Revision::new(*self.lagging.get(&node).unwrap_or(&self.revision));
        match request.consistency {
            Linearizable | Lease if self.leader != Some(node) => {
                return Err(self.not_leader(group).into());
            }
            AtRevision(requested) if requested > current => {
                return Err(ReadError::FutureRevision { requested, current });
            }
            Linearizable | Lease | Stale | AtRevision(_) => {}
        }
        let values = request.keys.iter().map(|key| self.values.get(key).cloned()).collect();
        Ok(ReadReply { revision: current, values })
    }

    fn status(&self, asked: u8) -> ClusterStatus {
        let id = |node: u8| NodeId::new(u64::from(node));
        let node = |node: &u8| NodeStatus {
            record: NodeRecord {
                id: id(*node),
                endpoint: endpoint(*node),
                addresses: vec![address(*node)],
            },
            state: match self.down.contains(node) {
                true => NodeState::Offline,
                false => NodeState::Online,
            },
            version: None,
            disk_used_percent: None,
            zone: None,
        };
        let metrics = GroupMetrics {
            group: shard(),
            node: id(asked),
            role: GroupRole::Follower,
            term: Term::new(1),
            leader: self.leader.map(id),
            last_log: None,
            committed: None,
            applied: None,
            snapshot: None,
            purged: None,
            revision: Revision::new(self.revision),
            voters: self.nodes.iter().map(|node| id(*node)).collect(),
            learners: Vec::new(),
            replication: BTreeMap::new(),
        };
        ClusterStatus {
            cluster: ClusterId::new([9; 16]),
            nodes: self.nodes.iter().map(node).collect(),
            groups: vec![GroupStatus { metrics }],
            shards: Some(self.shards()),
            placement: None,
        }
    }

    /// The shards, which every node holds.
    fn shards(&self) -> ShardMap {
        if let Some(map) = self.eras.present() {
            return map.clone();
        }
        let replicas: Vec<_> = self.nodes.iter().map(|it| NodeId::new(u64::from(*it))).collect();
        let shard = |shard| {
            let (group, replicas) = (GroupId::shard(shard), replicas.clone());
            ShardStatus { shard, group, replicas, is_active: true }
        };
        let shards = (0..=self.further_shards).map(ShardId::new).map(shard).collect();
        ShardMap { epoch: 1, shards }
    }
}

/// A write failure that leaves the outcome open.
pub(super) fn maybe(detail: &str) -> WriteError {
    WriteError::maybe_applied(WriteFailure::Timeout(detail.to_owned()))
}
