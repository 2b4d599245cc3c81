//! A scoped ticket sends raw requests: nothing outside its scope may change or show.

use std::sync::Arc;

use aspen_client::{Client, PeerAddress, Ticket};
use aspen_core::access::LeaseOwner;
use aspen_core::request::EncodedRequest;
use aspen_core::request::access::IssueTicket;
use aspen_core::request::snapshot::{GetReadableRanges, TakeSnapshot};
use aspen_core::{
    ClientId, ClientRequest, ClientResponse, Command, CommitStep, Consistency, ControlResponse,
    ErrorKind, KeyRange, KeyValueStore, LeaseId, LeaseResponse, Leases, Operation, PartsRequest,
    Pins, ReadRequest, Rights, ScanRequest, SessionStamp, SqlQuery, SqlRequest, TransactionId,
    Value, WatchPoll, WriteCommand, codec, runtime,
};
use aspen_net::{CallError, ClientNet, ClientNetOptions};
use aspen_tests::ProcessCluster;
use aspen_tests::workload::SeededRandom;

use super::requests::{
    GROUP, KINDS, Kind, OUTSIDE, PREFIXES, Requests, SHARD, is_inside, key, propose, unconditional,
};
use crate::shell::PATIENCE;

/// In every value outside the scope, and in keys that no request names.
const SECRET: &str = "SECRET";

/// A connection without retries or routing.
pub(crate) struct Raw(Arc<ClientNet>, PeerAddress);

impl Raw {
    /// Connects to the first node of a ticket.
    pub(crate) async fn connect(ticket: &str) -> Self {
        let ticket: Ticket = ticket.trim().parse().unwrap();
        Self(
            ClientNet::bind(&ticket, ClientNetOptions::default()).await.unwrap(),
            ticket.peers[0].clone(),
        )
    }

    pub(super) async fn try_call(
        &self,
        request: ClientRequest,
    ) -> Result<ClientResponse, CallError> {
        self.0.call(&self.1, request, PATIENCE).await
    }

    pub(crate) async fn call(&self, request: ClientRequest) -> ClientResponse {
        self.try_call(request).await.unwrap()
    }
}

struct World {
    _cluster: ProcessCluster,
    admin: Client,
    holder: Client,
    scoped: Raw,
    unscoped: Raw,
}

impl World {
    async fn start() -> Self {
        let cluster = ProcessCluster::start(1).await;
        let admin = cluster.client().await;
        let ticket =
            admin.request(&IssueTicket::new("app", Rights::Write, PREFIXES)).await.unwrap();
        let (holder, scoped) =
            (Client::connect(&ticket).await.unwrap(), Raw::connect(&ticket).await);
        Self {
            admin,
            holder,
            scoped,
            unscoped: Raw::connect(&cluster.ticket()).await,
            _cluster: cluster,
        }
    }

    /// Gives another client keys, leases, a session and a prepared transaction.
    async fn populate(&self, seed: u64) -> Requests {
        let own = self.holder.grant(None, 600_000).await.unwrap().lease;
        let foreign = self.admin.grant(None, 600_000).await.unwrap().lease;
        let value = || Value::try_from(SECRET).unwrap();
        let revision = self.admin.set(key(b"a"), value()).await.unwrap().revision;
        let hidden = |near: &[u8]| key(&[near, SECRET.as_bytes()].concat());
        let mut operations =
            vec![Operation::PutTtl { key: hidden(b"c"), value: value(), ttl_ms: 600_000 }];
        for near in OUTSIDE {
            operations.push(Operation::put(key(near), value()));
            operations.push(Operation::Put {
                key: hidden(near),
                value: value(),
                lease: Some(foreign),
            });
        }
        let written = self.admin.write(WriteCommand::Batch { operations }).await.unwrap().revision;
        let id =
            TransactionId { begun_ms: runtime::unix_time_ms(), nonce: runtime::random_bytes() };
        let transaction = unconditional(vec![Operation::Get { key: hidden(b"a") }]);
        let prepare = CommitStep::Prepare { id, coordinator: SHARD, lock_ms: 60_000, transaction };
        self.unscoped.call(propose(Command::Commit(prepare))).await;
        let session = ClientId::new(runtime::random_bytes());
        self.unscoped.call(propose(Command::OpenSession { client: session })).await;
        let (random, leases) =
            (SeededRandom::new(seed), [own, foreign, LeaseId::private(written, 0)]);
        Requests { random, leases, session, transaction: id, revision, strayed: false.into() }
    }

    /// Returns everything that the other client can observe.
    async fn outside(&self, requests: &Requests) -> String {
        let all =
            ScanRequest { consistency: Consistency::Stale, ..ScanRequest::new(KeyRange::all()) };
        let mut keys = self.admin.scan(all).await.unwrap().entries;
        keys.retain(|it| !is_inside(it.key.as_bytes()) || it.lease == Some(requests.leases[1]));
        let mut leases = self.admin.list().await.unwrap();
        leases.retain(|lease| LeaseOwner::of(*lease) != LeaseOwner::of(requests.leases[0]));
        let consistency = Consistency::AtRevision(requests.revision);
        let history = self.admin.read(ReadRequest { keys: vec![key(b"a")], consistency }).await;
        let request = PartsRequest::of_transactions(vec![requests.transaction], KeyRange::all());
        let ClientResponse::Parts(parts) =
            self.unscoped.call(ClientRequest::Parts { group: GROUP, request }).await
        else {
            panic!("another kind of response")
        };
        let session =
            Some(SessionStamp { client: requests.session, sequence: 0, settled_below: 0 });
        let command = Command::Transaction(unconditional(vec![Operation::Get { key: key(b"a") }]));
        let kept =
            self.unscoped.call(ClientRequest::Propose { group: GROUP, session, command }).await;
        format!("{keys:?} {leases:?} {history:?} {:?} {kept:?}", parts.unwrap().states)
    }

    /// Returns how many requests were served, or the violation. The requests of a `hole` bypass the
    /// scope, as if the node had no check for their kind.
    async fn round(&self, seed: u64, hole: Option<Kind>) -> Result<usize, String> {
        let requests = self.populate(seed).await;
        let (before, mut outcome) = (self.outside(&requests).await, Ok(0));
        for _ in 0..if hole.is_some() { 40 } else { 300 } {
            let request = requests.next(hole.unwrap_or_else(|| requests.pick(&KINDS)));
            let sender = if hole.is_some() { &self.unscoped } else { &self.scoped };
            let response = sender.call(request.clone()).await;
            let is_served = !format!("{response:?}").contains("Denied");
            // Counts and comparisons leak without a secret. Other holes must show by their effects.
            let must_be_denied = requests.strayed.take()
                && matches!(hole, None | Some(Kind::Parts | Kind::Validate));
            if leaks(&response, requests.leases[0]) || (is_served && must_be_denied) {
                outcome = Err(format!("{request:?} got {response:?}"));
                break;
            }
            outcome = outcome.map(|served| served + usize::from(is_served));
        }
        let after = self.outside(&requests).await;
        let release = propose(Command::Commit(CommitStep::Finish {
            id: requests.transaction,
            commit: false,
        }));
        self.scoped.call(release.clone()).await;
        self.unscoped.call(release).await;
        if before == after { outcome } else { Err(format!("{before}\nbecame\n{after}")) }
    }
}

fn leaks(response: &ClientResponse, own: LeaseId) -> bool {
    let is_foreign = |lease: &LeaseId| LeaseOwner::of(*lease) != LeaseOwner::of(own);
    String::from_utf8_lossy(&codec::encode(response).unwrap()).contains(SECRET)
        || match response {
            ClientResponse::Control(Ok(it)) => {
                !matches!(it, ControlResponse::Status(_) | ControlResponse::Shards(_))
            }
            ClientResponse::Lease(Ok(LeaseResponse::List { leases, .. })) => {
                leases.iter().any(is_foreign)
            }
            ClientResponse::Lease(Ok(LeaseResponse::TimeToLive(Some(it)))) => is_foreign(&it.lease),
            _ => false,
        }
}

#[tokio::test(flavor = "multi_thread")]
async fn process_random_requests_stay_in_the_scope_and_planted_holes_are_caught() {
    let world = World::start().await;
    // Stale SQL sees only flushed data. A linearizable query flushes a secret for it to leak.
    world.admin.set(key(b"a"), Value::try_from(SECRET).unwrap()).await.unwrap();
    world.admin.sql(SqlRequest::new("SELECT * FROM kv")).await.unwrap();
    for seed in 0..6 {
        assert!(world.round(seed, None).await.unwrap() > 75, "too little was served");
    }
    for hole in KINDS {
        assert!(world.round(1, Some(hole)).await.is_err(), "{hole:?} was not caught");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn process_shared_state_is_out_of_a_scoped_tickets_reach() {
    let world = World::start().await;
    let requests = world.populate(0).await;
    // Zeros of some length encode every encoded request. Only `QueuePolls` and
    // `GetLeader` are allowed, and those of `check_snapshot_requests`.
    for (id, len) in (1..45u8)
        .filter(|id| ![12, 27, 39, 40].contains(id))
        .flat_map(|id| (0..6).map(move |len| (id, len)))
    {
        let request: EncodedRequest =
            codec::decode(&[vec![id, len], vec![0; len.into()]].concat()).unwrap();
        let error = world.scoped.call(request.into()).await.into_encoded().unwrap_err();
        assert!(
            error.kind() == ErrorKind::Denied
                || error.is_unsupported()
                || error.message().starts_with("invalid request"),
            "{error}"
        );
    }
    check_snapshot_requests(&world.holder).await;

    for count in 0..17 {
        world.holder.set(key(b"b/"), Value::default()).await.unwrap();
        assert_eq!(world.holder.pin(requests.leases[0], None).await.is_ok(), count < 16);
    }
    let id = requests.transaction;
    let (coordinator, transaction) = (aspen_core::ShardId::new(1), unconditional(vec![]));
    for step in [
        CommitStep::Resolve {
            id: TransactionId { begun_ms: id.begun_ms + 3_600_000, ..id },
            abort: true,
        },
        CommitStep::Decide { id, coordinator, participants: vec![SHARD], lock_ms: 1, transaction },
    ] {
        let response = world.scoped.call(propose(Command::Commit(step))).await;
        assert!(format!("{response:?}").contains("Denied"), "{response:?}");
    }
    let id = TransactionId { begun_ms: runtime::unix_time_ms() + 500, ..id };
    world.scoped.call(propose(Command::Commit(CommitStep::Resolve { id, abort: true }))).await;
    assert!(id.begun_ms <= runtime::unix_time_ms(), "an abort record lies in the future");
    watch_positions_name_no_foreign_key(&world, &requests).await;
}

async fn watch_positions_name_no_foreign_key(world: &World, requests: &Requests) {
    for (sender, is_visible) in [(&world.scoped, false), (&world.unscoped, true)] {
        let mut poll = requests.poll(KeyRange::prefix("b/"));
        poll.add[0].after = None;
        let next = async |poll| sender.call(ClientRequest::Watch { group: GROUP, poll }).await;
        next(poll.clone()).await;
        let value = Value::new(vec![0; 700]).unwrap();
        let keys = (0..9_000).map(|it| format!("z{SECRET}{it}")).chain(["b/1".to_owned()]);
        let pairs = keys.map(|it| (key(it.as_bytes()), value.clone())).collect();
        world.admin.write(WriteCommand::SetMulti { pairs }).await.unwrap();
        let response = next(WatchPoll { sequence: 1, add: vec![], ..poll }).await;
        assert_eq!(leaks(&response, requests.leases[0]), is_visible);
    }
}

/// A scoped ticket can have its own ranges locked, and no others.
async fn check_snapshot_requests(holder: &aspen_client::Client) {
    let ranges = holder.request(&GetReadableRanges).await.unwrap();
    assert!(ranges.contains(&KeyRange::prefix("b/")), "{ranges:?}");
    let mut request = TakeSnapshot { group: GROUP, shards: vec![SHARD], ranges };
    assert_eq!(holder.request(&request).await.unwrap().unwrap().len(), 1);
    let repeated = TakeSnapshot { shards: vec![SHARD, SHARD], ..request.clone() };
    assert_eq!(holder.request(&repeated).await.unwrap_err().kind(), ErrorKind::Invalid);
    request.ranges.push(KeyRange::prefix("b"));
    assert_eq!(holder.request(&request).await.unwrap_err().kind(), ErrorKind::Denied);
}
