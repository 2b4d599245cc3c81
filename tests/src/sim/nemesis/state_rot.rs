//! Damage to the pages of one replica's state files.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use aspen_core::GroupId;
use madsim::rand::{Rng, thread_rng};
use serde::{Deserialize, Serialize};

use super::{Target, Which};
use crate::sim::cluster::Crash;
use crate::sim::machine::{Machine, Running};
use crate::sim::oracle::Replica;
use crate::sim::trace;
use crate::sim::world::World;

pub(crate) const PAGE_BYTES: u64 = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum PageDamage {
    FlippedBit,
    Zeroed,
    /// Overwritten with another page of the file.
    Misplaced,
}

/// Pages of a replica's database or write-ahead log are damaged. If the replica has not been
/// rebuilt when the fault ends, it is marked as damaged, so that no damage outlasts its fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StateRot {
    pub(crate) which: Which,
    pub(crate) target: Target,
    pub(crate) damage: PageDamage,
    pub(crate) pages: u64,
    /// How the node goes down first; `None` damages the files of a running node.
    pub(crate) crash: Option<Crash>,
}

impl StateRot {
    pub(super) async fn strike(&self, world: &World, lasts: Duration) {
        let _alone = world.membership.lock().await;
        if !world.can_spare_a_disk().await {
            return;
        }
        let (cluster, group) = (&world.cluster, self.which.group(&world.cluster));
        let Some(machine) = self.target.find(cluster).and_then(|node| cluster.machine(node)) else {
            return;
        };
        let node = machine.node;
        let replicas = cluster.replicas(group);
        let own = replicas.iter().find(|(id, _)| *id == node);
        if own.is_none_or(|(_, replica)| !replica.state().integrity().has_digest()) {
            return;
        }
        drop(replicas);
        self.crash.iter().for_each(|how| cluster.crash(node, *how));
        cluster.oracle.damages(Replica { node, group });
        let database = database(&machine, group);
        trace::note("state rot", format!("node {node}, {group}"));
        database
            .iter()
            .for_each(|database| (0..self.pages).for_each(|_| self.damage_a_page(database)));
        if self.crash.is_some() {
            cluster.restart(node);
        }
        world.hold(lasts).await;
        let name =
            |path: &Option<PathBuf>| path.as_ref().and_then(|it| Some(it.file_name()?.to_owned()));
        if name(&self::database(&machine, group)) == name(&database) {
            mark(world, &machine, group);
        }
    }

    fn damage_a_page(&self, database: &Path) {
        let mut random = thread_rng();
        let path = if random.gen_bool(0.5) {
            database.with_extension("db-wal")
        } else {
            database.to_owned()
        };
        let Ok(file) = OpenOptions::new().read(true).write(true).open(path) else { return };
        let pages = file.metadata().map_or(0, |file| file.len()) / PAGE_BYTES;
        if pages == 0 {
            return;
        }
        let [offset, other] = [(); 2].map(|()| random.gen_range(0..pages) * PAGE_BYTES);
        let mut page = [0; PAGE_BYTES as usize];
        let read = match self.damage {
            PageDamage::FlippedBit => file.read_exact_at(&mut page, offset),
            PageDamage::Zeroed => Ok(()),
            PageDamage::Misplaced => file.read_exact_at(&mut page, other),
        };
        if self.damage == PageDamage::FlippedBit {
            page[random.gen_range(0..PAGE_BYTES as usize)] ^= 1 << random.gen_range(0..8);
        }
        // The power may fail in the middle of this.
        let _ = read.and_then(|()| file.write_all_at(&page, offset));
    }
}

/// Returns the newest generation of a group's database.
pub(crate) fn database(machine: &Machine, group: GroupId) -> Option<PathBuf> {
    let directory = machine.states.lock().directory_of(group)?;
    let paths = fs::read_dir(directory).ok()?.flatten().map(|entry| entry.path());
    let databases = paths.filter(|path| path.extension().is_some_and(|it| it == "db"));
    databases.max_by_key(|path| (path.as_os_str().len(), path.clone()))
}

/// Leaves the mark in the directory, and tells the running process.
fn mark(world: &World, machine: &Machine, group: GroupId) {
    const REASON: &str = "the fault has ended";
    let is_starting = machine.running() != Running::Down && machine.composed().is_none();
    // A process whose power has failed goes on from a copy of its directory.
    let restarts = is_starting || machine.is_stricken();
    if restarts {
        world.cluster.crash(machine.node, Crash::Killed);
    }
    let directory = machine.states.lock().directory_of(group);
    if let Some(directory) = directory {
        // If this write is the one that fails, the mark is written when the replica closes.
        let _ = fs::write(directory.join("damaged"), REASON);
    }
    let groups = machine.composed().into_iter().flat_map(|node| node.groups());
    groups
        .filter(|it| it.id() == group)
        .for_each(|replica| replica.state().integrity().mark_damaged(REASON));
    if restarts {
        world.cluster.restart(machine.node);
    }
}
