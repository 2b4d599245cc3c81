//! Users and roles.

use std::process::Command;

use aspen_etcd::import::{RemoteError, RemoteEtcd};
use aspen_etcd::proto::*;
use aspen_tests::program;
use aspen_tests::workload::SeededRandom;
use futures_util::stream::{self, StreamExt};
use serde_json::json;
use tokio::time::timeout;

use super::endpoint::{Endpoint, TIMEOUT, cluster, real_etcd};
use super::requests::{KEYS, Requests};
use crate::isolation::isolated;
use crate::shell::{aspen, output, read, with};

const DENIED: i32 = 7;

/// Adds `root`, and `app` with a range in base64. Passwords are `<name>pwd`.
pub(super) fn add_users(endpoint: Endpoint, key: &str, range_end: &str) {
    for name in ["root", "app"] {
        endpoint.ok("auth/user/add", json!({"name": name, "password": format!("{name}pwd")}));
        endpoint.ok("auth/role/add", json!({"name": name}));
        endpoint.ok("auth/user/grant", json!({"user": name, "role": name}));
    }
    let perm = json!({"permType": "READWRITE", "key": key, "range_end": range_end});
    endpoint.ok("auth/role/grant", json!({"name": "app", "perm": perm}));
}

/// Enables authentication. `app` may use the keys from `a` up to `b`.
pub(super) async fn protect(endpoint: Endpoint) -> [RemoteEtcd; 2] {
    add_users(endpoint, "YQ==", "Yg==");
    endpoint.ok("auth/enable", json!({}));
    let grpc = endpoint.grpc().await;
    [grpc.login("root", "rootpwd").await.unwrap(), grpc.login("app", "apppwd").await.unwrap()]
}

/// Returns the first response as text.
macro_rules! call {
    ($client:expr, $path:literal, $request:expr => $response:ty) => {
        async {
            let mut responses = $client.call::<$response>($path, stream::iter([$request])).await?;
            let first = timeout(TIMEOUT, responses.next()).await.unwrap().unwrap()?;
            Ok::<_, RemoteError>(format!("{first:?}"))
        }
        .await
    };
}

const CALLS: u64 = 12;

async fn send(to: &RemoteEtcd, it: &Requests, call: u64) -> Result<String, RemoteError> {
    let (id, key) = (it.lease(), it.put().key);
    match call {
        0 => call!(to, "/etcdserverpb.KV/Range", it.range() => RangeResponse),
        1 => call!(to, "/etcdserverpb.KV/RangeStream", it.range() => RangeStreamResponse),
        2 => call!(to, "/etcdserverpb.KV/Put", it.put() => PutResponse),
        3 => call!(to, "/etcdserverpb.KV/DeleteRange", it.delete() => DeleteRangeResponse),
        4 => call!(to, "/etcdserverpb.KV/Txn", it.txn(2, true) => TxnResponse),
        5 => {
            let request = CompactionRequest { revision: it.revision, physical: false };
            call!(to, "/etcdserverpb.KV/Compact", request => HeaderOnly)
        }
        6 => call!(to, "/etcdserverpb.Lease/LeaseRevoke", LeaseRef { id } => HeaderOnly),
        7 => {
            let request = LeaseTimeToLiveRequest { id, keys: true };
            call!(to, "/etcdserverpb.Lease/LeaseTimeToLive", request => LeaseTimeToLiveResponse)
        }
        8 => call!(to, "/v3lockpb.Lock/Unlock", UnlockRequest { key } => HeaderOnly),
        9 => {
            let request = LeaderRequest { name: key };
            call!(to, "/v3electionpb.Election/Leader", request => LeaderResponse)
        }
        10 => {
            let leader =
                Some(LeaderKey { key: [&key[..], b"new"].concat().into(), ..Default::default() });
            let request = ProclaimRequest { leader, value: "v".into() };
            call!(to, "/v3electionpb.Election/Proclaim", request => HeaderOnly)
        }
        _ => {
            let create = WatchCreateRequest { start_revision: it.revision, ..it.watch() };
            let create = WatchRequest { create_request: Some(create), ..Default::default() };
            let progress = WatchRequest { progress_request: Some(Empty {}), ..Default::default() };
            let watch = to.call::<WatchResponse>(
                "/etcdserverpb.Watch/Watch",
                stream::iter([create, progress]),
            );
            let mut watch = watch.await?;
            let mut next = async || timeout(TIMEOUT, watch.next()).await.unwrap().unwrap();
            Ok(if next().await?.canceled { String::new() } else { format!("{:?}", next().await?) })
        }
    }
}

/// Returns how many calls were served, or the violation. Those of a `hole` are made as root.
async fn round(
    [root, app]: &[RemoteEtcd; 2],
    seed: u64,
    hole: Option<u64>,
) -> Result<usize, String> {
    let grant = LeaseGrantRequest { id: 1, ttl: 900 };
    let _ = call!(root, "/etcdserverpb.Lease/LeaseGrant", grant => Empty);
    let put = |key: &[u8]| PutRequest {
        key: key.to_vec().into(),
        value: "SECRET".into(),
        lease: 1,
        ..Default::default()
    };
    let outside = KEYS.into_iter().filter(|key| key[0] != b'a').chain([&b"c/SECRET"[..]]);
    let fill =
        TxnRequest { success: outside.map(|key| put(key).into()).collect(), ..Default::default() };
    let filled: HeaderOnly = root.unary("/etcdserverpb.KV/Txn", fill).await.unwrap();
    let requests =
        Requests { random: SeededRandom::new(seed), revision: filled.header.unwrap().revision };
    let state = async |revision| {
        let all = RangeRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            revision,
            ..Default::default()
        };
        let mut kvs = root.unary::<RangeResponse>("/etcdserverpb.KV/Range", all).await.ok()?.kvs;
        kvs.retain(|it| it.key[0] != b'a' || it.lease == 1);
        Some(kvs)
    };
    let (before, mut served) = ([state(0).await, state(requests.revision - 1).await], 0);
    for _ in 0..if hole.is_some() { 40 } else { 400 } {
        let call = hole.unwrap_or_else(|| requests.random.below(CALLS));
        match send(if hole.is_some() { root } else { app }, &requests, call).await {
            Ok(response) if response.contains("SECRET") => return Err(response),
            response => served += usize::from(response.is_ok()),
        }
    }
    let after = [state(0).await, state(requests.revision - 1).await];
    if before == after { Ok(served) } else { Err(format!("{before:?} became {after:?}")) }
}

#[tokio::test(flavor = "multi_thread")]
async fn process_random_calls_stay_within_the_role_and_planted_holes_are_caught() {
    let (_cluster, [endpoint]) = cluster("").await;
    let users = protect(endpoint).await;
    for seed in 0..3 {
        assert!(round(&users, seed, None).await.unwrap() > 60, "too little was served");
    }
    for hole in 0..CALLS {
        assert!(round(&users, 1, Some(hole)).await.is_err(), "call {hole} was not caught");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn process_changes_of_users_reach_other_gateways_and_open_watches() {
    let (cluster, [first, second]) = cluster("").await;
    let [root, _] = protect(first).await;
    assert_eq!(second.grpc().await.login("app", "wrongpwd").await.unwrap_err().code, 3);
    assert_eq!(second.put("a", "", 0).await.unwrap_err().message, "etcdserver: user name is empty");
    let app = second.grpc().await.login("app", "apppwd").await.unwrap();
    let promotion = GrantRoleRequest { user: "app".into(), role: "root".into() };
    let promoted = call!(app, "/etcdserverpb.Auth/UserGrantRole", promotion => Empty);
    assert_eq!(promoted.unwrap_err().code, DENIED);
    let create = WatchCreateRequest { key: "a".into(), ..Default::default() };
    let create =
        stream::iter([WatchRequest { create_request: Some(create), ..Default::default() }]);
    let mut watch = app.call::<WatchResponse>("/etcdserverpb.Watch/Watch", create).await.unwrap();
    assert!(!watch.next().await.unwrap().unwrap().canceled);

    let change =
        ChangePasswordRequest { name: "app".into(), password: "newpwd".into(), hashed: "".into() };
    call!(root, "/etcdserverpb.Auth/UserChangePassword", change => Empty).unwrap();
    app.login("app", "newpwd").await.unwrap();
    let put = PutRequest { key: "a".into(), ..Default::default() };
    call!(root, "/etcdserverpb.KV/Put", put => Empty).unwrap();
    let ended = timeout(TIMEOUT, watch.next()).await.unwrap().unwrap().unwrap();
    assert!(ended.events.is_empty() && ended.cancel_reason.ends_with("invalid auth token"));
    let logs = [1, 2].map(|id| read(&cluster.node_directory(id).join("log")).unwrap()).concat();
    assert!(logs.contains("etcd user app") && logs.contains("UserChangePassword"));
    assert!(!logs.contains("pwd"));
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_gateway_that_missed_a_change_does_not_use_the_old_rules() {
    let (mut cluster, [first, _, lagging]) = cluster("").await;
    let anonymous = lagging.grpc().await;
    anonymous.revision().await.unwrap();
    cluster.pause(3);
    protect(first).await;
    let (put, grant) = (
        PutRequest { key: "a".into(), ..Default::default() },
        GrantRoleRequest { user: "app".into(), role: "root".into() },
    );
    let (put, grant, ()) = tokio::join!(
        anonymous.unary::<()>("/etcdserverpb.KV/Put", put),
        anonymous.unary::<()>("/etcdserverpb.Auth/UserGrantRole", grant),
        async {
            // Gives the calls a head start on replication.
            tokio::time::sleep(TIMEOUT / 600).await;
            cluster.resume(3);
        }
    );
    assert!(put.is_err() && grant.is_err(), "{put:?} {grant:?}");
    assert_eq!(
        lagging.put("a", "", 0).await.unwrap_err().message,
        "etcdserver: user name is empty"
    );
}

#[test]
fn process_a_public_url_needs_authentication() {
    isolated("etcd::auth::process_a_public_url_needs_authentication", async {
        let flags = [
            "--etcd-listen-client-urls=http://0.0.0.0:2379,http://127.0.0.1:2380",
            "--etcd-advertise-client-urls=http://127.0.0.1:2379",
        ];
        let (mut cluster, [_]) = cluster("").await;
        let mut new = Command::new(program("aspen-node"));
        new.args(flags).args(["--id=1", "--cookie=c", "--bootstrap", "--dir"]);
        with(
            "anyone on the network",
            output(new.arg(cluster.directory().join("new"))).unwrap_err(),
        )
        .unwrap();
        cluster.restart_with(1, &flags).await;
        let (public, local) = (Endpoint(2379), Endpoint(2380));
        local.wait_until_healthy();
        assert_eq!(public.put("a", "", 0).await.unwrap_err().code, DENIED);
        assert_eq!(public.post("auth/user/add", json!({"name": "root"})).0, 403);
        assert_eq!(public.post("watch", "").0, 403);
        assert_eq!(public.http("GET /health", "").unwrap().0, 503);
        protect(local).await;
        public.grpc().await.login("root", "rootpwd").await.unwrap().revision().await.unwrap();
    });
}

const SCRIPT: &str = "auth status; auth enable; user add root:r; user add root:r; auth enable;
    user add u:u; ROOT user add u:u; ROOT user add n --no-password; ROOT role add r;
    ROOT role add r; ROOT user grant-role u x; ROOT user grant-role u r;
    ROOT role grant-permission r readwrite a/ --prefix; ROOT role grant-permission r read b d;
    ROOT role grant-permission r write x --from-key; ROOT role grant-permission r read z a;
    ROOT role get r; ROOT role get root; ROOT user get u --detail; ROOT user list; ROOT role list;
    USER put a/1 v; USER put b v; USER get b d; USER get b e; USER del y; USER del y --prev-kv;
    USER get a/ --prefix; USER user get u; USER user get root; USER role get r; USER role list;
    USER compact 1; USER lease list; USER alarm list; USER lock a/l true; --user u:x get a/1;
    --user n:x get a/1; get a/1; ROOT role revoke-permission r b; ROOT role revoke-permission r b d;
    USER get b; ROOT user delete root; ROOT role delete root; ROOT user revoke-role root root;
    ROOT user revoke-role u r; ROOT user revoke-role u r; USER get a/1; ROOT role delete r;
    ROOT user delete u; ROOT user delete u; ROOT auth status; ROOT auth disable; auth status";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd and etcdctl"]
async fn process_etcdctl_manages_users_as_in_etcd() {
    let (cluster, [gateway]) = cluster("").await;
    let (_etcd, etcd) = real_etcd(cluster.directory());
    for line in SCRIPT.replace("ROOT", "--user root:r").replace("USER", "--user u:u").split(';') {
        let run = |endpoint: Endpoint| {
            let mut etcdctl = Command::new("etcdctl");
            let done = etcdctl
                .arg(format!("--endpoints={endpoint}"))
                .args(line.split_whitespace())
                .output()
                .unwrap();
            let text = String::from_utf8([done.stdout, done.stderr].concat()).unwrap();
            // The client's own log has times and addresses.
            (
                done.status,
                text.lines().filter(|it| !it.starts_with('{')).collect::<Vec<_>>().join("\n"),
            )
        };
        assert_eq!(run(gateway), run(etcd), "{line}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn process_an_import_keeps_users_and_passwords() {
    let (cluster, [gateway]) = cluster("").await;
    let (_etcd, etcd) = real_etcd(cluster.directory());
    etcd.put("a", "moved", 0).await.unwrap();
    protect(etcd).await;
    std::fs::write(cluster.directory().join("password"), "rootpwd\n").unwrap();
    let import = format!(
        "import --format etcd-snapshot {etcd} --etcd-user root --etcd-password-file password"
    );
    let import = || output(aspen(&cluster.ticket(), &import).current_dir(cluster.directory()));
    with("2 users and 2 roles", import().unwrap()).unwrap();
    with("the etcd keyspace is not empty", import().unwrap_err()).unwrap();
    gateway.put("a", "", 0).await.unwrap_err();
    let app = gateway.grpc().await.login("app", "apppwd").await.unwrap();
    let get = |key: &'static str| RangeRequest { key: key.into(), ..Default::default() };
    with("moved", call!(app, "/etcdserverpb.KV/Range", get("a") => RangeResponse).unwrap())
        .unwrap();
    assert_eq!(call!(app, "/etcdserverpb.KV/Range", get("b") => Empty).unwrap_err().code, DENIED);
}
