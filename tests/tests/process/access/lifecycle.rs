//! Tickets through resizes, lost majorities, recovery and a rotation of the cookie.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aspen_client::{Client, Ticket};
use aspen_core::{ClientRequest, ClientResponse, ControlRequest, KeyValueStore, Value, runtime};
use aspen_tests::{ProcessCluster, program};

use super::confinement::Raw;
use super::requests::key;
use crate::shell::{Daemon, PATIENCE, aspen, eventually, output, read, wait_for_voters, with};

fn run(ticket: &str, arguments: &str) -> Result<String, String> {
    output(&mut aspen(ticket, arguments)).map(|text| text.trim().to_owned())
}

#[track_caller]
fn refused(ticket: &str, arguments: &str, reason: &str) {
    with(reason, run(ticket, arguments).unwrap_err()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn process_commands_work_in_a_scope_and_denials_are_logged() {
    let cluster = ProcessCluster::start_with(1, |_| vec!["--shards=3".into()]).await;
    let admin = &cluster.ticket();
    let app = &run(admin, "ticket --name app --prefix app/ --expires 1h").unwrap();
    for command in [
        "doc create d",
        "doc put d 1 {}",
        "index create d i a",
        "export - --format jsonl --collection d",
        "ts create t",
        "lock l -- true",
    ] {
        refused(app, command, "--namespace");
        run(app, &format!("--namespace app/ {command}")).unwrap();
    }
    run(app, "kv set app/k v").unwrap();
    with("app/k", run(app, "export - --format jsonl --prefix app/k").unwrap()).unwrap();
    refused(app, "--namespace app/ kv del k", "give keys in full");
    refused(app, "kv set other private", "ticket app is limited");
    refused(app, "ticket", "cannot issue");
    refused(admin, "ticket --name slow --names", "host name");
    refused(admin, "ticket --name app", "exists");
    refused(admin, "ticket --name root --rights admin --prefix p", "cannot have prefixes");
    refused(admin, &format!("ticket revoke {app}"), "no ticket has this name");

    let slow = &run(admin, "ticket --name slow --bytes-per-s 10").unwrap();
    run(slow, &format!("kv set large {}", "v".repeat(10_000))).unwrap();
    eventually(|| with("10 bytes a second", run(slow, "kv get large --timeout 1s").unwrap_err()));
    let log = read(&cluster.node_directory(1).join("log")).unwrap();
    assert!(
        log.contains("issue_ticket app") && log.contains("access denied who=\"ticket app\""),
        "{log}"
    );
    assert!(!log.contains("private") && !log.contains(&app[..200]));
}

#[tokio::test(flavor = "multi_thread")]
async fn process_scopes_owners_and_revocations_survive_a_resize_and_a_recovery() {
    let mut cluster = ProcessCluster::start(3).await;
    let admin = &cluster.ticket();
    let [a, b, _] = ["a", "b", "c"]
        .map(|it| run(admin, &format!("ticket --name {it} --prefix {it}/")).unwrap());
    let lease = run(&a, "lease grant 1h").unwrap();
    run(&a, &format!("kv set a/k v --lease {lease}")).unwrap();
    run(admin, "ticket revoke c").unwrap();
    run(admin, "shard resize 2").unwrap();
    let check = |a: &str, b: &str| {
        assert_eq!(eventually(|| run(a, "kv get a/k")), "v");
        with(&lease, run(a, "lease list").unwrap()).unwrap();
        refused(b, "kv get a/k", "is limited");
        refused(b, &format!("lease revoke {lease}"), "cannot use lease");
    };
    check(&a, &b);
    wait_for_voters(admin, &[1, 2, 3]);

    let (mut ticket, survivor) = (a.parse::<Ticket>().unwrap(), cluster.endpoint(1).await);
    ticket.peers.retain(|peer| peer.endpoint == survivor);
    let raw = Raw::connect(&ticket.to_string()).await;
    let is_honoured = async || {
        let response = raw.try_call(ClientRequest::Control(ControlRequest::Shards)).await;
        matches!(response, Ok(ClientResponse::Control(Ok(_))))
    };
    assert!(is_honoured().await);
    [2, 3].into_iter().for_each(|id| cluster.kill(id));
    let cut_off = async {
        while is_honoured().await {
            runtime::sleep(PATIENCE / 600).await;
        }
    };
    runtime::timeout(PATIENCE, cut_off).await.unwrap();

    cluster.kill(1);
    let (dir, mut recover) = (tempfile::tempdir().unwrap(), Command::new(program("aspen-node")));
    output(recover.args(["recover", "--yes", "--dir"]).arg(cluster.node_directory(1))).unwrap();
    std::fs::rename(cluster.node_directory(1), dir.path().join("1")).unwrap();
    let _node = Daemon::node(Command::new(program("aspen-node")), dir.path(), 1, "");
    let reissue =
        |name| run(&read(&dir.path().join("1/ticket"))?, &format!("ticket reissue {name}"));
    check(&eventually(|| reissue("a")), &reissue("b").unwrap());
    with("is revoked", reissue("c").unwrap_err()).unwrap();
}

/// Restarts one node at a time with other cookies, while a client writes and reads.
async fn roll(cluster: &mut ProcessCluster, client: &Client, flags: &[&str]) {
    let (client, is_done) = (client.clone(), Arc::new(AtomicBool::new(false)));
    let done = is_done.clone();
    let load = tokio::spawn(async move {
        while !is_done.load(Ordering::Relaxed) {
            let revision = client.set(key(b"app/k"), Value::default()).await.unwrap().revision;
            assert_eq!(client.get(key(b"app/k")).await.unwrap().unwrap().mod_revision, revision);
        }
    });
    for id in 1..=3 {
        cluster.restart_with(id, flags).await;
        cluster.wait_converged().await;
    }
    done.store(true, Ordering::Relaxed);
    load.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn process_the_cookie_is_rotated_without_a_failed_request() {
    let mut cluster = ProcessCluster::start(3).await;
    let old_admin = cluster.ticket();
    let old = run(&old_admin, "ticket --name app --prefix app/").unwrap();
    let client = Client::connect(&old).await.unwrap();
    roll(&mut cluster, &client, &["--secondary-cookie=new"]).await;
    roll(&mut cluster, &client, &["--cookie=new", "--secondary-cookie=process-test"]).await;
    refused(&cluster.ticket(), "doctor", "ticket app of the secondary cookie is in use");
    let mut outdated = Command::new(program("aspen-node"));
    outdated.args(["--id=4", "--cookie=process-test", "--join", old_admin.trim(), "--dir"]);
    with("cookie does not match", output(outdated.arg(cluster.node_directory(4))).unwrap_err())
        .unwrap();

    let client = Client::connect(&run(&old_admin, "ticket reissue app").unwrap()).await.unwrap();
    roll(&mut cluster, &client, &["--cookie=new"]).await;
    [old, old_admin]
        .iter()
        .for_each(|ticket| refused(ticket, "kv get app/k", "ask for a new ticket"));
}
