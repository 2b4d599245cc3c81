//! Leaders whose syncs hang or are slow.
//!
//! Invariants: writes and reads continue; the lead moves, and stays away until the disk recovers; a
//! renewed lease and a held lock survive; every report names the node and the cause.

use std::collections::BTreeSet;
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use aspen_client::Client;
use aspen_core::{
    ClusterStatus, GroupId, GroupMetrics, GroupRole, Key, KeyValueStore, LeaseId, Leases,
    Operation, Value, WriteCommand,
};
use aspen_layers::coordination::Coordinator;
use aspen_sharding::{Router, ShardCount};
use aspen_tests::{ProcessCluster, shard_flags};
use serde_json::{Value as Json, json};
use tokio::task::JoinHandle;

use crate::ports::free_address;
use crate::shell::{PATIENCE, aspen, eventually, output, scrape, with};

/// Of the lease and the lock. It is twice the time after which placement would return a lead.
const TTL: Duration = Duration::from_secs(10);

/// A fault of the disk, and how the node reports it.
#[derive(Clone, Copy)]
struct Sickness {
    delay: Duration,
    cause: &'static str,
    detail: &'static str,
    is_severe: bool,
}

const STALLED: Sickness = Sickness {
    delay: Duration::from_secs(3_600),
    cause: "log_stalled",
    detail: "storage has stalled",
    is_severe: true,
};

const SLOW: Sickness = Sickness {
    delay: Duration::from_millis(1_500),
    cause: "slow_disk",
    detail: "the disk is slow",
    is_severe: false,
};

/// Returns the body of a response, if it has the expected status.
fn http(address: SocketAddr, request: &str, status: u16) -> Result<String, String> {
    let response = TcpStream::connect(address).and_then(|mut stream| {
        stream.set_read_timeout(Some(PATIENCE))?;
        let body = if request.starts_with("POST") { "{}" } else { "" };
        let request = format!("{request} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all(request.as_bytes())?;
        std::io::read_to_string(stream)
    });
    let response = response.map_err(|error| error.to_string())?;
    let parts =
        response.split_once("\r\n\r\n").filter(|(head, _)| head[9..12].parse() == Ok(status));
    parts.map(|(_, body)| body.to_owned()).ok_or_else(|| format!("{request}: {response}"))
}

/// The groups that have a leader, as that leader reports them.
fn led(status: &ClusterStatus) -> impl Iterator<Item = &GroupMetrics> {
    let groups = status.groups.iter().map(|group| &group.metrics);
    groups.filter(|metrics| metrics.role == GroupRole::Leader)
}

fn shard_leaders(status: &ClusterStatus) -> BTreeSet<u64> {
    let is_shard =
        |metrics: &&GroupMetrics| ![GroupId::META, GroupId::ETCD].contains(&metrics.group);
    led(status).filter(is_shard).map(|metrics| metrics.node.get()).collect()
}

/// Three nodes with gateways, and the one that leads the first shard.
struct Scene {
    cluster: ProcessCluster,
    client: Client,
    shards: u16,
    patient: u64,
    ops: SocketAddr,
    gateway: SocketAddr,
}

impl Scene {
    async fn start(shards: u16) -> Option<Self> {
        let free = [(); 6].map(|()| free_address());
        let addresses = move |id: u64| (free[id as usize - 1], free[id as usize + 2]);
        let flags = move |id| {
            let (ops, gateway) = addresses(id);
            let flags = format!("--ops-listen {ops} --etcd-listen-client-urls http://{gateway}");
            flags.split(' ').map(str::to_owned).chain(shard_flags(id, shards)).collect()
        };
        let mut cluster = ProcessCluster::new(flags).with_sync_delays()?;
        cluster.launch(3).await;
        let settled = cluster.wait_for(|status| {
            let complete = led(status).filter(|metrics| metrics.voters.len() == 3).count();
            let is_spread = shard_leaders(status).len() == usize::from(shards).min(3);
            let is_settled = complete == usize::from(shards) + 2 && is_spread;
            is_settled.then_some(()).ok_or_else(|| format!("{status:?}"))
        });
        settled.await;
        let (client, patient) = (cluster.client().await, cluster.wait_leader(|_| true).await);
        let (ops, gateway) = addresses(patient);
        Some(Self { cluster, client, shards, patient, ops, gateway })
    }

    /// Returns one key of each shard, in the order of the shards.
    fn keys(&self, prefix: &str) -> Vec<Key> {
        let router = Router::new(ShardCount::new(self.shards).unwrap());
        let key_of = |shard| {
            let mut names = (0..u32::MAX).map(|number| format!("{prefix}{number}"));
            let name = names.find(|name| router.shard_for_key(name.as_bytes()).get() == shard);
            Key::try_from(name.unwrap().as_str()).unwrap()
        };
        (0..self.shards).map(key_of).collect()
    }

    /// Attaches keys of all shards to a lease of the patient, and returns the task that renews it.
    async fn hold_lease(&self) -> (LeaseId, JoinHandle<()>) {
        let (client, keys) = (self.client.clone(), self.keys("leased"));
        let lease = client.grant_for(&keys[0], TTL.as_millis() as u64).await.unwrap().lease;
        let put = |key| Operation::Put { key, value: Value::default(), lease: Some(lease) };
        let operations = keys.into_iter().map(put).collect();
        client.write(WriteCommand::Batch { operations }).await.unwrap();
        let renewing = tokio::spawn(async move {
            loop {
                // The keys show at the end whether enough renewals have succeeded.
                let _ = client.keep_alive(vec![lease]).await;
                tokio::time::sleep(TTL / 10).await;
            }
        });
        (lease, renewing)
    }

    /// Writes to every shard, and reads each write back.
    async fn write_and_read(&self) {
        for key in self.keys("written") {
            let served = tokio::time::timeout(PATIENCE, async {
                loop {
                    if let Ok(written) = self.client.set(key.clone(), Value::default()).await
                        && let Ok(read) = self.client.get(key.clone()).await
                    {
                        return (written.revision, read.unwrap().mod_revision);
                    }
                }
            });
            let (written, read) = served.await.unwrap_or_else(|_| self.cluster.fail("no progress"));
            assert!(read >= written, "read {read} after {written} was acknowledged");
        }
    }

    /// Waits until the other nodes lead every group, and returns the patient's count of handovers.
    async fn wait_for_handover(&self) -> u64 {
        let handed_over = self.cluster.wait_for(|status| {
            let elsewhere = led(status).filter(|metrics| metrics.node.get() != self.patient);
            let is_done = elsewhere.count() == usize::from(self.shards) + 2;
            is_done.then_some(()).ok_or_else(|| format!("{status:?}"))
        });
        handed_over.await;
        let metrics = scrape(&self.ops.to_string()).unwrap();
        let count =
            metrics.lines().find_map(|line| line.strip_prefix("aspen_raft_handovers_total "));
        count.unwrap().parse().unwrap()
    }

    fn expect_endpoints_to_report(&self, Sickness { cause, detail, is_severe, .. }: Sickness) {
        let (status, field) = if is_severe { (503, "problems") } else { (200, "warnings") };
        for request in ["GET /health", "GET /ready"] {
            eventually(|| {
                let body: Json = serde_json::from_str(&http(self.ops, request, status)?).unwrap();
                with(detail, body[field].to_string())
            });
        }
        let series = format!("aspen_ailing{{cause=\"{cause}\"}} 1");
        eventually(|| with(&series, scrape(&self.ops.to_string())?));
        for address in [self.ops, self.gateway] {
            http(address, "GET /livez", 200).unwrap();
        }
        if is_severe {
            let status = ("POST /v3/maintenance/status", 200);
            for (request, status) in [("GET /health", 503), ("GET /readyz", 503), status] {
                eventually(|| with(detail, http(self.gateway, request, status)?));
            }
        }
    }

    fn expect_commands_to_report(&self, Sickness { cause, detail, is_severe, .. }: Sickness) {
        let (ticket, named) = (self.cluster.ticket(), format!("node {}: {detail}", self.patient));
        let run = |command| output(&mut aspen(&ticket, command));
        eventually(|| with(&named, run("cluster status")?));
        eventually(|| with(cause, run("top --once")?));
        eventually(|| with(&named, run("doctor").err().ok_or("`doctor` finds no problem")?));
        eventually(|| run("cluster upgrade status"));
        if is_severe {
            let named = format!("node {} ({detail}", self.patient);
            eventually(|| with(&named, run("--timeout 2 shard resize 2").unwrap_err()));
        }
    }

    async fn expect_recovery(&self) {
        let ticket = self.cluster.ticket();
        let run = |command: &str| output(&mut aspen(&ticket, command));
        eventually(|| with(r#""warnings":[]"#, http(self.ops, "GET /ready", 200)?));
        eventually(|| {
            let status: Json = serde_json::from_str(&run("cluster status --json")?).unwrap();
            let mut nodes = status["nodes"].as_array().unwrap().iter();
            let are_well = nodes.all(|node| node["ailments"] == json!([]));
            are_well.then_some(()).ok_or_else(|| status.to_string())
        });
        // A single shard has no preferred leader.
        if self.shards == 1 {
            eventually(|| run(&format!("cluster transfer --to {}", self.patient)));
        }
        self.cluster.wait_leader(|id| id == self.patient).await;
    }

    async fn expect_no_health_without_majority(mut self) {
        self.client.close().await;
        for id in (1..=3).filter(|id| *id != self.patient) {
            self.cluster.kill(id);
        }
        eventually(|| http(self.ops, "GET /health", 503));
        eventually(|| http(self.gateway, "GET /health", 503));
        http(self.ops, "GET /livez", 200).unwrap();
    }
}

async fn sick_leader_hands_over(sickness: Sickness, shards: u16) {
    let Some(scene) = Scene::start(shards).await else { return };
    let (lease, renewing) = scene.hold_lease().await;
    let coordinator = Coordinator::new(Arc::new(scene.client.clone())).with_ttl(TTL).unwrap();
    let guard = coordinator.lock("held").unwrap().lock().await.unwrap();

    scene.cluster.delay_syncs(scene.patient, sickness.delay);
    scene.write_and_read().await;
    let handovers = scene.wait_for_handover().await;
    assert!(handovers > 0, "the lead has moved by an election");
    // The fault lasts long enough for leases to expire, and for placement to return the lead.
    let until = Instant::now() + TTL + TTL / 5;
    scene.expect_endpoints_to_report(sickness);
    scene.expect_commands_to_report(sickness);
    while Instant::now() < until {
        scene.write_and_read().await;
        tokio::time::sleep(TTL / 20).await;
    }
    assert_eq!(scene.wait_for_handover().await, handovers, "the lead has returned too early");

    scene.cluster.delay_syncs(scene.patient, Duration::ZERO);
    scene.expect_recovery().await;
    scene.write_and_read().await;
    for key in scene.keys("leased") {
        assert_eq!(scene.client.get(key).await.unwrap().and_then(|entry| entry.lease), Some(lease));
    }
    assert!(guard.is_held(), "the lock was lost");
    guard.release().await.unwrap();
    renewing.abort();
    scene.expect_no_health_without_majority().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_a_stalled_leader_of_one_shard_hands_over() {
    sick_leader_hands_over(STALLED, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_a_slow_leader_among_four_shards_hands_over() {
    sick_leader_hands_over(SLOW, 4).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "repeats a slow test; `cargo xtask test --full` runs it"]
async fn process_soak_a_stalled_leader_among_four_shards_hands_over() {
    sick_leader_hands_over(STALLED, 4).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "repeats a slow test; `cargo xtask test --full` runs it"]
async fn process_soak_a_slow_leader_of_one_shard_hands_over() {
    sick_leader_hands_over(SLOW, 1).await;
}
