//! Composed nodes of one cluster.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{ClusterId, ClusterStatus, GroupId, Key, NodeRecord, Value, runtime};
use aspen_net::PeerAddress;
use aspen_node::compose::{
    ComposedNode, DiskLimits, Entry, Founding, GroupParts, GroupSource, OpenNode, Parts, PeerSink,
    PlacementSettings, Settings, ask_to_join,
};
use aspen_raft::{OpenError, RaftOptions};
use aspen_sharding::placement::Zone;
use aspen_storage::{GroupLog, LogOptions, MemoryDisk, MemoryStateMachine, RedbLogStore};
use async_trait::async_trait;
use parking_lot::Mutex;

use crate::disk::{HalfFull, MemoryLogDisk};
use crate::memory_net::{MemoryLinks, MemoryNet};

/// How long anything may take; reached only when something is broken.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

pub(crate) const CLUSTER: ClusterId = ClusterId::new([7; 16]);

/// The log and state of one node, which it keeps while it does not run.
pub(crate) struct Machine {
    pub(crate) net: Arc<MemoryNet>,
    pub(crate) links: Arc<MemoryLinks>,
    log: Arc<MemoryLogDisk>,
    states: Arc<States>,
    zone: Option<Zone>,
}

/// The states of a node's groups, each on a disk of its own.
struct States {
    dir: PathBuf,
    id: u64,
    disks: Mutex<BTreeMap<GroupId, MemoryDisk>>,
}

impl States {
    fn disk(&self, group: GroupId) -> MemoryDisk {
        let mut disks = self.disks.lock();
        let disk = disks.entry(group).or_insert_with(|| {
            let dir = self.dir.join(format!("{}-{group}", self.id));
            std::fs::create_dir_all(&dir).unwrap();
            MemoryDisk::new(group, dir)
        });
        disk.clone()
    }
}

/// Opens a node's groups while it runs.
struct Source {
    log: Arc<RedbLogStore>,
    states: Arc<States>,
}

#[async_trait]
impl GroupSource for Source {
    async fn open(&self, group: GroupId, _shards: usize) -> Result<GroupParts, OpenError> {
        let state = MemoryStateMachine::open(&self.states.disk(group));
        Ok(GroupParts { group, log: self.log.group(group), state })
    }

    async fn close(&self, _group: GroupId) {}

    async fn remove(&self, group: GroupId) {
        self.close(group).await;
    }

    fn damage(&self, _: GroupId) -> Option<String> {
        None
    }

    async fn files(&self, _: GroupId) -> Option<(Arc<dyn GroupLog>, PathBuf)> {
        None
    }

    fn entry_bytes_max(&self) -> Option<usize> {
        None
    }

    fn leases_max(&self) -> Option<usize> {
        None
    }
}

/// A node that runs, and what to close after it.
pub(crate) struct Running {
    pub(crate) node: ComposedNode,
    net: Arc<MemoryNet>,
    log: Arc<RedbLogStore>,
}

impl Machine {
    pub(crate) fn new(net: &Arc<MemoryNet>, dir: &Path, id: u64) -> Self {
        Self {
            net: net.clone(),
            links: MemoryLinks::new(net, id),
            log: Arc::default(),
            states: Arc::new(States { dir: dir.to_owned(), id, disks: Mutex::default() }),
            zone: None,
        }
    }

    /// The same machine in a zone.
    pub(crate) fn in_zone(self, zone: &str) -> Self {
        Self { zone: Some(Zone::new(zone)), ..self }
    }

    async fn open(&self) -> (OpenNode, Arc<RedbLogStore>) {
        let log = RedbLogStore::open_on(self.log.clone(), LogOptions::default()).unwrap();
        let parts = Parts {
            links: self.links.clone(),
            transport: self.links.clone(),
            log: log.clone(),
            source: Arc::new(Source { log: log.clone(), states: self.states.clone() }),
            disk: Arc::new(HalfFull),
        };
        (OpenNode::open(settings(self.zone.clone()), parts).await.unwrap(), log)
    }

    async fn enter(&self, open: OpenNode, log: Arc<RedbLogStore>, entry: Entry) -> Running {
        let node = open.enter(entry).await.unwrap();
        self.net.serve(&self.links, &node);
        Running { node, net: self.net.clone(), log }
    }

    /// Starts a new cluster.
    pub(crate) async fn found(&self, sink: Option<Arc<dyn PeerSink>>) -> Running {
        self.found_with(&Founding::default(), sink).await
    }

    /// Starts a new cluster of these shards.
    pub(crate) async fn found_with(
        &self,
        founding: &Founding,
        sink: Option<Arc<dyn PeerSink>>,
    ) -> Running {
        let (open, log) = self.open().await;
        let entry = Entry { cluster: CLUSTER, nodes: vec![self.record()] };
        let running = self.enter(open, log, entry).await;
        running.node.found(founding).await.unwrap();
        running.node.start_tasks(sink);
        running
    }

    /// Joins the cluster of another node.
    pub(crate) async fn join(&self, member: &Running) -> Running {
        let (open, log) = self.open().await;
        let peers = [PeerAddress::from(&member.node.record())];
        let entry = ask_to_join(&*self.links, &peers, CLUSTER, PATIENCE).await.unwrap();
        let running = self.enter(open, log, entry).await;
        running.node.start_tasks(None);
        running
    }

    /// Starts the node again with its log and state.
    pub(crate) async fn restart(&self, nodes: Vec<NodeRecord>) -> Running {
        let (open, log) = self.open().await;
        let running = self.enter(open, log, Entry { cluster: CLUSTER, nodes }).await;
        running.node.start_tasks(None);
        running
    }

    fn record(&self) -> NodeRecord {
        use aspen_node::compose::Links;
        self.links.record()
    }
}

impl Running {
    pub(crate) async fn stop(self) {
        self.node.stop().await;
        self.net.unplug(self.node.id());
        self.log.close().await.unwrap();
    }

    /// Asks until the status is as expected.
    pub(crate) async fn status_until(&self, expected: impl Fn(&ClusterStatus) -> bool) {
        let waited = runtime::timeout(PATIENCE, async {
            loop {
                match self.node.client().status().await {
                    Ok(status) if expected(&status) => return,
                    _ => runtime::sleep(Duration::from_millis(20)).await,
                }
            }
        });
        if waited.await.is_err() {
            panic!("the status stays {:#?}", self.node.client().status().await);
        }
    }

    pub(crate) async fn set(&self, at: &str, to: &str) {
        let value = Value::try_from(to).unwrap();
        self.node.store().set(key(at), value).await.unwrap();
    }

    pub(crate) async fn get(&self, at: &str) -> Option<Value> {
        self.node.store().get(key(at)).await.unwrap().map(|entry| entry.value)
    }
}

/// Whether these nodes, and no others, vote in every group.
pub(crate) fn voters(wanted: &'static [u64]) -> impl Fn(&ClusterStatus) -> bool {
    move |status| {
        status.groups.iter().all(|group| {
            let mut voters: Vec<u64> = group.metrics.voters.iter().map(|id| id.get()).collect();
            voters.sort_unstable();
            voters == wanted && group.metrics.learners.is_empty()
        })
    }
}

fn settings(zone: Option<Zone>) -> Settings {
    // In real time, a busy machine must not look like a failed leader.
    let scale = if cfg!(madsim) { 1 } else { 3 };
    Settings {
        raft: RaftOptions {
            heartbeat_ms: 50 * scale,
            election_ms_min: 250 * scale,
            election_ms_max: 500 * scale,
            ..RaftOptions::default()
        },
        disk: DiskLimits { warn_percent: 80, refuse_percent: 95 },
        disk_check_every: Duration::from_secs(1),
        placement: PlacementSettings { moves_at_once: 4, replace_after: Duration::from_secs(3) },
        zone,
    }
}

fn key(text: &str) -> Key {
    Key::try_from(text).unwrap()
}
