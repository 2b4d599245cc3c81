//! One scoped ticket uses all that it may, and another one is still served.

use std::time::Duration;

use aspen_core::request::access::IssueTicket;
use aspen_core::{
    ClientId, ClientRequest, Command, Consistency, KeyRange, LeaseId, Operation, ReadRequest,
    Rights, Value, WatchAdd, WatchFilter, WatchId, WatchPoll, runtime,
};
use aspen_tests::ProcessCluster;
use futures_util::future::join_all;

use super::confinement::Raw;
use super::requests::{GROUP, key, propose, unconditional};

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Starts a node, and connects with tickets for `a/` and `b/`.
async fn start(flags: &'static str) -> (ProcessCluster, Raw, Raw) {
    let flags = |_| flags.split_whitespace().map(str::to_owned).collect();
    let cluster = ProcessCluster::start_with(1, flags).await;
    let admin = cluster.client().await;
    let connect = async |name: &str| {
        let terms = IssueTicket::new(name, Rights::Write, [format!("{name}/")]);
        Raw::connect(&admin.request(&terms).await.unwrap()).await
    };
    (cluster, connect("a").await, connect("b").await)
}

/// Sends requests concurrently, and counts how often the responses contain `text`.
async fn count(raw: &Raw, text: &str, requests: impl IntoIterator<Item = ClientRequest>) -> usize {
    let calls = requests.into_iter().map(|request| call(raw, request));
    join_all(calls).await.concat().matches(text).count()
}

async fn call(raw: &Raw, request: ClientRequest) -> String {
    for _ in 0..600 {
        let response = format!("{:?}", raw.call(request.clone()).await);
        if !(response.contains("Overloaded") && response.contains("leases")) {
            return response;
        }
        runtime::sleep(RETRY_INTERVAL).await;
    }
    panic!("the leases were never counted");
}

async fn wait_for_key(raw: &Raw, name: &str) {
    let request = ReadRequest { keys: vec![key(name.as_bytes())], consistency: Consistency::Stale };
    let read = ClientRequest::Read { group: GROUP, request };
    let found = async {
        while !call(raw, read.clone()).await.contains("values: [Some(") {
            runtime::sleep(RETRY_INTERVAL).await;
        }
    };
    runtime::timeout(Duration::from_secs(60), found).await.unwrap();
}

fn open_session() -> ClientRequest {
    propose(Command::OpenSession { client: ClientId::new(runtime::random_bytes()) })
}

fn poll(prefix: &str, sequence: u64) -> ClientRequest {
    let add = (sequence * 1_000..).take(1_000).map(|id| WatchAdd {
        id: WatchId(id),
        range: KeyRange::single(&key(format!("{prefix}{id}").as_bytes())),
        filter: WatchFilter::All,
        previous: false,
        after: None,
    });
    let poll = WatchPoll { session: 0, sequence, add: add.collect(), remove: vec![], wait_ms: 0 };
    ClientRequest::Watch { group: GROUP, poll }
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_ticket_has_quotas_of_sessions_and_watches() {
    let (_cluster, greedy, other) = start("--operations-in-flight-max 20000").await;
    assert_eq!(count(&greedy, "TooManySessions", (0..2_600).map(|_| open_session())).await, 100);
    assert_eq!(count(&other, "SessionOpen", [open_session()]).await, 1);

    for sequence in 0..51 {
        let refused = count(&greedy, "quota of WATCHES_MAX", [poll("a/", sequence)]).await;
        assert_eq!(refused, if sequence < 50 { 0 } else { 1_000 });
    }
    assert_eq!(count(&other, "ended: []", [poll("b/", 0)]).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_flood_of_writes_overloads_only_its_own_ticket() {
    let (_cluster, greedy, other) = start("--operations-in-flight-max 16").await;
    for _ in 0..10 {
        let flood = count(&greedy, "quota of 4 writes", (0..200).map(|_| open_session()));
        let few = count(&other, "SessionOpen", (0..4).map(|_| open_session()));
        assert!(matches!(tokio::join!(biased; flood, few), (1..200, 4)));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn process_keys_with_a_ttl_count_against_their_scopes_leases() {
    let (_cluster, greedy, other) = start("").await;
    let write = |operations| [propose(Command::Transaction(unconditional(operations)))];
    let ttls = |prefix: &str| {
        let keys = (0..10_000).map(|it| key(format!("{prefix}{it:04}").as_bytes()));
        write(
            keys.map(|key| Operation::PutTtl { key, value: Value::default(), ttl_ms: 600_000 })
                .collect(),
        )
    };
    let grant = || [propose(Command::GrantLease { lease: LeaseId::UNCHOSEN, ttl_ms: 600_000 })];
    assert_eq!(count(&other, "succeeded: true", ttls("b/")).await, 1);
    // Renewing a TTL does not count twice.
    for part in [0].into_iter().chain(0..25) {
        let [request] = ttls(&format!("a/{part:02}/"));
        let response = call(&greedy, request).await;
        // On a busy machine, the write can wait for a flush for longer than its timeout.
        if response.contains("proposal_timeout_ms") {
            wait_for_key(&greedy, &format!("a/{part:02}/9999")).await;
        } else {
            assert!(response.contains("succeeded: true"), "{response}");
        }
    }
    for request in [ttls("a/more/"), grant()] {
        assert_eq!(count(&greedy, "Denied(\"ticket a has reached its quota", request).await, 1);
    }
    assert_eq!(count(&other, "LeaseGranted", grant()).await, 1);
    let delete = write(vec![Operation::Delete { key: key(b"a/00/0000") }]);
    assert_eq!(count(&greedy, "succeeded: true", delete).await, 1);
    let recounted = async {
        while count(&greedy, "LeaseGranted", grant()).await == 0 {
            runtime::sleep(RETRY_INTERVAL).await;
        }
    };
    runtime::timeout(Duration::from_secs(60), recounted).await.unwrap();
}
