//! A node with the budget that it gets in a container of 512 MiB, under requests for large values.

use std::path::PathBuf;

use aspen_client::Client;
use aspen_core::{
    Key, KeyRange, KeyValueStore, Leases, Operation, ReadError, ScanRequest, SqlQuery, SqlRequest,
    Transaction, Value, WriteCommand,
};
use aspen_tests::{ProcessCluster, shard_flags, skip};
use futures_util::future::{join, join_all};

use crate::shell::{aspen, output};

const CONTAINER_BYTES: u64 = 512 << 20;
const VALUES: u64 = 80;

fn key(number: u64) -> Key {
    Key::try_from(format!("photo/{:03}", number % VALUES).as_str()).unwrap()
}

/// Returns a node and its process id.
async fn start() -> (ProcessCluster, String) {
    start_with_shards(1).await
}

async fn start_with_shards(shards: u16) -> (ProcessCluster, String) {
    let budget = ["--memory-bytes-max".into(), (CONTAINER_BYTES / 4).to_string()];
    let mut cluster =
        ProcessCluster::new(move |id| [&budget[..], &shard_flags(id, shards)].concat());
    cluster.launch(1).await;
    let pid = std::fs::read_to_string(cluster.node_directory(1).join("lock")).unwrap();
    (cluster, pid.trim().to_owned())
}

/// Asks for 1.5 GB at once. Each request succeeds or is refused as overloaded.
async fn read_far_too_much(cluster: &ProcessCluster) {
    let clients: Vec<Client> = join_all((0..3).map(|_| cluster.client())).await;
    for number in 0..VALUES {
        clients[0].set(key(number), Value::new(vec![7; 1_000_000]).unwrap()).await.unwrap();
    }
    let client = |number: u64| &clients[number as usize % clients.len()];
    let scan = |number| async move {
        let range = KeyRange::from_key(key(number % 70).into_bytes());
        client(number).scan(ScanRequest::new(range)).await.map(drop)
    };
    let get = |number| async move { client(number).get(key(number)).await.map(drop) };
    let (scans, gets) = join(join_all((0..200).map(scan)), join_all((0..500).map(get))).await;
    for results in [scans, gets] {
        assert!(results.iter().any(Result::is_ok));
        let is_overload =
            |error: &ReadError| matches!(error, ReadError::Overloaded(_) | ReadError::Timeout(_));
        let other = results.into_iter().filter_map(Result::err).find(|it| !is_overload(it));
        assert!(other.is_none(), "{other:?}");
    }
    let fresh = cluster.client().await;
    assert!(fresh.get(key(0)).await.unwrap().is_some());
    join_all(clients.iter().chain([&fresh]).map(Client::close)).await;
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn process_concurrent_reads_of_large_values_stay_within_the_memory() {
    let (cluster, pid) = start().await;
    read_far_too_much(&cluster).await;
    require_within_container(&pid);
}

/// Each of these aggregates holds a value of 1 MB.
#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn process_a_query_that_needs_too_much_memory_fails_alone() {
    let (cluster, pid) = start().await;
    let client = cluster.client().await;
    client.set(key(0), Value::new(vec![b'a'; 1_000_000]).unwrap()).await.unwrap();
    let query = |count: usize| {
        let maxima = Vec::from_iter((0..20).map(|it| format!("length(max(value || {it}))")));
        let sums = vec![format!("(SELECT {} FROM kv)", maxima.join(" + ")); count];
        client.sql(SqlRequest::new(format!("SELECT {}", sums.join(", "))))
    };
    let error = query(30).await.unwrap_err().to_string();
    assert!(error.contains("memory_bytes_max"), "{error}");
    query(1).await.unwrap();
    require_within_container(&pid);
    client.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_keys_with_a_ttl_are_refused_when_their_memory_runs_out() {
    const LEASES_MAX: u64 = (64 << 20) / 256;
    let mut cluster =
        ProcessCluster::new(|_| vec!["--memory-bytes-max".into(), (64 << 20).to_string()]);
    cluster.launch(1).await;
    let client = cluster.client().await;
    let put = |number: u64| Operation::PutTtl {
        key: Key::try_from(format!("{number:06}").as_str()).unwrap(),
        value: Value::default(),
        ttl_ms: 3_600_000,
    };
    let fill = |batch: u64| {
        let success = (batch * 4_096..(batch + 1) * 4_096).map(put).collect();
        client.write(WriteCommand::Transaction(Transaction { success, ..Transaction::default() }))
    };
    for batch in 0..LEASES_MAX / 4_096 {
        fill(batch).await.unwrap();
    }
    let refusal = fill(LEASES_MAX).await.unwrap_err().to_string();
    assert!(refusal.contains("the limit is 262144 (memory_bytes_max)"), "{refusal}");
    client.grant(None, 60_000).await.expect("locks have a reserve");
    output(&mut aspen(&cluster.ticket(), "shard resize 2 --rate 0")).unwrap();
    client.grant(None, 60_000).await.expect("the old shard's leases do not count");
    client.delete(Key::try_from("000000").unwrap()).await.unwrap();
    client.set(key(0), Value::default()).await.unwrap();
    client.close().await;
}

/// The history of the delete holds a copy of every value.
#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes 800 MB"]
async fn process_a_range_delete_on_many_shards_stays_within_the_memory() {
    let (cluster, pid) = start_with_shards(8).await;
    let client = cluster.client().await;
    let put = |number: u64| {
        let key = Key::try_from(format!("job/{number:08}").as_str()).unwrap();
        Operation::put(key, Value::new(vec![7; 870]).unwrap())
    };
    for batch in (0..480).chain(0..480) {
        let operations = (batch * 1_000..(batch + 1) * 1_000).map(put).collect();
        client.write(WriteCommand::Batch { operations }).await.unwrap();
    }
    client.write(WriteCommand::DeleteRange { range: KeyRange::prefix("job/") }).await.unwrap();
    // This query flushes every shard.
    let count = SqlRequest { timeout_ms: 30_000, ..SqlRequest::new("SELECT count(*) FROM kv") };
    client.sql(count).await.unwrap();
    require_within_container(&pid);
    client.close().await;
}

#[cfg(target_os = "linux")]
fn require_within_container(pid: &str) {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB"));
    let peak_kib: u64 = peak.unwrap().trim().parse().unwrap();
    assert!(peak_kib << 10 < CONTAINER_BYTES, "the node took {peak_kib} KiB");
}

/// A cgroup that this test has created.
struct MemoryCgroup(PathBuf);

impl MemoryCgroup {
    fn create() -> std::io::Result<Self> {
        let own = std::fs::read_to_string("/proc/self/cgroup")?;
        let (parent, limit) = match own.lines().find_map(|line| line.split_once(":memory:/")) {
            Some((_, path)) => (format!("memory/{path}"), "memory.limit_in_bytes"),
            None => (String::new(), "memory.max"),
        };
        let path = PathBuf::from(format!("/sys/fs/cgroup/{parent}/aspen-{}", std::process::id()));
        std::fs::create_dir(&path)?;
        let cgroup = Self(path);
        std::fs::write(cgroup.0.join(limit), CONTAINER_BYTES.to_string()).map(|()| cgroup)
    }
}

impl Drop for MemoryCgroup {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir(&self.0);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to create a cgroup"]
async fn process_a_node_is_not_killed_in_a_small_container() {
    let cgroup = match MemoryCgroup::create() {
        Ok(cgroup) => cgroup,
        Err(error) => return skip("cgroups", &error.to_string()),
    };
    let (mut cluster, pid) = start().await;
    std::fs::write(cgroup.0.join("cgroup.procs"), pid).unwrap();
    read_far_too_much(&cluster).await;
    cluster.terminate(1).await;
}
