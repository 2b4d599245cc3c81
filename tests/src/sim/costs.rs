//! Costs of writes and resizes in a healthy cluster, however many nodes and shards it has.

use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::runtime::sim::sleep;
use aspen_core::{ControlRequest, Key, KeyValueStore, ResizeRequest, Value, WriteCommand, runtime};
use aspen_raft::RaftOptions;
use madsim::runtime::Runtime;

use super::cluster::SimCluster;
use super::heal::has_converged;
use super::network::Party;
use super::scenario::Scenario;
use super::setup::Setup;
use super::trace;
use super::world::DiskTimes;

/// How many writes are averaged.
const WRITES: usize = 200;

/// Longer than anything that a write leaves to be done in the background.
const REST: Duration = Duration::from_secs(2);

/// How long an idle cluster is looked at.
const IDLE: Duration = Duration::from_secs(20);

/// The keys that a resize moves, each with a value of 256 bytes.
const MOVED_KEYS: usize = 20_000;

/// What something costs all nodes together, beyond what the idle cluster does in the same time.
#[derive(Clone, Copy, Debug)]
pub struct Costs {
    /// Messages between nodes; each has an answer.
    pub messages: f64,
    /// Syncs of logs.
    pub syncs: f64,
    /// The bytes of the messages, without their answers.
    pub bytes: f64,
}

impl Costs {
    /// Measures a write of so many keys, one write after the other, in a cluster of so many nodes
    /// and shards, each shard on three nodes. The keys of a write are partitions of their own.
    pub fn measure(nodes: u64, shards: u16, keys: usize) -> Self {
        in_cluster(nodes, shards, async |cluster| of_writes(&cluster.client(0), keys).await)
    }

    /// Measures a cluster with a shard for each node: a write of one key, a write of two, and an
    /// idle second of one node.
    pub fn measure_size(nodes: u16) -> [Self; 3] {
        in_cluster(nodes.into(), nodes, async |cluster| {
            // Leaders spread out.
            sleep(IDLE).await;
            let client = cluster.client(0);
            let (one, two) = (of_writes(&client, 1).await, of_writes(&client, 2).await);
            [one, two, idle_second().await.per(nodes.into())]
        })
    }

    /// Measures what each key costs when a cluster goes from one shard to one for each node.
    pub fn measure_growth(nodes: u16) -> Self {
        in_cluster(nodes.into(), 1, async |cluster| {
            let client = cluster.admin(0);
            load(&client).await;
            let resize = beyond_idle(async {
                let start =
                    ControlRequest::Resize(ResizeRequest::Start { shards: nodes, mb_per_s: None });
                client.control(start).await.expect("nothing troubles the cluster");
                let is_done = |cluster: &SimCluster| cluster.shards().len() == usize::from(nodes);
                assert!(cluster.wait_for(REST * 60, is_done).await, "{}", cluster.describe());
            });
            resize.await.per(MOVED_KEYS as f64)
        })
    }

    fn since(self, start: Self) -> Self {
        Self {
            messages: self.messages - start.messages,
            syncs: self.syncs - start.syncs,
            bytes: self.bytes - start.bytes,
        }
    }

    fn per(self, count: f64) -> Self {
        Self {
            messages: self.messages / count,
            syncs: self.syncs / count,
            bytes: self.bytes / count,
        }
    }
}

fn in_cluster<T: Send>(
    nodes: u64,
    shards: u16,
    measure: impl AsyncFnOnce(&SimCluster) -> T + Send,
) -> T {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let raft = RaftOptions::default();
    let setup = Setup { nodes, shards, replication: 3, raft, ..Scenario::calm(1, "register") };
    let simulate = || {
        Runtime::with_seed_and_config(1, madsim::Config::default()).block_on(async {
            let _disks = DiskTimes::install(setup.disk_us_max);
            let cluster = SimCluster::start(Arc::new(setup), directory.path());
            assert!(cluster.wait_for(REST * 300, has_converged).await, "{}", cluster.describe());
            trace::keep_all();
            let measured = measure(&cluster).await;
            cluster.end();
            measured
        })
    };
    std::thread::scope(|scope| scope.spawn(simulate).join().expect("nothing panics"))
}

async fn of_writes(client: &Client, keys: usize) -> Costs {
    // The first writes find the leaders and open sessions.
    write(client, keys).await;
    beyond_idle(write(client, keys)).await.per(WRITES as f64)
}

async fn idle_second() -> Costs {
    let start = counts();
    sleep(IDLE).await;
    counts().since(start).per(IDLE.as_secs_f64())
}

async fn beyond_idle(work: impl Future<Output = ()>) -> Costs {
    let idle = idle_second().await;
    let (start, began) = (counts(), runtime::now());
    work.await;
    let seconds = runtime::now().duration_since(began).as_secs_f64();
    counts().since(start).since(idle.per(seconds.recip()))
}

async fn load(store: &dyn KeyValueStore) {
    let value = Value::new(vec![b'v'; 256]).expect("a short value");
    let pair = |number| (Key::new(format!("{number:016}")).expect("a short key"), value.clone());
    for first in (0..MOVED_KEYS).step_by(500) {
        let pairs = (first..first + 500).map(pair).collect();
        store.write(WriteCommand::SetMulti { pairs }).await.expect("nothing troubles the cluster");
    }
}

async fn write(store: &dyn KeyValueStore, keys: usize) {
    for number in 0..WRITES {
        let key = |part| Key::new(format!("{number}/{part}")).expect("a short key");
        let value = || Value::new("value").expect("a short value");
        let pairs = (0..keys).map(|part| (key(part), value())).collect();
        store.write(WriteCommand::SetMulti { pairs }).await.expect("nothing troubles the cluster");
    }
    sleep(REST).await;
}

/// What has happened so far.
fn counts() -> Costs {
    let of_node = |[from, ..]: [u64; 4]| u64::from(Party::is_node(from));
    Costs {
        messages: trace::sum("delivered", of_node) as f64,
        syncs: trace::sum("disk sync", |_| 1) as f64,
        bytes: trace::sum("delivered", |message @ [.., len]| of_node(message) * len) as f64,
    }
}
