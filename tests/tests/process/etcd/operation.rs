//! What operators rely on: restarts, the member list, probes, metrics and maintenance.

use std::io::{Read, Write};
use std::net::TcpStream;

use aspen_etcd::proto::{
    CampaignRequest, DeleteRangeRequest, DeleteRangeResponse, PutRequest, TxnRequest,
    WatchCreateRequest,
};
use futures_util::stream::{self, StreamExt};
use serde_json::json;

use super::endpoint::{Endpoint, TIMEOUT, cluster, keyspace};
use crate::shell::{eventually, with};

/// Puts 128 keys with each transaction.
pub(super) async fn fill(endpoint: Endpoint, transactions: usize, value_bytes: usize) {
    let grpc = endpoint.grpc().await;
    let write = |txn| {
        let put = |index| {
            let (key, value) = (format!("k{index}/{txn}").into(), vec![7; value_bytes].into());
            PutRequest { key, value, ..Default::default() }.into()
        };
        let request = TxnRequest { success: (0..128).map(put).collect(), ..Default::default() };
        grpc.unary::<()>("/etcdserverpb.KV/Txn", request)
    };
    stream::iter(0..transactions).map(write).buffered(8).map(Result::unwrap).collect::<()>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_stop_finishes_accepted_calls_and_ends_waiting_ones() {
    let (mut cluster, [endpoint]) = cluster("").await;
    let (grpc, mut watch) = (endpoint.grpc().await, endpoint.watch_all(0).await);
    let (path, lock) =
        ("/v3lockpb.Lock/Lock", CampaignRequest { name: "l".into(), ..Default::default() });
    grpc.unary::<()>(path, lock.clone()).await.unwrap();
    watch.next().await;
    let waiter = tokio::spawn(async move { grpc.unary::<()>(path, lock).await });
    watch.next().await;
    let mut put = TcpStream::connect(("127.0.0.1", endpoint.0)).unwrap();
    put.set_read_timeout(Some(TIMEOUT)).unwrap();
    let head = "POST /v3/kv/put HTTP/1.1\r\nContent-Length: 14\r\nExpect: 100-continue\r\n\r\n";
    put.write_all(head.as_bytes()).and_then(|()| put.read_exact(&mut [0])).unwrap();

    let clients = tokio::spawn(async move {
        assert_eq!(
            watch.0.next().await.unwrap().unwrap_err().message,
            "etcdserver: server stopped"
        );
        put.write_all(br#"{"key":"YQ=="}"#).unwrap();
        with("200 OK", std::io::read_to_string(put).unwrap()).unwrap();
        assert_eq!(waiter.await.unwrap().unwrap_err().message, "etcdserver: server stopped");
    });
    cluster.terminate(1).await;
    clients.await.unwrap();
    cluster.restart(1);
    endpoint.wait_until_healthy();
    assert_eq!(endpoint.all_keys().await.len(), 2, "the put and the holder, but no waiter");
}

#[tokio::test(flavor = "multi_thread")]
async fn process_members_are_listed_as_they_are_and_lagging_ones_keep_their_watches() {
    let (mut cluster, endpoints) = cluster::<4>("--replication 3").await;
    let group = keyspace(&cluster, |metrics| metrics.learners.len() == 1).await;
    let (id, leader) = (group.learners[0].get(), endpoints[group.node.get() as usize - 1]);
    let learner = endpoints[id as usize - 1];
    let (_, refusal) = learner.post("maintenance/transfer-leadership", json!({"targetID": 1}));
    assert_eq!(refusal["message"], "etcdserver: not leader");

    let mut watch =
        learner.watch(WatchCreateRequest { key: "idle".into(), ..Default::default() }, false).await;
    assert!(watch.next().await.created);
    cluster.pause(id);
    fill(leader, 20, 0).await;
    leader.ok("kv/compaction", json!({"revision": 21}));
    let revision = leader.put("idle", "v", 0).await.unwrap();
    cluster.resume(id);
    assert_eq!(watch.next_revision().await, revision);

    cluster.terminate(id).await;
    eventually(|| with("\naspen_net_peers_online 2", leader.http("GET /metrics", "").unwrap().1));
    let listed = leader.ok("cluster/member/list", json!({}));
    assert_eq!(listed["members"][id as usize - 1]["clientURLs"], json!([learner.to_string()]));
    assert_eq!(listed.to_string().matches(r#""isLearner":true"#).count(), 1, "{listed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn process_probes_metrics_and_listings_have_etcds_shape() {
    let (_cluster, [endpoint]) = cluster("").await;
    let get = |path: &str| endpoint.http(&format!("GET {path}"), "").unwrap();
    for (id, ttl) in [(1, 900), (2, 300), (3, 600)] {
        endpoint.ok("lease/grant", json!({"ID": id, "TTL": ttl}));
    }
    let leases = endpoint.ok("lease/leases", json!({}));
    assert_eq!(leases["leases"], json!([{"ID": "2"}, {"ID": "3"}, {"ID": "1"}]));
    fill(endpoint, 2, 8_000).await;
    assert_eq!(endpoint.watch_all(2).await.next().await.header.unwrap().revision, 3);
    let start_revision = endpoint.put("k0/0", "v", 0).await.unwrap();
    endpoint.ok("kv/compaction", json!({"revision": start_revision}));
    let create = WatchCreateRequest {
        key: "k0/0".into(),
        start_revision,
        prev_kv: true,
        ..Default::default()
    };
    let mut watch = endpoint.watch(create, false).await;
    assert!(watch.next().await.created && watch.next().await.events[0].prev_kv.is_none());

    let (_, metrics) = get("/metrics");
    for name in [
        "process_resident_memory_bytes",
        "process_cpu_seconds_total",
        "etcd_server_proposals_applied_total",
        "etcd_network_client_grpc_received_bytes_total",
        "etcd_network_client_grpc_sent_bytes_total",
        r#"grpc_server_started_total{grpc_method="Watch""#,
    ] {
        let line = metrics.lines().find(|line| line.starts_with(name)).expect(name);
        assert!(line.rsplit(' ').next().unwrap().parse::<f64>().unwrap() > 0.0, "{line}");
    }

    assert_eq!(get("/livez/serializable_read?verbose").1, "[+]serializable_read ok\nok\n");
    endpoint.ok("maintenance/alarm", json!({"action": "ACTIVATE", "alarm": "CORRUPT"}));
    let paths = ["", "/data_corruption", "/linearizable_read", "?exclude=data_corruption", "/x"];
    assert_eq!(paths.map(|path| get(&format!("/readyz{path}")).0), [503, 503, 200, 200, 404]);
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_plain_user_gets_the_status_with_gzip_and_a_metadata_token() {
    let (_cluster, [endpoint]) = cluster("").await;
    super::auth::protect(endpoint).await;
    let login = endpoint.ok("auth/authenticate", json!({"name": "app", "password": "apppwd"}));
    let head = format!(
        "POST /etcdserverpb.Maintenance/Status HTTP/1.0\r\nContent-Type: application/grpc\r\n\
         Grpc-Encoding: gzip\r\nGrpc-Metadata-Token: {}\r\nContent-Length: 25\r\n\r\n",
        login["token"].as_str().unwrap()
    );
    let empty_message = b"\x01\0\0\0\x14\x1f\x8b\x08\0\0\0\0\0\0\x03\x03\0\0\0\0\0\0\0\0\0";
    let (mut socket, mut response) =
        (TcpStream::connect(("127.0.0.1", endpoint.0)).unwrap(), Vec::new());
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket.write_all(&[head.as_bytes(), empty_message].concat()).unwrap();
    socket.read_to_end(&mut response).unwrap();
    with(aspen_etcd::ETCD_VERSION, String::from_utf8_lossy(&response).into()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes 140,800 keys"]
async fn process_a_large_delete_takes_one_revision_and_no_election() {
    let (cluster, [endpoint, watched, _]) = cluster("").await;
    fill(endpoint, 1_100, 0).await;
    let term = keyspace(&cluster, |_| true).await.term;
    let mut watch = watched.watch_all(1_102).await;
    let all = DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
    let deleted: DeleteRangeResponse =
        endpoint.grpc().await.unary("/etcdserverpb.KV/DeleteRange", all).await.unwrap();
    assert_eq!((deleted.deleted, watch.next().await.events.len()), (140_800, 140_800));
    assert_eq!(endpoint.put("a", "v", 0).await.unwrap(), 1_103);
    assert_eq!((watch.next_revision().await, watched.all_keys().await.len()), (1_103, 1));
    assert_eq!(keyspace(&cluster, |_| true).await.term, term);
}
