//! What Aspen's own tickets can do with the data that etcd's users and roles protect.

use aspen_client::{Client, Ticket};
use aspen_core::request::backup::GetGrantedTtls;
use aspen_core::{
    ClientRequest, ClientResponse, Consistency, ErrorKind, GroupId, Key, KeyRange, KeyValueStore,
    LeaseId, Leases, ReadRequest, Revision, ScanRequest, SqlQuery, SqlRequest, Watch, WatchRequest,
};
use serde_json::json;
use tokio::time::timeout;

use super::endpoint::{TIMEOUT, cluster};
use super::restore::{enable_auth, run};
use crate::shell::with;

const LEASE: LeaseId = LeaseId::new(7);

async fn connect(ticket: &str) -> Client {
    Client::connect(ticket).await.unwrap()
}

/// Reads the keyspace in every way, and returns the kind of each error.
async fn refusals(client: &Client) -> Vec<ErrorKind> {
    let keyspace = client.etcd_keyspace().await.unwrap().unwrap();
    let get = |consistency| ReadRequest { keys: vec![Key::try_from("a").unwrap()], consistency };
    let ttls =
        GetGrantedTtls { group: GroupId::ETCD, leases: vec![LEASE], revision: Revision::ZERO };
    let kinds = [
        keyspace.read(get(Consistency::Linearizable)).await.err().map(|it| it.kind()),
        keyspace.read(get(Consistency::Stale)).await.err().map(|it| it.kind()),
        keyspace.scan(ScanRequest::new(KeyRange::all())).await.err().map(|it| it.kind()),
        keyspace.sql(SqlRequest::new("SELECT * FROM kv")).await.err().map(|it| it.kind()),
        keyspace.list().await.err().map(|it| it.kind()),
        client.request(&ttls).await.err().map(|it| it.kind()),
    ];
    kinds.into_iter().flatten().collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn process_only_admin_tickets_reach_a_keyspace_that_needs_a_password() {
    let (cluster, [endpoint]) = cluster("").await;
    let (admin, dir) = (&cluster.ticket(), cluster.directory().display());
    endpoint.ok("lease/grant", json!({"ID": 7, "TTL": 900}));
    endpoint.put("a", "open", 7).await.unwrap();
    let tickets = ["ticket --name app", "ticket --rights write"].map(|it| run(admin, it).unwrap());
    let client = connect(&tickets[0]).await;
    assert_eq!(refusals(&client).await, []);
    let keyspace = client.etcd_keyspace().await.unwrap().unwrap();
    let mut watch = keyspace.watch(WatchRequest::new(KeyRange::all())).await.unwrap();

    enable_auth(endpoint);
    let root = endpoint.grpc().await.login("root", "password").await.unwrap();
    let put = aspen_etcd::proto::PutRequest { key: "b".into(), ..Default::default() };
    root.unary::<aspen_etcd::proto::PutResponse>("/etcdserverpb.KV/Put", put).await.unwrap();
    let ended = timeout(TIMEOUT, watch.next()).await.unwrap().unwrap_err();
    assert_eq!(ended.kind(), ErrorKind::Denied, "{ended}");
    assert_eq!(keyspace.revoke(LEASE).await.unwrap_err().kind(), ErrorKind::Denied);

    for ticket in &tickets {
        assert_eq!(refusals(&connect(ticket).await).await, [ErrorKind::Denied; 6]);
        for command in [
            "kv --etcd get a".to_owned(),
            format!("backup {dir}/refused"),
            format!("backup --stale {dir}/refused"),
            format!("backup --follow {dir}/live"),
            format!("export --format etcd-snapshot {dir}/refused"),
        ] {
            with("use an admin ticket", run(ticket, &command).unwrap_err()).unwrap();
        }
        run(ticket, "kv set native value").unwrap();
    }
    assert!(!cluster.directory().join("refused").exists());
    assert_eq!(refusals(&connect(admin).await).await, []);
    assert_eq!(run(admin, "kv --etcd get a").unwrap(), "open");
}

#[tokio::test(flavor = "multi_thread")]
async fn process_only_admin_tickets_read_a_registry_that_can_hold_password_hashes() {
    let (cluster, [_]) = cluster("").await;
    let admin = &cluster.ticket();
    let scan = async |ticket: &str| {
        let (client, node) = (connect(ticket).await, &ticket.parse::<Ticket>().unwrap().peers[0]);
        let (group, request) = (GroupId::META, ScanRequest::new(KeyRange::all()));
        match client.channel().call(node, ClientRequest::Scan { group, request }, TIMEOUT).await {
            Ok(ClientResponse::Scan(page)) => page.err().map(|error| error.kind()),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(scan(admin).await, None);
    assert_eq!(scan(&run(admin, "ticket --rights write").unwrap()).await, Some(ErrorKind::Denied));
}
