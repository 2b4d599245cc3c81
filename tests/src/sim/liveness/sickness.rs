//! Permanent faults, and the choice of the nodes that get them.

use std::collections::BTreeSet;
use std::time::Duration;

use aspen_core::NodeId;
use aspen_core::runtime::sim::sleep;
use serde::{Deserialize, Serialize};

use super::probe::PROBE_CLIENT;
use super::{SickNodes, Voters};
use crate::sim::cluster::{Crash, SimCluster};
use crate::sim::nemesis::{Direction, Target};
use crate::sim::network::{Effect, Party};
use crate::sim::setup::Setup;
use crate::sim::trace;
use crate::sim::world::{Hang, World};
use crate::workload::SeededRandom;

/// How long a starved process runs between two pauses.
const BURST: Duration = Duration::from_millis(20);

/// What ails a node until the end of the trial.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Sickness {
    Dead,
    Hung(Hang),
    SlowDisk {
        ms: u64,
    },
    /// The disk guard refuses puts. With no free bytes, the log cannot grow either.
    FullDisk {
        free_bytes: u64,
    },
    /// The process runs in short bursts.
    Starved {
        pause_ms: u64,
    },
    /// The links to a number of peers are cut, from the `first` one on.
    Cut {
        peers: u64,
        first: u64,
        direction: Direction,
    },
    /// Nothing reaches the node or leaves it, and no connection is refused.
    Unplugged,
}

impl Sickness {
    pub(super) fn draw(random: &SeededRandom, setup: &Setup, may_be_partial: bool) -> Self {
        // A state in memory has no workers.
        let hangs = [Hang::Log, Hang::Disk, Hang::Reads, Hang::Flush, Hang::Apply];
        let hangs = &hangs[..if setup.has_files() { 5 } else { 2 }];
        let (directions, peers) =
            ([Direction::Both, Direction::Forth, Direction::Back], setup.nodes - 1);
        match random.below(16) {
            0 => Self::Dead,
            1 => Self::Unplugged,
            2..7 => Self::Hung(hangs[random.below(hangs.len() as u64) as usize]),
            7..9 => Self::SlowDisk { ms: 1_500 },
            9..11 => Self::FullDisk { free_bytes: [0, 1 << 30][random.below(2) as usize] },
            11..13 => Self::Starved { pause_ms: [400, 900, 2_000][random.below(3) as usize] },
            _ => Self::Cut {
                peers: if may_be_partial { 1 + random.below(peers) } else { peers },
                first: random.below(peers),
                direction: directions[random.below(3) as usize],
            },
        }
    }

    pub(super) fn is_slow(&self) -> bool {
        matches!(self, Self::SlowDisk { .. })
    }

    /// Makes a node sick. Starvation lasts while the future is polled, the rest until the repair.
    pub(super) async fn strike(self, world: &World, node: NodeId) {
        trace::note("sickness", format!("node {node}: {self:?}"));
        let cluster = &world.cluster;
        let machine = cluster.machine(node).expect("the node was chosen among the machines");
        let others = cluster.living().into_iter().map(|other| other.node);
        let others = others.filter(|other| *other != node).map(Party::Node);
        let cut = |direction: Direction, others: BTreeSet<Party>| {
            let rules = direction.rules([Party::Node(node)].into(), others, Effect::Cut);
            cluster.network.add_rules(world.fault_id(), rules);
        };
        match self {
            Self::Dead => cluster.crash(node, Crash::Killed),
            Self::Hung(hang) => world.disks.hang(machine.cell, hang),
            Self::SlowDisk { ms } => world.disks.slow_down(machine.cell, (ms, ms)),
            Self::FullDisk { free_bytes } => {
                machine.platter.set_faults(|faults| faults.free_bytes = Some(free_bytes));
            }
            Self::Starved { pause_ms } => loop {
                machine.pause();
                sleep(Duration::from_millis(pause_ms)).await;
                machine.resume();
                sleep(BURST).await;
            },
            Self::Cut { peers, first, direction } => {
                cut(direction, others.cycle().skip(first as usize).take(peers as usize).collect());
            }
            Self::Unplugged => {
                let clients = (0..cluster.setup.clients).chain([PROBE_CLIENT]).map(Party::Client);
                cut(Direction::Both, others.chain(clients).collect());
            }
        }
    }
}

/// Gives each sickness to its target, or to another node if a group would lose its majority.
pub(super) fn choose(
    cluster: &SimCluster,
    voters: &Voters,
    wanted: &[(Target, Sickness)],
) -> SickNodes {
    let mut sick = SickNodes::new();
    for (target, sickness) in wanted {
        let is_spare = |node: &NodeId| {
            let is_healthy = |voter: &&NodeId| *voter != node && !sick.contains_key(*voter);
            let has_majority = |voters: &BTreeSet<NodeId>| {
                voters.iter().filter(is_healthy).count() > voters.len() / 2
            };
            !sick.contains_key(node) && voters.iter().all(has_majority)
        };
        let nodes = cluster.living().into_iter().map(|machine| machine.node);
        let chosen = target.find(cluster).into_iter().chain(nodes).find(is_spare);
        sick.extend(chosen.map(|node| (node, *sickness)));
    }
    sick
}
