//! The same random requests get the same responses from Aspen and from etcd.
//!
//! `ASPEN_ETCD_SEED` and `ASPEN_ETCD_REQUESTS` choose another or a longer sequence.

use aspen_etcd::import::RemoteEtcd;
use aspen_etcd::proto::{self, to_json};
use aspen_tests::workload::SeededRandom;
use prost::Message;
use serde_json::{Value as Json, json};

use super::endpoint::{Endpoint, cluster, real_etcd};
use super::requests::Requests;

/// The checksum of etcd's responses to the first requests of seed 1, for runs without etcd.
const PINNED_REQUESTS: usize = 1_500;
const PINNED_CHECKSUM: u64 = 13_647_626_104_838_884_089;

struct Session {
    endpoint: Endpoint,
    grpc: RemoteEtcd,
    requests: Requests,
}

/// A request and its response.
type Exchange = (String, Json);

macro_rules! call {
    ($session:ident, $grpc:literal, $json:literal, $request:expr => $response:ident) => {
        $session.call::<proto::$response>(concat!("/etcdserverpb.", $grpc), $json, $request).await
    };
}

impl Session {
    async fn new(endpoint: Endpoint, seed: u64) -> Self {
        let requests = Requests { random: SeededRandom::new(seed), revision: 1 };
        Self { endpoint, grpc: endpoint.grpc().await, requests }
    }

    async fn step(&mut self) -> Exchange {
        let it = &self.requests;
        let (request, mut response) = match it.random.below(100) {
            0..25 => call!(self, "KV/Range", "kv/range", it.range() => RangeResponse),
            25..45 => call!(self, "KV/Put", "kv/put", it.put() => PutResponse),
            45..50 => {
                call!(self, "KV/DeleteRange", "kv/deleterange", it.delete() => DeleteRangeResponse)
            }
            50..87 => call!(self, "KV/Txn", "kv/txn", it.txn(2, true) => TxnResponse),
            87..89 => self.compact().await,
            89..91 => self.watch().await,
            _ => self.lease().await,
        };
        normalize(&mut response);
        if let Some(revision) = response["header"]["revision"].as_str() {
            self.requests.revision = revision.parse().unwrap();
        }
        (request, response)
    }

    async fn call<R: Message + proto::Json + 'static>(
        &self,
        grpc: &'static str,
        path: &str,
        request: impl Message + proto::Json + 'static,
    ) -> Exchange {
        let text = to_json(&request);
        if self.requests.random.one_in(2) {
            let (status, mut response) = self.endpoint.post(path, &text);
            response["status"] = status.into();
            return (format!("{path} {text}"), response);
        }
        let response = match self.grpc.unary::<R>(grpc, request).await {
            Ok(response) => parsed(&response),
            Err(error) => json!({"code": error.code, "message": error.message}),
        };
        (format!("{grpc} {text}"), response)
    }

    async fn compact(&self) -> Exchange {
        let revision = self.requests.revision().max(2);
        let request = proto::CompactionRequest { revision, physical: true };
        call!(self, "KV/Compact", "kv/compaction", request => HeaderOnly)
    }

    async fn lease(&self) -> Exchange {
        let (id, ttl) = (self.requests.lease(), self.requests.pick(&[9_000, 90_000, i64::MAX]));
        let (lease, grant) = (proto::LeaseRef { id }, proto::LeaseGrantRequest { id, ttl });
        let ask = proto::LeaseTimeToLiveRequest { id, keys: self.requests.random.one_in(2) };
        let all = proto::Empty {};
        match self.requests.random.below(7) {
            0 => call!(self, "Lease/LeaseRevoke", "kv/lease/revoke", lease => HeaderOnly),
            1 => call!(self, "Lease/LeaseKeepAlive", "lease/keepalive", lease => LeaseResponse),
            2 => call!(self, "Lease/LeaseLeases", "lease/leases", all => LeaseLeasesResponse),
            3 => call!(
                self, "Lease/LeaseTimeToLive", "lease/timetolive", ask => LeaseTimeToLiveResponse
            ),
            _ => call!(self, "Lease/LeaseGrant", "lease/grant", grant => LeaseResponse),
        }
    }

    /// Collects a watch's messages until it ends or reports progress.
    async fn watch(&self) -> Exchange {
        let create = self.requests.watch();
        let (request, mut watch) = (to_json(&create), self.endpoint.watch(create, true).await);
        let (mut events, mut others) = (Vec::new(), Vec::new());
        loop {
            let response = watch.next().await;
            others.extend(response.events.is_empty().then(|| parsed(&response)));
            events.extend(response.events);
            if response.canceled || response.watch_id == -1 {
                break;
            }
        }
        let position = |event: &proto::Event| event.kv.clone().map(|kv| (kv.mod_revision, kv.key));
        assert!(events.is_sorted_by_key(|event| position(event).unwrap().0));
        events.sort_by_key(position);
        (request, json!({"events": Json::from_iter(events.iter().map(parsed)), "others": others}))
    }
}

fn parsed(message: &impl proto::Json) -> Json {
    serde_json::from_str(&to_json(message)).unwrap()
}

/// Removes what depends on the server's identity or its clock, and sorts what has no order.
fn normalize(response: &mut Json) {
    response.as_array_mut().into_iter().flatten().for_each(normalize);
    let Some(fields) = response.as_object_mut() else { return };
    // Whether etcd repeats the message as `error` depends on how it was built.
    if fields.get("error") == fields.get("message") {
        fields.remove("error");
    }
    fields.sort_keys();
    for (name, value) in fields.iter_mut() {
        normalize(value);
        match (name.as_str(), value) {
            ("cluster_id" | "member_id" | "raft_term", value) => *value = "set".into(),
            ("keys" | "leases", Json::Array(items)) => items.sort_by_key(Json::to_string),
            _ => {}
        }
    }
    if fields.contains_key("grantedTTL") {
        fields["TTL"] = "set".into();
    }
}

async fn pinned_checksum(endpoint: Endpoint) -> u64 {
    let (mut session, mut sum) = (Session::new(endpoint, 1).await, 0_u64);
    for _ in 0..PINNED_REQUESTS {
        let response = session.step().await.1.to_string();
        sum = response.bytes().fold(sum, |sum, it| sum.wrapping_mul(131).wrapping_add(it.into()));
    }
    sum
}

#[tokio::test(flavor = "multi_thread")]
async fn process_responses_have_the_checksum_of_etcds() {
    let (_cluster, [endpoint]) = cluster("--head-bytes-max 65536").await;
    let hint = "`process_responses_equal_etcds` shows the differences";
    assert_eq!(pinned_checksum(endpoint).await, PINNED_CHECKSUM, "{hint}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd 3.5.30"]
async fn process_the_pinned_checksum_is_etcds() {
    let dir = tempfile::tempdir().unwrap();
    let (_etcd, endpoint) = real_etcd(dir.path());
    assert_eq!(pinned_checksum(endpoint).await, PINNED_CHECKSUM);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd 3.5.30"]
async fn process_responses_equal_etcds() {
    let setting = |name, default| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    let (seed, requests) = (setting("ASPEN_ETCD_SEED", 1), setting("ASPEN_ETCD_REQUESTS", 5_000));
    let (cluster, [.., follower]) = cluster::<3>("--head-bytes-max 65536").await;
    let (_etcd, endpoint) = real_etcd(cluster.directory());
    let mut sessions = [Session::new(follower, seed).await, Session::new(endpoint, seed).await];
    let mut differences = Vec::new();
    for step in 0..requests {
        let ((request, ours), (_, theirs)) = (sessions[0].step().await, sessions[1].step().await);
        if ours != theirs {
            differences.push(format!("request {step}: {request}\nAspen: {ours}\netcd:  {theirs}"));
        }
        if differences.len() == 20 {
            break;
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
