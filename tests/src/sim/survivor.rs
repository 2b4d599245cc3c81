//! A node as the only survivor of its cluster: a copy of its disks at some moment, and `recover`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use aspen_backup::ETCD_SHARD;
use aspen_core::runtime::sim::sleep;
use aspen_core::runtime::{now, timeout};
use aspen_core::{ClusterId, GroupId, NodeId, Revision};
use aspen_node::{Recovery, RecoveryError, RecoveryOutcome};
use aspen_sharding::{Router, ShardCount};
use aspen_storage::{LogDisk, RedbLogStore};
use madsim::runtime::Handle;

use super::cluster::{Crash, SimCluster};
use super::disk::Platter;
use super::machine::{DiskCopy, Machine, Running};
use super::observed_log::found;
use super::trace;
use super::world::World;
use crate::check::Violation;
use crate::workload::SeededRandom;
use crate::workload::lifecycle::{Floor, Fork, Lifecycle};

const LOOK_EVERY: Duration = Duration::from_millis(20);

/// How soon the first recovery may be killed, in milliseconds.
const KILLED_WITHIN_MS: u64 = 300;

pub(super) struct Survivor {
    pub(super) node: NodeId,
    pub(super) fork: Fork,
    disks: DiskCopy,
}

/// The replicas that were seen to be complete, each at its revision then.
type Complete = BTreeMap<(NodeId, GroupId), Floor>;

impl Survivor {
    /// Crashes a node at a random moment, copies its disks and restarts it. Half of the time that
    /// is the moment at which a node is in the middle of a cutover.
    pub(super) async fn capture(world: &World, lifecycle: &Lifecycle) -> Option<Self> {
        let (cluster, setup) = (&world.cluster, &world.cluster.setup);
        let random = SeededRandom::new(setup.seed ^ 0x5a7e);
        let due = now() + Duration::from_millis(random.below(setup.run_ms));
        let (awaits_cutover, mut complete) = (random.one_in(2), Complete::new());
        while !world.is_healing() {
            sleep(LOOK_EVERY).await;
            let mut machines = cluster.living();
            machines.retain(|it| it.running() == Running::Up && it.composed().is_some());
            machines.iter().for_each(|machine| observe(machine, &mut complete));
            machines.retain(|it| !awaits_cutover || is_switching(it, &complete));
            let is_due = awaits_cutover || now() >= due;
            if let Some(machine) = random.pick(&machines).filter(|_| is_due) {
                return Some(Self::of(cluster, machine, &complete, lifecycle));
            }
        }
        None
    }

    fn of(
        cluster: &SimCluster,
        machine: &Machine,
        complete: &Complete,
        lifecycle: &Lifecycle,
    ) -> Self {
        let node = machine.node;
        let groups = machine.composed().map(|it| it.groups()).unwrap_or_default();
        let floors = groups.iter().filter_map(|group| {
            let (seen, revision) = (complete.get(&(node, group.id()))?, group.state().revision());
            (revision >= seen.revision).then(|| Floor { revision, ..seen.clone() })
        });
        let floors = floors.collect();
        trace::note("survivor", format!("node {node}: {floors:?}"));
        cluster.crash(node, Crash::PowerFailed);
        let disks = machine.copy_disks();
        cluster.restart(node);
        Self { node, fork: lifecycle.fork(floors), disks }
    }

    /// Recovers the copy as a data directory; `None` if the node needs no recovery or has only
    /// just joined. The first attempt is killed at a random moment.
    pub(super) async fn recover(
        &mut self,
        cluster: &SimCluster,
    ) -> Result<Option<(RecoveryOutcome, DiskCopy)>, Violation> {
        let dir = self.disks.states.clone();
        self.write_data_dir(cluster).await;
        let operator = Handle::current().create_node().name("recover").build();
        let random = SeededRandom::new(cluster.setup.seed ^ 0x4ec0);
        let life = Duration::from_millis(random.below(KILLED_WITHIN_MS));
        let recovered = match timeout(life, operator.spawn(recover(dir.clone()))).await {
            Ok(recovered) => recovered.expect("it is not killed yet"),
            Err(_) => {
                Handle::current().kill(operator.id());
                sleep(LOOK_EVERY).await;
                recover(dir.clone()).await
            }
        };
        trace::note("recovered", format!("{:?}", recovered.as_ref().map(|it| it.revision).ok()));
        match recovered {
            Ok(outcome) => Ok(Some((outcome, read_data_dir(self.node, dir)))),
            Err(RecoveryError::NotNeeded { .. }) => Ok(None),
            Err(RecoveryError::Registry { detail }) if detail.contains("itself yet") => Ok(None),
            Err(error) => Err(Violation::new("a node can be recovered", error.to_string())),
        }
    }

    async fn write_data_dir(&mut self, cluster: &SimCluster) {
        let (dir, disk) = (&self.disks.states, self.disks.log.open());
        let mut bytes = vec![0; disk.len_bytes().expect("the copy works") as usize];
        disk.read(0, &mut bytes).expect("the copy works");
        fs::write(dir.join("log.redb"), bytes).expect("the directory exists");
        fs::write(dir.join("identity.json"), identity(self.node, cluster.id()))
            .expect("the directory exists");
        // A real node deletes the states of the groups that it has removed.
        let Ok(log) = RedbLogStore::open_on(disk, cluster.setup.log.clone()) else { return };
        let held = log.groups().into_iter().chain([GroupId::META]);
        let held: Vec<PathBuf> = held.map(|group| dir.join(group.to_string())).collect();
        for group in log.groups().into_iter().filter(|group| *group != GroupId::META) {
            let entries = found(&*log.group(group)).await.unwrap_or_default().entries;
            self.fork.has_abandoned_entries |=
                entries.last().is_some_and(|(id, _)| !cluster.oracle.is_committed(group, *id));
        }
        let _ = log.close().await;
        let paths = fs::read_dir(dir).expect("the directory exists").flatten().map(|it| it.path());
        for removed in paths.filter(|path| path.is_dir() && !held.contains(path)) {
            fs::remove_dir_all(removed).expect("the directory exists");
        }
    }
}

fn observe(machine: &Machine, complete: &mut Complete) {
    let Some(node) = machine.composed() else { return };
    let Some(map) = node.shards() else { return };
    let router = Router::new(ShardCount::new(map.shards.len() as u16).expect("a shard count"));
    for group in node.groups().iter().filter(|group| group.state().resize_number().is_none()) {
        let (id, revision) = (group.id(), group.state().revision());
        let shard = map.shards.iter().find(|shard| shard.group == id);
        let shard = shard.map(|it| it.shard).or((id == GroupId::ETCD).then_some(ETCD_SHARD));
        if let Some(shard) = shard.filter(|_| revision > Revision::ZERO) {
            complete.insert((machine.node, id), Floor { router, shard, revision });
        }
    }
}

/// Whether a resize has closed a shard that was complete, and the node has not opened all new ones.
fn is_switching(machine: &Machine, complete: &Complete) -> bool {
    let groups = machine.composed().map(|it| it.groups()).unwrap_or_default();
    let closed = groups.iter().filter(|group| group.state().resize_number().is_some());
    let (old, new): (Vec<_>, Vec<_>) =
        closed.partition(|group| complete.contains_key(&(machine.node, group.id())));
    let is_present = |map: aspen_core::ShardMap| {
        new.iter().any(|group| map.shards.iter().any(|shard| shard.group == group.id()))
    };
    !old.is_empty() && machine.composed().and_then(|it| it.shards()).is_some_and(is_present)
}

fn identity(node: NodeId, cluster: ClusterId) -> String {
    let (node, cluster) = (node.get(), cluster.to_string());
    serde_json::json!({
        "format": 1, "node": node, "cluster": cluster, "stage": "member", "created_ms": 0
    })
    .to_string()
}

async fn recover(dir: PathBuf) -> Result<RecoveryOutcome, RecoveryError> {
    Recovery::prepare(&dir).await?.run().await
}

fn read_data_dir(node: NodeId, states: PathBuf) -> DiskCopy {
    let bytes = fs::read(Path::new(&states).join("log.redb")).expect("the log exists");
    let log = Platter::new(node.get());
    let disk = log.open();
    let written = disk.set_len(bytes.len() as u64).and_then(|()| disk.write(0, &bytes));
    written.and_then(|()| disk.sync()).expect("a new disk works");
    DiskCopy { log, states }
}
