//! Nodes killed with -9 one after the other while clients write.
//!
//! Invariants: every acknowledged write is there at the end; a key's version, which counts the puts
//! that were applied, lies between the puts that were acknowledged and those plus the ones whose
//! outcome stayed unknown, so no retried put was applied twice.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use aspen_client::Client;
use aspen_core::{Applied, Key, KeyValueStore, Value};
use aspen_tests::ProcessCluster;
use futures_util::stream::{self, StreamExt};

const WRITERS: usize = 8;

/// Concurrent reads share a batch and a quorum round, which makes the check many times faster.
const READS_AT_ONCE: usize = 128;

/// The outcomes of one writer's puts.
struct Written {
    /// Distinct keys whose write was acknowledged.
    acknowledged: Vec<u64>,
    /// Puts to the writer's counter key that were acknowledged.
    counted: u64,
    /// Puts to that key whose outcome is unknown.
    unknown: u64,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_kill_each_node_under_load() {
    let mut cluster = ProcessCluster::start(3).await;
    let client = Arc::new(cluster.client().await);
    let writers = Writers::start(&client);
    for id in 1..=3 {
        writers.more_writes(&cluster).await;
        cluster.kill(id);
        writers.more_writes(&cluster).await;
        cluster.restart(id);
        cluster.wait_converged().await;
    }
    writers.check(&client).await;
    client.close().await;
}

/// Clients that write until they are checked.
pub(crate) struct Writers {
    progress: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    tasks: Vec<tokio::task::JoinHandle<Written>>,
}

impl Writers {
    pub(crate) fn start(client: &Arc<Client>) -> Self {
        let (progress, stop) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
        let start = |writer| {
            let (client, progress, stop) = (client.clone(), progress.clone(), stop.clone());
            tokio::spawn(write(client, writer, progress, stop))
        };
        Self { tasks: (0..WRITERS).map(start).collect(), progress, stop }
    }

    /// Waits until more writes are acknowledged: the cluster serves.
    pub(crate) async fn more_writes(&self, cluster: &ProcessCluster) {
        let target = self.progress.load(Ordering::SeqCst) + 200;
        for _ in 0..600 {
            if self.progress.load(Ordering::SeqCst) >= target {
                return;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        panic!("writes made no progress for a minute\n{}", cluster.logs());
    }

    /// Stops the writers and checks that everything that they wrote is there, once.
    pub(crate) async fn check(self, client: &Client) {
        self.stop.store(true, Ordering::SeqCst);
        for (writer, task) in self.tasks.into_iter().enumerate() {
            check(client, writer, task.await.unwrap()).await;
        }
    }
}

async fn write(
    client: Arc<Client>,
    writer: usize,
    progress: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
) -> Written {
    let mut written = Written { acknowledged: Vec::new(), counted: 0, unknown: 0 };
    let mut next = 0_u64;
    while !stop.load(Ordering::SeqCst) {
        let value = Value::new(next.to_be_bytes().to_vec()).unwrap();
        if client.set(key(writer, next), value.clone()).await.is_ok() {
            written.acknowledged.push(next);
            progress.fetch_add(1, Ordering::SeqCst);
        }
        match client.set(counter(writer), value).await {
            Ok(_) => written.counted += 1,
            Err(error) if error.applied == Applied::Maybe => written.unknown += 1,
            Err(_) => {}
        }
        next += 1;
    }
    written
}

async fn check(client: &Client, writer: usize, written: Written) {
    assert!(written.counted > 0, "writer {writer} never succeeded");
    let reads =
        stream::iter(written.acknowledged).for_each_concurrent(READS_AT_ONCE, async |number| {
            let found = client.get(key(writer, number)).await.unwrap();
            let value = found.map(|kv| kv.value.as_bytes().to_vec());
            assert_eq!(
                value,
                Some(number.to_be_bytes().to_vec()),
                "writer {writer} write {number}"
            );
        });
    reads.await;
    let version = client.get(counter(writer)).await.unwrap().map_or(0, |kv| kv.version);
    let possible = written.counted..=written.counted + written.unknown;
    assert!(possible.contains(&version), "writer {writer}: {version} puts applied, {possible:?}");
}

fn key(writer: usize, number: u64) -> Key {
    Key::new(format!("w/{writer}/{number:08}")).unwrap()
}

fn counter(writer: usize) -> Key {
    Key::new(format!("count/{writer}")).unwrap()
}
