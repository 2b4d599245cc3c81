//! A node's process, from its start to the moment when something kills it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{GroupId, NodeId, NodeRecord, Transport, runtime};
use aspen_etcd::{AutoCompaction, GatewayOptions};
use aspen_net::PeerAddress;
use aspen_node::compose::{
    ComposedNode, DiskLimits, DiskProbe, DiskSpace, Entry, Founding, GroupParts, GroupSource,
    IncarnationGuard, Lineage, Links, OpenNode, Parts, PlacementSettings, Settings, ask_to_join,
    rebuild_state,
};
use aspen_raft::OpenError;
use aspen_sharding::ShardCount;
use aspen_storage::{GroupLog, RedbLogStore, StateError, StateMachine};
use async_trait::async_trait;
use madsim::runtime::Handle;
use parking_lot::Mutex;

use super::machine::{Machine, Stage};
use super::network::{Handlers, PeerTransport, SimLinks, SimNetwork, record_of, serve};
use super::observed_log::ObservedLog;
use super::observed_state::{ObservedState, place};
use super::oracle::{Oracle, Replica};
use super::setup::Setup;

/// How long a node may ask to be let in; longer than any fault lasts.
const JOIN_TIMEOUT: Duration = Duration::from_secs(120);

/// What a process starts with, besides its machine.
#[derive(Clone)]
pub(crate) struct Surroundings {
    pub(crate) setup: Arc<Setup>,
    pub(crate) network: Arc<SimNetwork>,
    pub(crate) oracle: Arc<Oracle>,
    /// Whom a new node asks to be let in.
    pub(crate) contacts: Vec<NodeRecord>,
}

/// Starts a process on a machine.
pub(crate) fn start(machine: &Arc<Machine>, surroundings: Surroundings) {
    let handle = Handle::current();
    // A fresh process: whatever the simulator ran there before is gone.
    handle.restart(machine.cell);
    let cell = handle.get_node(machine.cell).expect("the machine's node exists");
    let (machine, boot) = (machine.clone(), machine.starts());
    cell.spawn(async move {
        match run(&machine, &surroundings).await {
            Ok(composed) => machine.serves(boot, composed),
            Err(reason) => machine.failed(boot, reason),
        }
    });
}

async fn run(machine: &Arc<Machine>, around: &Surroundings) -> Result<ComposedNode, String> {
    let (node, network) = (machine.node, &around.network);
    let inbox = network.attach(node);
    let links = SimLinks::new(network.clone(), node);
    let open = open(machine, around, &links).await?;
    let entry = enter(machine, around, &links).await?;
    links.set_cluster(entry.cluster);
    let composed = open.enter(entry).await.map_err(|error| error.to_string())?;
    let (peers, requests) = (composed.peers(), composed.requests());
    let handlers = Handlers { peers, requests, oracle: around.oracle.clone() };
    runtime::spawn(serve(network.clone(), node, inbox, handlers));
    if let Err(refusal) = composed.check_incarnation().await {
        composed.stop().await;
        return Err(refusal.to_string());
    }
    if machine.papers.lock().stage == Stage::Founding {
        composed.found(&founding(&around.setup)).await.map_err(|error| error.to_string())?;
        machine.papers.lock().stage = Stage::Member;
    }
    if around.setup.has_gateways() {
        let mut options = GatewayOptions::default();
        let history = Duration::from_millis(around.setup.raft.history_ms);
        options.auto_compaction = Some(AutoCompaction::Periodic(history));
        options.progress_interval = Duration::from_millis(700);
        let gateway = composed.start_etcd_gateway(None, Vec::new(), options);
        *machine.gateway.lock() = Arc::downgrade(&gateway);
    }
    composed.start_tasks(Some(machine.clone()));
    Ok(composed)
}

/// Opens the disks and this node's replica of every group.
async fn open(
    machine: &Arc<Machine>,
    around: &Surroundings,
    links: &Arc<SimLinks>,
) -> Result<OpenNode, String> {
    let log = RedbLogStore::open_on(machine.platter.open(), around.setup.log.clone())
        .map_err(|error| error.to_string())?;
    let (network, node) = (around.network.clone(), machine.node);
    let source = Arc::new(Source {
        machine: machine.clone(),
        around: around.clone(),
        log: log.clone(),
        open: Mutex::default(),
        damaged: Mutex::default(),
    });
    let transport: Arc<dyn Transport> = Arc::new(PeerTransport { network, node });
    let guard = begin_incarnation(machine, &transport);
    let transport = guard.clone().map_or(transport, |guard| guard);
    loop {
        let parts = Parts {
            links: links.clone(),
            transport: transport.clone(),
            log: log.clone(),
            source: source.clone(),
            disk: Arc::new(Probe(machine.clone())),
        };
        match OpenNode::open(settings(&around.setup), parts).await {
            Ok(open) => {
                return Ok(open.guarded_by(guard).verify_every(around.setup.verify_every()));
            }
            Err(_) if source.damage(GroupId::META).is_some() => {}
            Err(error) => return Err(error.to_string()),
        }
        let papers = machine.papers.lock().clone();
        let others: Vec<NodeId> =
            papers.peers.iter().map(|it| it.id).filter(|id| *id != node).collect();
        links.set_cluster(papers.cluster);
        links.set_peers(papers.peers);
        if rebuild_state(&*source, &transport, GroupId::META, &others).await.is_err() {
            runtime::sleep(Duration::from_millis(500)).await;
        }
    }
}

fn begin_incarnation(
    machine: &Arc<Machine>,
    transport: &Arc<dyn Transport>,
) -> Option<Arc<IncarnationGuard>> {
    if runtime::planted("copies-are-not-recognized") {
        return None;
    }
    let (node, mut papers) = (machine.node, machine.papers.lock());
    let lineage = Lineage::next(papers.lineage.as_ref(), record_of(node).addresses);
    papers.lineage = Some(lineage.clone());
    let known = papers.acquaintances.clone();
    Some(IncarnationGuard::new(node, lineage, known, transport.clone(), machine.clone()))
}

/// Opens a node's groups while its process runs.
struct Source {
    machine: Arc<Machine>,
    around: Surroundings,
    log: Arc<RedbLogStore>,
    /// The state machines that are open.
    open: Mutex<BTreeMap<GroupId, Arc<dyn StateMachine>>>,
    /// Why the states that failed to open are damaged.
    damaged: Mutex<BTreeMap<GroupId, String>>,
}

impl Source {
    /// One group's log and state, with the oracle looking on.
    async fn parts(&self, group: GroupId) -> Result<GroupParts, String> {
        let (machine, around, log) = (&self.machine, &self.around, &self.log);
        let (replica, oracle) = (Replica { node: machine.node, group }, around.oracle.clone());
        self.damaged.lock().remove(&group);
        let state = self.open_state(group).await.map_err(|error| {
            if let StateError::Corrupt(reason) = &error {
                oracle.found_damage(replica, reason);
                self.damaged.lock().insert(group, reason.clone());
            }
            error.to_string()
        })?;
        self.open.lock().insert(group, state.clone());
        let log =
            ObservedLog::open(log.group(group), Some(state.clone()), replica, oracle.clone()).await;
        oracle.state_opened(replica, place(&state.applied()));
        let state = ObservedState::new(state, replica, oracle);
        Ok(GroupParts { group, log: log.map_err(|error| error.to_string())?, state })
    }

    async fn open_state(&self, group: GroupId) -> Result<Arc<dyn StateMachine>, StateError> {
        let state = self.machine.states.lock().open(group)?;
        let purged = self.log.group(group).state().purged.map(|(index, _)| index);
        if purged > state.applied().position.map(|position| position.index) {
            state.close().await?;
            return Err(StateError::Corrupt("the state is older than its log".to_owned()));
        }
        Ok(state)
    }
}

#[async_trait]
impl GroupSource for Source {
    async fn open(&self, group: GroupId, _shards: usize) -> Result<GroupParts, OpenError> {
        self.parts(group).await.map_err(|detail| OpenError::Storage { group, detail })
    }

    async fn close(&self, group: GroupId) {
        let state = self.open.lock().remove(&group);
        if let Some(state) = state {
            // What was not flushed is in the log.
            let _ = state.close().await;
        }
    }

    /// The state stays on the disk, where nobody looks for it.
    async fn remove(&self, group: GroupId) {
        self.close(group).await;
        // After a failure the next process finds the group, and removes it.
        let _ = self.log.forget(group).await;
    }

    fn entry_bytes_max(&self) -> Option<usize> {
        None
    }

    fn leases_max(&self) -> Option<usize> {
        None
    }

    fn damage(&self, group: GroupId) -> Option<String> {
        self.damaged.lock().get(&group).cloned()
    }

    async fn files(&self, group: GroupId) -> Option<(Arc<dyn GroupLog>, PathBuf)> {
        let directory = self.machine.states.lock().directory_of(group)?;
        let (replica, oracle) = (Replica { node: self.machine.node, group }, &self.around.oracle);
        let log = ObservedLog::open(self.log.group(group), None, replica, oracle.clone()).await;
        oracle.rebuilds(replica);
        Some((log.ok()?, directory))
    }
}

/// What the first node chooses.
fn founding(setup: &Setup) -> Founding {
    let shards = ShardCount::new(setup.shards).expect("the setup draws a number that can be");
    Founding::new(shards, setup.replication).expect("the setup draws a number that can be")
}

fn settings(setup: &Setup) -> Settings {
    Settings {
        raft: setup.raft.clone(),
        disk: DiskLimits { warn_percent: 80, refuse_percent: 95 },
        disk_check_every: Duration::from_millis(500),
        placement: PlacementSettings {
            replace_after: Duration::from_millis(setup.replace_after_ms),
            ..PlacementSettings::default()
        },
        zone: None,
    }
}

/// The cluster that the node was in before, its own new one, or the one that lets it in.
async fn enter(
    machine: &Arc<Machine>,
    around: &Surroundings,
    links: &Arc<SimLinks>,
) -> Result<Entry, String> {
    let papers = machine.papers.lock().clone();
    if papers.stage != Stage::Outside {
        return Ok(Entry { cluster: papers.cluster, nodes: papers.peers });
    }
    let contacts: Vec<PeerAddress> = around.contacts.iter().map(PeerAddress::from).collect();
    let entry = ask_to_join(&**links, &contacts, papers.cluster, JOIN_TIMEOUT).await;
    let entry = entry.map_err(|error| error.to_string())?;
    let mut papers = machine.papers.lock();
    papers.peers.clone_from(&entry.nodes);
    papers.stage = Stage::Member;
    Ok(entry)
}

/// The node's disk as its guard sees it.
struct Probe(Arc<Machine>);

impl DiskProbe for Probe {
    fn used_percent(&self) -> std::io::Result<u8> {
        Ok(match self.space() {
            Some(space) => (100 - 100 * space.free_bytes / space.size_bytes) as u8,
            None if self.0.platter.is_nearly_full() => 99,
            None => 10,
        })
    }

    fn space(&self) -> Option<DiskSpace> {
        let volume = self.0.platter.volume()?;
        Some(DiskSpace { size_bytes: volume.size_bytes(), free_bytes: volume.free_bytes() })
    }
}

/// The id of a node that a cluster starts with, counted from 0.
pub(crate) fn node_id(number: u64) -> NodeId {
    NodeId::new(number + 1)
}
