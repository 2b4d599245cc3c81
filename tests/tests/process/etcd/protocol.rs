//! What random requests do not reach: waiting calls, alarms, limits and TLS.

use aspen_etcd::import::RemoteEtcd;
use aspen_etcd::proto::{
    CampaignRequest, CampaignResponse, EventType, GrantRoleRequest, LeaderRequest, LeaderResponse,
    NameRef, RangeRequest, RangeStreamResponse, WatchCreateRequest,
};
use futures_util::stream::{self, StreamExt, TryStreamExt};
use serde_json::json;
use tokio::time::timeout;

use super::endpoint::{Endpoint, TIMEOUT, cluster, free_ports};
use crate::shell::{aspen, output, with};

#[tokio::test(flavor = "multi_thread")]
async fn process_candidates_win_in_order_and_one_that_leaves_is_withdrawn() {
    let (_cluster, [endpoint]) = cluster("").await;
    let (grpc, mut changes) = (endpoint.grpc().await, endpoint.watch_all(0).await);
    let name = stream::iter([LeaderRequest { name: "e".into() }]);
    let leaders = grpc.call::<LeaderResponse>("/v3electionpb.Election/Observe", name).await;
    let mut leaders = leaders.unwrap().map(|leader| leader.unwrap().kv.unwrap().key);
    let mut campaigns = Vec::new();
    for lease in [10, 11, 12] {
        endpoint.ok("lease/grant", json!({"ID": lease, "TTL": 600}));
        let request = CampaignRequest { name: "e".into(), lease, value: "v".into() };
        let (grpc, path) = (grpc.clone(), "/v3electionpb.Election/Campaign");
        let campaign = async move { grpc.unary::<CampaignResponse>(path, request).await };
        campaigns.push(tokio::spawn(campaign));
        changes.next().await;
    }
    assert_eq!(timeout(TIMEOUT, leaders.next()).await.unwrap().unwrap(), "e/a");
    campaigns.remove(1).abort();
    assert_eq!(changes.next().await.events[0].kind, EventType::DELETE);
    assert!(!campaigns[1].is_finished());
    endpoint.ok("lease/revoke", json!({"ID": 10}));
    let won = timeout(TIMEOUT, campaigns.remove(1)).await.unwrap().unwrap().unwrap();
    assert_eq!(won.leader.unwrap().key, "e/c");
    assert_eq!(timeout(TIMEOUT, leaders.next()).await.unwrap().unwrap(), "e/c");
}

#[tokio::test(flavor = "multi_thread")]
async fn process_large_values_are_paged_fragmented_and_limited() {
    let (_cluster, [endpoint]) = cluster("").await;
    for key in ["a", "b", "c"] {
        endpoint.put(key, vec![1; 1_200_000], 0).await.unwrap();
    }
    let refusal = async |len| endpoint.put("d", vec![0; len], 0).await.unwrap_err();
    assert_eq!(refusal(1_600_000).await.message, "etcdserver: request is too large");
    assert_eq!(refusal(2_200_000).await.code, 8);
    assert_eq!(endpoint.post("kv/put", "{").0, 400);

    let all = RangeRequest { key: "a".into(), range_end: "z".into(), ..Default::default() };
    let (grpc, two) = (endpoint.grpc().await, stream::iter([RangeRequest { limit: 2, ..all }]));
    let chunks = grpc.call::<RangeStreamResponse>("/etcdserverpb.KV/RangeStream", two).await;
    let chunks = chunks.unwrap().map_ok(|chunk| chunk.range_response.unwrap());
    let chunks = chunks.map_ok(|it| (it.kvs.len(), it.count, it.more)).try_collect::<Vec<_>>();
    assert_eq!(chunks.await.unwrap(), [(1, 0, false), (1, 3, true)]);

    let (range_end, prev_kv, fragment) = ("z".into(), true, true);
    let create = WatchCreateRequest { range_end, prev_kv, fragment, ..Default::default() };
    let mut watch = endpoint.watch(create, false).await;
    assert!(watch.next().await.created);
    endpoint.ok("kv/deleterange", json!({"key": "AA==", "range_end": "AA=="}));
    for is_fragment in [true, true, false] {
        let response = watch.next().await;
        assert_eq!((response.events.len(), response.fragment), (1, is_fragment));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn process_an_alarm_stops_puts_and_leases_still_expire() {
    let (cluster, [endpoint]) = cluster("").await;
    assert_eq!(endpoint.ok("lease/grant", json!({"ID": 1}))["TTL"], "2");
    endpoint.ok("lease/grant", json!({"ID": 2, "TTL": 5}));
    let mut watch = endpoint.watch_all(endpoint.put("a", "v", 2).await.unwrap() + 1).await;
    let alarm = |action| json!({"action": action, "memberID": 1, "alarm": "NOSPACE"});
    endpoint.ok("maintenance/alarm", alarm("ACTIVATE"));
    let refusal = endpoint.put("b", "v", 0).await.unwrap_err();
    assert_eq!(refusal.message, "etcdserver: mvcc: database space exceeded");
    assert_eq!(endpoint.http("GET /health", "").unwrap().0, 503);
    assert_eq!(watch.next().await.events[0].kind, EventType::DELETE);
    with("NOSPACE", output(&mut aspen(&cluster.ticket(), "doctor")).unwrap_err()).unwrap();
    endpoint.ok("maintenance/alarm", alarm("DEACTIVATE"));
    endpoint.put("b", "v", 0).await.unwrap();
    let (_, metrics) = endpoint.http("GET /metrics", "").unwrap();
    let refused = r#"grpc_server_handled_total{grpc_code="ResourceExhausted",grpc_method="Put""#;
    assert!(metrics.contains("\netcd_server_has_leader 1") && metrics.contains(refused));
}

#[tokio::test(flavor = "multi_thread")]
async fn process_tls_admits_only_clients_with_a_trusted_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let [server, client, stranger] = ["server", "client", "stranger"].map(|name| {
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let (cert, key) = (made.cert.pem(), made.signing_key.serialize_pem());
        std::fs::write(dir.path().join(name), format!("{cert}{key}")).unwrap();
        (cert.into_bytes(), key.into_bytes())
    });
    let [secure] = free_ports().map(|port| Endpoint(port).to_string().replace("http", "https"));
    let flags = format!(
        "--etcd-listen-client-urls {secure} --etcd-cert-file {0}/server --etcd-key-file {0}/server \
         --etcd-trusted-ca-file {0}/client --etcd-client-cert-auth",
        dir.path().display()
    );
    let (_cluster, [plain]) = cluster(&flags).await;
    let read = async |identity| {
        RemoteEtcd::connect(&secure, Some(server.0.clone()), identity).await?.revision().await
    };
    assert_eq!(read(Some(client.clone())).await.unwrap().get(), 1);
    read(Some(stranger)).await.unwrap_err();
    read(None).await.unwrap_err();

    let ([root, _], name) =
        (super::auth::protect(plain).await, "rcgen self signed cert".to_owned());
    assert_eq!(read(Some(client.clone())).await.unwrap_err().code, 7);
    let probe = RemoteEtcd::connect(&secure, Some(server.0.clone()), Some(client.clone()));
    let probe = probe.await.unwrap();
    for (method, denial) in [
        ("/etcdserverpb.Maintenance/Alarm", None),
        ("/etcdserverpb.Cluster/MemberList", None),
        ("/etcdserverpb.Lease/LeaseGrant", Some(7)),
    ] {
        let answer = probe.unary::<()>(method, ()).await;
        assert_eq!(answer.err().map(|it| it.code), denial, "{method}");
    }
    root.unary::<()>("/etcdserverpb.Auth/UserAdd", NameRef { name: name.clone() }).await.unwrap();
    let grant = GrantRoleRequest { user: name, role: "root".to_owned() };
    root.unary::<()>("/etcdserverpb.Auth/UserGrantRole", grant).await.unwrap();
    read(Some(client)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn process_head_over_http2_has_no_body() {
    let (_cluster, [endpoint]) = cluster("").await;
    let mut client = super::stalled_client::StalledClient::connect(endpoint);
    assert!(client.response_has_body("GET", "/health"));
    assert!(!client.response_has_body("HEAD", "/health"));
}
