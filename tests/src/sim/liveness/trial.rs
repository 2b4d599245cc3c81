//! What a run of the liveness mode tests, drawn from its seed.

use aspen_client::ClientOptions;
use aspen_raft::RaftOptions;
use aspen_storage::{LogOptions, StateOptions};
use serde::{Deserialize, Serialize};

use super::sickness::Sickness;
use crate::sim::nemesis::{Target, Which};
use crate::sim::network::Latency;
use crate::sim::setup::{Setup, StateKind};
use crate::workload::SeededRandom;

/// What follows the ordinary faults.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Trial {
    /// Some nodes fall sick as the ordinary faults end, while the others still recover.
    AfterFaults(Vec<(Target, Sickness)>),
    /// They fall sick in a healthy cluster, so the bound counts from the onset.
    Sudden(Vec<(Target, Sickness)>),
    /// The sick node leads only the meta group, and no request to another group may stall.
    MetaLeader(Sickness),
    /// A shard loses its majority permanently, and the others must keep serving.
    ShardDown { shard: u16, sickness: Sickness },
    /// Every disk takes this long, and the leaders must stay.
    SlowDisks { ms: u64 },
    /// The nodes' own data fills their disks.
    DisksFill,
    /// Small values fill the disks, in runs that are too large to be merged at once.
    RunsFill,
    /// No state can be read for a moment.
    ReadsFail,
    /// Clients offer ten times what the cluster serves.
    Overload,
    /// Every link carries `rate` bytes per second, and a follower may miss a large write.
    SlowLinks { rate: u64, has_outage: bool },
}

impl Setup {
    /// Turns a setup into one of the liveness mode.
    pub(crate) fn for_liveness(self) -> Self {
        let random = SeededRandom::new(self.seed ^ 0x11ae);
        let mut setup = Self {
            nodes: if self.nodes > 3 { 5 } else { 3 },
            shards: [1, 2, 4][random.below(3) as usize],
            run_ms: 2_000 + random.below(4_000),
            ..self.with_sound_majority()
        };
        let trial = match random.below(16) {
            _ if setup.seed % 8 == 5 => {
                setup = setup.with_small_files();
                match setup.seed % 32 {
                    5 => Trial::DisksFill,
                    21 => Trial::RunsFill,
                    _ => Trial::ReadsFail,
                }
            }
            _ if setup.seed % 8 == 7 => {
                (setup.nodes, setup.shards, setup.replication) = (5, 6, 3);
                // Shard 0 is the likeliest to have a special role.
                let shard = if setup.seed % 16 == 7 { 0 } else { random.below(6) as u16 };
                let sickness = if random.one_in(2) { Sickness::Dead } else { Sickness::Unplugged };
                Trial::ShardDown { shard, sickness }
            }
            0..5 => Trial::AfterFaults(sick_nodes(&random, &setup)),
            5..12 => Trial::Sudden(sick_nodes(&random, &setup)),
            12..15 => {
                // One node must remain that leads neither a shard nor the etcd keyspace.
                setup.shards = setup.shards.min(setup.nodes as u16 - 2);
                Trial::MetaLeader(Sickness::draw(&random, &setup, false))
            }
            _ => {
                // Timeouts shorter than a sync would be a mistake of the operator.
                (setup.raft, setup.client) = Default::default();
                Trial::SlowDisks { ms: [300, 1_500][random.below(2) as usize] }
            }
        };
        Self { trial: Some(trial), ..setup }
    }

    /// Turns a setup into a small cluster with small limits, so that it is cheap to overload.
    pub(crate) fn for_overload(self) -> Self {
        let raft = RaftOptions {
            operations_in_flight_max: 64,
            batch_proposals_max: 4,
            batches_in_flight_max: 1,
            ..self.raft.clone()
        };
        let client = ClientOptions {
            request_timeout_ms: 2_000,
            writes_in_flight_max: 32,
            ..ClientOptions::default()
        };
        Self {
            nodes: 3,
            shards: 1,
            run_ms: 0,
            raft,
            client,
            state: StateKind::Memory,
            disk_us_max: 30_000,
            trial: Some(Trial::Overload),
            ..self.with_sound_majority()
        }
    }

    /// Turns a setup into one with links so slow that a single value outlasts every timeout.
    pub(crate) fn for_slow_links(self) -> Self {
        let random = SeededRandom::new(self.seed ^ 0x5107);
        let trial =
            Trial::SlowLinks { rate: 60_000 + random.below(80_000), has_outage: random.one_in(2) };
        Self { nodes: 3, shards: 1, run_ms: 0, trial: Some(trial), ..self.with_sound_majority() }
    }

    /// Gives three nodes states in files, and a log and a history that suit a small disk.
    fn with_small_files(self) -> Self {
        let cache_bytes = 64 << 10;
        let options = StateOptions {
            writer_cache_bytes: cache_bytes,
            reader_cache_bytes: cache_bytes,
            ..StateOptions::default()
        };
        Self {
            nodes: 3,
            state: StateKind::Sqlite(options),
            raft: RaftOptions { history_ms: self.raft.history_ms.min(10_000), ..self.raft },
            log: LogOptions { journal_bytes: 32 << 10, disk_reserve_bytes: 64 << 10, ..self.log },
            ..self
        }
    }

    /// Removes what would delay healthy nodes, or change the voters.
    fn with_sound_majority(mut self) -> Self {
        self.raft.operations_in_flight_max = RaftOptions::default().operations_in_flight_max;
        Self {
            clients: 2,
            think_ms_max: 400,
            replace_after_ms: 300_000,
            latency: Latency { spikes_per_mille: 0, ..self.latency },
            log: LogOptions { batch_max: 1_024, ..self.log },
            ..self
        }
    }
}

/// Draws a minority, mostly of leaders. Only the first node may be partly connected.
fn sick_nodes(random: &SeededRandom, setup: &Setup) -> Vec<(Target, Sickness)> {
    let sick_node = |number| {
        let target = match random.below(8) {
            0 => Target::Nth(random.below(8)),
            1 => Target::Leader(Which::Meta),
            2..5 => Target::Leader(Which::Etcd),
            _ => Target::Leader(Which::Shard(random.below(4) as u16)),
        };
        (target, Sickness::draw(random, setup, number == 0))
    };
    (0..setup.nodes / 2).map(sick_node).collect()
}
