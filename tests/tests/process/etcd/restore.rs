//! Credentials in backups, and restores as one operation.

use aspen_core::request::credentials::Credentials;
use aspen_core::runtime;
use aspen_etcd::proto::{AuthStore, Message, RangeRequest, RangeResponse};
use aspen_tests::ProcessCluster;
use serde_json::json;

use super::endpoint::{Endpoint, cluster};
use crate::shell::{Daemon, aspen, eventually, output, read, with};

pub(super) fn run(ticket: &str, arguments: &str) -> Result<String, String> {
    output(&mut aspen(ticket, arguments)).map(|text| text.trim().to_owned())
}

/// Returns what a successful command writes to standard error.
fn remarks(ticket: &str, arguments: &str) -> String {
    let done = aspen(ticket, arguments).output().unwrap();
    assert!(done.status.success(), "{done:?}");
    String::from_utf8(done.stderr).unwrap()
}

pub(super) fn enable_auth(endpoint: Endpoint) {
    endpoint.ok("auth/user/add", json!({"name": "root", "password": "password"}));
    endpoint.ok("auth/user/grant", json!({"user": "root", "role": "root"}));
    endpoint.ok("auth/enable", json!({}));
}

/// Checks that only a user can read the key `a`.
pub(super) async fn is_protected(endpoint: Endpoint) {
    let (anonymous, get) =
        (endpoint.grpc().await, RangeRequest { key: "a".into(), ..Default::default() });
    let refused = anonymous.unary::<RangeResponse>("/etcdserverpb.KV/Range", get.clone()).await;
    with("user name is empty", refused.unwrap_err().message).unwrap();
    let root = anonymous.login("root", "password").await.unwrap();
    let found: RangeResponse = root.unary("/etcdserverpb.KV/Range", get).await.unwrap();
    assert_eq!(found.kvs[0].value, "secret");
}

#[test]
fn a_backup_reads_the_flag_as_the_gateway_encodes_it() {
    for (revision, enabled) in
        [0, 16, 300, u64::MAX].into_iter().flat_map(|at| [(at, false), (at, true)])
    {
        let etcd_auth = AuthStore { revision, enabled, disabled_at: 1, ..Default::default() }
            .encode_to_vec()
            .into();
        assert_eq!(Credentials { etcd_auth, tickets: Vec::new() }.protects_etcd(), enabled);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_killed_restore_stays_closed_and_brings_back_the_credentials() {
    let (source, [endpoint]) = cluster("").await;
    let (admin, live) = (&source.ticket(), source.directory().join("live"));
    let following =
        Daemon::start(aspen(admin, "backup --follow").arg(&live), live.with_extension("log"));
    eventually(|| read(&live.join("aspen_backup.prom")));
    endpoint.put("a", "secret", 0).await.unwrap();
    enable_auth(endpoint);
    let old = run(admin, "ticket --name app --prefix app/").unwrap();
    for command in
        ["kv set app/k v", "ticket --name gone", "ticket revoke gone", "ticket --name late"]
    {
        run(admin, command).unwrap();
    }
    let now_ms = runtime::unix_time_ms();
    eventually(|| {
        aspen_backup::last_recorded_ms(&live)
            .filter(|at| *at > now_ms)
            .ok_or("it is behind".to_owned())
    });
    drop(following);

    let (target, [restored]) = cluster("--shards 2").await;
    let (admin, restore) = (&target.ticket(), &format!("restore {}", live.display()));
    run(admin, "ticket --name late").and(run(admin, "ticket revoke late")).unwrap();
    with("needed a password", run(admin, &format!("{restore} --etcd --prefix a")).unwrap_err())
        .unwrap();
    let restoring =
        Daemon::start(&mut aspen(admin, restore), target.directory().join("restore.log"));
    eventually(|| with("refuse writes: 3", run(admin, "cluster status")?));
    drop(restoring);
    restored.put("b", "", 0).await.unwrap_err();
    with("had been interrupted", run(admin, restore).unwrap()).unwrap();
    is_protected(restored).await;
    has_only_a_new_app_ticket(&target, &old);
}

pub(super) fn has_only_a_new_app_ticket(cluster: &ProcessCluster, old: &str) {
    let all = run(&cluster.ticket(), "ticket reissue --all").unwrap();
    let new = all.strip_prefix("app ").unwrap();
    let id = |text: &str| text.parse::<aspen_client::Ticket>().unwrap().grant.unwrap().id();
    assert_ne!(id(new), id(old));
    assert_eq!(run(new, "kv get app/k").unwrap(), "v");
    with("is limited", run(new, "kv get other").unwrap_err()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_backup_without_protection_never_removes_that_of_the_target() {
    let (source, [endpoint]) = cluster("").await;
    let (admin, dir) = (&source.ticket(), source.directory().display());
    endpoint.put("a", "secret", 0).await.unwrap();
    endpoint.ok("auth/role/add", json!({"name": "unused"}));
    run(admin, "--namespace app/ doc create shop/orders").unwrap();
    run(admin, &format!("backup {dir}/open")).unwrap();
    let reader = run(admin, "ticket --rights read").unwrap();
    with("omits named tickets", remarks(&reader, &format!("backup {dir}/omitted"))).unwrap();
    let contents = run(admin, &format!("backup inspect {dir}/omitted")).unwrap();
    with("credentials: omitted", with("namespace app/: shop/orders", contents).unwrap()).unwrap();

    let (target, [unprotected]) = cluster("").await;
    for nothing in ["--prefix typo", "--etcd --prefix typo", "--namespace app/ --collection shop"] {
        with(
            "the backup",
            run(&target.ticket(), &format!("restore {dir}/open {nothing}")).unwrap_err(),
        )
        .unwrap();
    }
    let restore = |flags| run(&target.ticket(), &format!("restore {dir}/omitted{flags}"));
    for flags in ["", " --etcd", " --etcd --prefix a"] {
        with("may have needed a password", restore(flags).unwrap_err()).unwrap();
    }
    restore(" --allow-unprotected-etcd").unwrap();
    assert_eq!(unprotected.all_keys().await[0].value, "secret");
    for backup in ["open", "omitted"] {
        let (target, [restored]) = cluster("").await;
        enable_auth(restored);
        with("stays on", remarks(&target.ticket(), &format!("restore {dir}/{backup}"))).unwrap();
        is_protected(restored).await;
    }
}
