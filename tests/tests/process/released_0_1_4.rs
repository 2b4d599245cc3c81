//! What release 0.1.4 (68f65a33) added to stored data: expiry times, the TTL clock, scheduled
//! messages, idempotency records and backup branches.
//!
//! `68f65a33-four-shards.tar.gz` is a killed node with the data of every archive
//! (`crate::released`) and that of [`has_archived_data`]. Only its log has `logged-deadline`, the
//! commit [`ORDER`] and the last TTL checkpoints.
//!
//! `68f65a33-branches.tar.gz` has two continuous backups of that node, `clock` and `fork`, with two
//! branches each. The changes of a branch set `branch` to its name, and add the key `only-NAME`.
//!
//! The TTLs of earlier releases keep their remaining time, so the idempotency records have almost
//! ten minutes left whenever they are unpacked. Expiry times and delays follow the wall clock, and
//! end in 2035.

use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use aspen_client::Client;
use aspen_tests::{ProcessCluster, program};
use serde_json::{Value, json};

use crate::ports::free_address;
use crate::released::{COOKIE, is_whole, unpack};
use crate::shell::{Daemon, PATIENCE, aspen, eventually, output, read, with};

const NODE: &str = "68f65a33-four-shards.tar.gz";
const BACKUPS: &str = "68f65a33-branches.tar.gz";

/// The TTL of `session/long`, 3,000 days. The archived node has served over a minute of it.
const TTL_MS: u64 = 259_200_000_000;

/// The commit that `shop.ticket` sent with the key `order-1`. Its record has a hash of these bytes.
const ORDER: &str = concat!(
    r#"{"tokens":[],"writes":[{"add_to_entry":{"table":"totals","key":"orders","number":7}},"#,
    r#"{"send_message":{"queue":"batch","body":"one"}},"#,
    r#"{"send_message":{"queue":"batch","body":"two"}},"#,
    r#"{"send_message":{"queue":"batch","body":"three"}}]}"#,
);

/// The second round opens what this version has written.
#[tokio::test(flavor = "multi_thread")]
async fn process_a_killed_node_of_68f65a33_keeps_its_deadlines_messages_and_history() {
    let dir = tempfile::tempdir().unwrap();
    unpack(NODE, dir.path());
    for _ in 0..2 {
        let (_node, ticket) = start(dir.path());
        has_archived_data(&ticket).await;
        has_archived_history(&ticket);
        // The time served still counts, and the time in the archive does not.
        let served_ms = TTL_MS - remaining_ms(&ticket, "session/long");
        assert!((60_000..3_600_000).contains(&served_ms), "{served_ms}");
    }
}

#[test]
fn process_a_commit_of_68f65a33_is_replayed_and_its_messages_arrive_once() {
    let dir = tempfile::tempdir().unwrap();
    unpack(NODE, dir.path());
    let (_node, admin) = start(dir.path());
    let address = free_address();
    let mut serve = aspen(&admin, &format!("serve --listen {address}"));
    let _server = Daemon::start(serve.stdout(Stdio::null()), dir.path().join("serve.log"));
    let shop = read(&dir.path().join("shop.ticket")).unwrap();
    let bearer = format!("Authorization: Bearer {}\r\n", shop.trim());
    let keyed = format!("{bearer}Idempotency-Key: order-1\r\n");

    let (head, body) = eventually(|| post(address, "commit", &keyed, ORDER));
    with("idempotency-status: replayed", head).unwrap();
    assert_eq!(body, json!({"revision": null, "results": [{"number": "7"}, {}, {}, {}]}));
    let other = ORDER.replace("three", "four");
    assert_eq!(eventually(|| post(address, "commit", &keyed, &other)).1["code"], "key_reused");

    assert_eq!(rows(&admin, "SELECT key, value FROM totals"), ["orders,7"]);
    for expected in [json!("one"), json!("two"), json!("three"), Value::Null] {
        let (head, body) = post(address, "queues/batch/receive", &bearer, "{}").unwrap();
        with("200 OK", head).unwrap();
        assert_eq!(body["message"]["body"], expected);
    }
}

/// The clock went back by an hour, so the newer branch has the earlier times.
#[tokio::test(flavor = "multi_thread")]
async fn process_a_backup_of_68f65a33_restores_its_newer_branch() {
    restores("clock", "restore", "second", &["only-first", "only-second"]).await;
}

/// The store was rolled back to before the changes of branch 1.
#[tokio::test(flavor = "multi_thread")]
async fn process_a_forked_backup_of_68f65a33_restores_the_chosen_branch() {
    restores("fork", "restore --branch 1", "first", &["only-first"]).await;
    restores("fork", "restore --branch 2", "forked", &["only-forked"]).await;
}

/// Restores a backup into a new cluster, which must then have the branch `name` and its `keys`.
async fn restores(backup: &str, command: &str, name: &str, keys: &[&str]) {
    let dir = tempfile::tempdir().unwrap();
    unpack(BACKUPS, dir.path());
    let target = ProcessCluster::start(1).await;
    let (ticket, path) = (&target.ticket(), dir.path().join(backup));
    output(aspen(ticket, "backup inspect").arg(&path)).unwrap();
    if backup == "fork" {
        with("has a fork", output(aspen(ticket, "restore").arg(&path)).unwrap_err()).unwrap();
    }
    output(aspen(ticket, command).arg(&path)).unwrap();
    assert_eq!(run(ticket, "kv get branch --raw"), name);
    assert_eq!(rows(ticket, "SELECT key FROM kv WHERE key GLOB 'only-*' ORDER BY key"), keys);
    has_archived_data(ticket).await;
    // A restore starts a TTL again.
    assert!((TTL_MS - 3_600_000..=TTL_MS).contains(&remaining_ms(ticket, "session/long")));
}

/// Checks the data that the node and its backups share.
async fn has_archived_data(ticket: &str) {
    let client = Client::connect(ticket).await.unwrap();
    is_whole(Arc::new(client.clone()), [(1, 11, 6), (9, 10, 2)], 3_000).await;
    client.close().await;
    assert_eq!(run(ticket, "kv get large --raw"), large(3));
    assert_eq!(run(ticket, "kv scan --prefix gone/ --count").trim(), "0");

    // The first of January and of June 2035.
    ends_at(2_051_222_400_000, || remaining_ms(ticket, "with-deadline"));
    ends_at(2_064_268_800_000, || remaining_ms(ticket, "logged-deadline"));

    assert_eq!(bodies(ticket, "mail"), ["first", "second"]);
    assert_eq!(bodies(ticket, "batch"), ["one", "two", "three"]);
    assert_eq!(bodies(ticket, "later"), [""; 0]);
    assert_eq!(bodies(ticket, "later --delayed"), ["reminder"]);
    ends_at(2_058_232_653_949, || number(ticket, "queue peek later --delayed", "due_in_s") * 1_000);
}

/// `large` was written three times. `gone/1` to `gone/20` held their numbers, and were deleted.
fn has_archived_history(ticket: &str) {
    for (version, revision) in [(1, 16), (2, 17), (3, 18)] {
        assert_eq!(run(ticket, &format!("kv get large --raw --at {revision}")), large(version));
    }
    let gone = "SELECT version, count(*), sum(CAST(value AS INTEGER)) FROM kv_history \
                WHERE key GLOB 'gone/*' GROUP BY version ORDER BY version";
    assert_eq!(rows(ticket, gone), ["0,20,", "1,20,210"]);
}

/// Returns a version of the value of `large`.
fn large(version: u32) -> String {
    Vec::from_iter((version..=4_000).map(|line| line.to_string())).join("\n") + "\n"
}

/// Checks, to a second, the Unix time at which a countdown ends, however long it takes to read.
#[track_caller]
pub(crate) fn ends_at(unix_ms: u64, read_remaining_ms: impl FnOnce() -> u64) {
    let now_ms = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64;
    let (before, remaining, after) = (now_ms(), read_remaining_ms(), now_ms());
    let end = before + remaining - 1_000..=after + remaining + 1_000;
    assert!(end.contains(&unix_ms), "{unix_ms} is not in {end:?}");
}

/// Starts the unpacked node without compaction, and returns it with its ticket once it serves.
pub(crate) fn start(dir: &Path) -> (Daemon, String) {
    let ticket_file = dir.join("node/ticket");
    let _ = std::fs::remove_file(&ticket_file);
    let mut node = Command::new(program("aspen-node"));
    node.args(["--id", "1", "--cookie", COOKIE, "--listen", "127.0.0.1:0"]);
    node.args(["--history-ms", "315360000000"]).arg("--dir").arg(dir.join("node"));
    let node = Daemon::start(&mut node, dir.join("node.log"));
    let ticket = eventually(|| read(&ticket_file)).trim().to_owned();
    eventually(|| output(&mut aspen(&ticket, "kv scan --prefix user/ --count")));
    (node, ticket)
}

pub(crate) fn run(ticket: &str, arguments: &str) -> String {
    output(&mut aspen(ticket, arguments)).unwrap()
}

/// Returns a field of the JSON object that a command prints.
fn number(ticket: &str, arguments: &str, field: &str) -> u64 {
    let text = run(ticket, &format!("--json {arguments}"));
    serde_json::from_str::<Value>(&text).unwrap()[field].as_u64().unwrap()
}

pub(crate) fn remaining_ms(ticket: &str, key: &str) -> u64 {
    number(ticket, &format!("kv ttl {key}"), "remaining_ms")
}

/// Returns a query's rows as CSV, without the header.
fn rows(ticket: &str, query: &str) -> Vec<String> {
    let csv = output(aspen(ticket, "sql --format csv").arg(query)).unwrap();
    csv.lines().skip(1).map(str::to_owned).collect()
}

/// Returns the messages that `aspen queue peek` lists.
pub(crate) fn bodies(ticket: &str, arguments: &str) -> Vec<String> {
    let csv = run(ticket, &format!("queue peek {arguments} --format csv"));
    csv.lines().skip(1).map(|row| row.rsplit_once(',').unwrap().1.to_owned()).collect()
}

/// Returns the head and the body of a response. A server error is an `Err`.
fn post(to: SocketAddr, route: &str, headers: &str, body: &str) -> Result<(String, Value), String> {
    let length = body.len();
    let request = format!(
        "POST /v1/{route} HTTP/1.1\r\nHost: {to}\r\nConnection: close\r\n\
         Content-Length: {length}\r\n{headers}\r\n{body}"
    );
    let response = TcpStream::connect(to).and_then(|mut stream| {
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.write_all(request.as_bytes())?;
        std::io::read_to_string(stream)
    });
    let response = response.map_err(|error| error.to_string())?;
    if response.starts_with("HTTP/1.1 5") {
        return Err(response);
    }
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    Ok((head.to_owned(), serde_json::from_str(body).unwrap()))
}
