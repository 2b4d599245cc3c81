//! Metrics of real nodes, and the alerts and the dashboard that are made of them.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::request::contention::{EndClaim, ProtectReads, TakeTurn};
use aspen_core::turn::{Claim, Footprint, HOLD_MS_MAX};
use aspen_core::{
    ControlRequest, GroupId, KeyRange, KeyValueStore, Leases, NodeId, Operation, ReadConflict,
    ResizeRequest, Revision, Rights, Transaction, TransactionId, Watch, WatchRequest, WriteCommand,
    runtime,
};
use aspen_node::Node;
use futures_util::future::{join, join_all};
use yaml_rust2::{Yaml, YamlLoader};

use crate::cluster::{
    Dirs, PATIENCE, answer_until, ask, free_address, get, key, serving, set, status_until, value,
    voters_everywhere,
};

const ALERTS: &str = include_str!("../../../../docs/monitoring/alerts.yml");
static PAGE: LazyLock<String> = LazyLock::new(|| {
    std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/monitoring.md"))
        .unwrap()
});
const DASHBOARD: &str = include_str!("../../../../docs/monitoring/dashboard.json");

/// The metrics of groups in a state that cannot be brought about here, or not for long enough. The
/// tests in `src/ops/`, those of flow control and the process tests of damage have them.
const OF_RARE_STATES: [&str; 14] = [
    "aspen_ailing",
    "aspen_groups_disputed",
    "aspen_replica_repairs_total",
    "aspen_replicas_quarantined",
    "aspen_prepared_transactions",
    "aspen_raft_groups_stopped",
    "aspen_raft_groups_without_leader",
    "aspen_raft_unapplied_entries",
    "aspen_raft_apply_lag_seconds",
    "aspen_state_wal_bytes",
    "aspen_resize_blocked",
    "aspen_resize_lag_revisions",
    "aspen_transaction_lock_rejections_total",
    "aspen_write_throttle_seconds_total",
];

fn alert_expressions() -> Vec<String> {
    let files = YamlLoader::load_from_str(ALERTS).unwrap();
    let groups = files[0]["groups"].as_vec().unwrap();
    let rules = groups.iter().flat_map(|group| group["rules"].as_vec().unwrap());
    rules.map(alert_expression).collect()
}

fn alert_expression(rule: &Yaml) -> String {
    let text = |value: &Yaml| value.as_str().map(str::to_owned);
    let name = text(&rule["alert"]).unwrap();
    assert!(PAGE.contains(&format!("`{name}`")), "docs/monitoring.md has no advice for {name}");
    let summary = text(&rule["annotations"]["summary"]);
    let severity = text(&rule["labels"]["severity"]);
    assert!(text(&rule["for"]).is_some() && summary.is_some() && severity.is_some(), "{name}");
    text(&rule["expr"]).unwrap()
}

fn dashboard_expressions() -> Vec<String> {
    let dashboard: serde_json::Value = serde_json::from_str(DASHBOARD).unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    let targets = panels.filter_map(|panel| panel["targets"].as_array()).flatten();
    targets.map(|target| target["expr"].as_str().unwrap().to_owned()).collect()
}

/// The metrics that alerts and dashboard name.
fn named_metrics() -> BTreeSet<String> {
    let (alerts, panels) = (alert_expressions(), dashboard_expressions());
    assert!(alerts.len() >= 15 && panels.len() >= 20, "{} and {}", alerts.len(), panels.len());
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let expressions = alerts.iter().chain(&panels);
    let words = expressions.flat_map(|it| it.split(|c| !is_in_name(c)));
    // `aspen backup --follow` exports the metrics of backups.
    words
        .filter(|word| word.starts_with("aspen_") && !word.starts_with("aspen_backup_"))
        .map(str::to_owned)
        .collect()
}

/// The names and types in an answer, those without a value included.
fn metric_types(answer: &str) -> impl Iterator<Item = (&str, &str)> {
    answer.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '))
}

/// The metrics that expressions can name.
fn exported_metrics(answer: &str) -> BTreeSet<String> {
    let names = metric_types(answer).flat_map(|(name, kind)| match kind {
        "histogram" => ["_bucket", "_sum", "_count"].map(|it| format!("{name}{it}")).to_vec(),
        _ => vec![name.to_owned()],
    });
    names.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn process_alerts_and_dashboard_name_metrics_that_a_node_exports() {
    let (dirs, address) = (Dirs::new(), free_address());
    let node = dirs.builder(1).bootstrap().ops_listen(address).start().await.unwrap();
    let answer = answer_until(address, "/metrics", "200 OK").await;
    node.shutdown().await;
    let exported = exported_metrics(&answer);
    let missing: Vec<String> = named_metrics().difference(&exported).cloned().collect();
    assert_eq!(missing, Vec::<String>::new());
    for (name, _) in metric_types(&answer) {
        assert!(PAGE.contains(&format!("`{name}`")), "docs/monitoring.md does not explain {name}");
    }
}

#[test]
fn process_latency_queries_leave_out_long_polls() {
    let mut queries = [alert_expressions(), dashboard_expressions()].concat();
    queries.retain(|query| query.contains("aspen_request_duration_seconds_bucket"));
    assert!(!queries.is_empty());
    for query in queries {
        let filters = [r#"kind!~"watch|take_turn""#, r#"kind=~"read|write|lease""#];
        assert!(filters.iter().any(|filter| query.contains(filter)), "{query}");
    }
}

/// The metrics that were above zero at any time on any node.
struct Moved {
    addresses: Vec<SocketAddr>,
    names: BTreeSet<String>,
}

impl Moved {
    async fn scrape(&mut self) {
        for address in &self.addresses {
            let answer = ask(*address, "/metrics").await;
            let values = answer.lines().filter_map(|line| line.rsplit_once(' '));
            let above = values.filter(|(_, value)| value.parse().is_ok_and(|it: f64| it > 0.0));
            let names = above.filter_map(|(series, _)| series.split('{').next());
            self.names.extend(names.map(str::to_owned));
        }
    }

    /// Scrapes until each of these has moved.
    async fn until(&mut self, names: &[&str]) {
        let scraped = runtime::timeout(PATIENCE, async {
            while !names.iter().all(|name| self.names.contains(*name)) {
                self.scrape().await;
                runtime::sleep(Duration::from_millis(20)).await;
            }
        });
        assert!(scraped.await.is_ok(), "one of {names:?} stays 0");
    }

    async fn stop(&mut self, node: Node, address: SocketAddr) {
        self.addresses.retain(|it| *it != address);
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn process_metrics_move_when_what_they_measure_happens() {
    let dirs = Dirs::new();
    let at = [free_address(), free_address(), free_address()];
    let first = dirs.builder(1).bootstrap().replication(5).ops_listen(at[0]);
    let first = first.configure(|config| config.operations_in_flight_max = 4);
    let first = serving(first.start().await.unwrap()).await;
    let mut moved = Moved { addresses: vec![at[0]], names: BTreeSet::new() };
    serve_clients(&first, &mut moved).await;
    contend(&first, &mut moved).await;

    // What the log has lost, a new replica gets by a snapshot.
    let data = GroupId::from_raw(1);
    let control = async |request| first.client().control(request).await.unwrap();
    control(ControlRequest::TriggerSnapshot { group: data }).await;
    let ticket = first.ticket(Rights::Admin).unwrap();
    let stranger = dirs.builder(4).cookie("guessed").join(ticket.clone()).start().await;
    assert!(stranger.is_err());
    let second = dirs.builder(2).join(ticket.clone()).ops_listen(at[1]).start().await.unwrap();
    let third = dirs.builder(3).join(ticket).ops_listen(at[2]).start().await.unwrap();
    moved.addresses = at.to_vec();
    status_until(&first, |status| voters_everywhere(status, &[1, 2, 3])).await;
    moved.until(&["aspen_raft_snapshots_sent_total", "aspen_raft_snapshots_installed_total"]).await;

    // A transfer to a node that has only just become a voter may time out.
    let transfer = ControlRequest::TransferLeader { group: data, to: NodeId::new(2) };
    let transferred = async { while first.client().control(transfer.clone()).await.is_err() {} };
    runtime::timeout(PATIENCE, transferred).await.expect("node 2 takes over");
    moved.until(&["aspen_raft_leader_changes_total"]).await;

    moved.stop(third, at[2]).await;
    set(&first, "k", "without the third").await;
    moved.until(&["aspen_raft_follower_lag_entries", "aspen_raft_messages_failed_total"]).await;
    moved.stop(second, at[1]).await;
    moved.until(&["aspen_raft_groups_without_majority", "aspen_shards_unreachable"]).await;
    first.shutdown().await;

    let mut still = named_metrics();
    still.retain(|name| !moved.names.contains(name) && !OF_RARE_STATES.contains(&name.as_str()));
    still.retain(|name| !OF_RESIZES.contains(&name.as_str()));
    assert_eq!(still, BTreeSet::new());
}

const OF_RESIZES: [&str; 3] =
    ["aspen_resize_running", "aspen_resize_copied_bytes", "aspen_resize_copied_ratio"];

#[tokio::test(flavor = "multi_thread")]
async fn process_metrics_show_the_progress_of_a_resize() {
    let (dirs, address) = (Dirs::new(), free_address());
    let node =
        serving(dirs.builder(1).bootstrap().ops_listen(address).start().await.unwrap()).await;
    for number in 0..40 {
        set(&node, &format!("k/{number}"), &"v".repeat(100_000)).await;
    }
    assert!(ask(address, "/metrics").await.contains("aspen_resize_running 0"));
    let start = ResizeRequest::Start { shards: 2, mb_per_s: Some(1) };
    node.client().control(ControlRequest::Resize(start)).await.unwrap();
    Moved { addresses: vec![address], names: BTreeSet::new() }.until(&OF_RESIZES).await;
    node.shutdown().await;
}

/// Reads, writes, a watch, a lease, a request without the right, and more writes than may be in
/// flight.
async fn serve_clients(node: &Node, moved: &mut Moved) {
    let reader = Client::connect(&node.ticket(Rights::Read).unwrap()).await.unwrap();
    let watch = reader.watch(WatchRequest::new(KeyRange::prefix("k"))).await.unwrap();
    set(node, "k", "v").await;
    assert_eq!(get(node, "k").await, Some(value("v")));
    reader.set(key("k"), value("w")).await.unwrap_err();
    let lease = node.client().grant(None, 60_000).await.unwrap();
    moved.until(&["aspen_watches", "aspen_leases", "aspen_request_errors_total"]).await;
    moved.until(&["aspen_net_client_connections", "aspen_state_head_bytes"]).await;
    while !moved.names.contains("aspen_raft_proposals_failed_total") {
        // Those that are refused are sent again.
        join_all((0..100).map(|i| async move { set(node, &format!("k/{i}"), "v").await })).await;
        moved.scrape().await;
    }
    drop((watch, lease));
    reader.close().await;
}

/// A turn that waits and then expires, a write that a protection holds back, and a conflict.
async fn contend(node: &Node, moved: &mut Moved) {
    let client = Client::connect(&node.ticket(Rights::Write).unwrap()).await.unwrap();
    let create = Transaction {
        read_conflicts: vec![ReadConflict::Key { key: key("hot"), expected: Revision::ZERO }],
        success: vec![Operation::put(key("hot"), value("first"))],
        ..Transaction::default()
    };
    let (group, footprint) = (GroupId::from_raw(1), Footprint::of([&create].into_iter()));
    let id = |begun_ms| TransactionId { begun_ms, nonce: [0; 16] };
    let claim = |number, hold_ms| Claim { id: id(number), footprint: footprint.clone(), hold_ms };
    let take_turn = async |claim| {
        let request = TakeTurn { group, claim };
        while client.request(&request).await.unwrap().is_none() {}
    };
    let mut end_after = async |number, metric: &str| {
        moved.until(&[metric]).await;
        client.request(&EndClaim { group, id: id(number) }).await.unwrap();
    };

    take_turn(claim(1, HOLD_MS_MAX)).await;
    let waiting = join(take_turn(claim(2, 1)), end_after(1, "aspen_transactions_waiting"));
    runtime::timeout(PATIENCE, waiting).await.expect("the second turn comes");

    client.request(&ProtectReads { group, claim: claim(3, HOLD_MS_MAX) }).await.unwrap();
    let write = client.set(key("hot"), value("other"));
    join(write, end_after(3, "aspen_writes_delayed_total")).await.0.unwrap();

    client.write(WriteCommand::Transaction(create)).await.unwrap_err();
    moved
        .until(&["aspen_transaction_conflicts_total", "aspen_transaction_turns_expired_total"])
        .await;
    client.close().await;
}
