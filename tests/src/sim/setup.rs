//! What a run is made of, drawn from its seed.
//!
//! * One run in four starts with two to four shards, and one in three resizes repeatedly, to
//!   between 1 and 6 shards. Workloads that need a store-wide revision always have one shard, and
//!   those of cross-shard transactions start with several.
//! * In half of the seeds, limits that a run would never reach are tiny (`runtime::limit`). Limits
//!   that only refuse a request, such as `LEASE_COUNT_MAX`, and the quotas of scoped tickets keep
//!   their values; unit tests reach those.
//! * In half of the cross-shard seeds, one client's wall clock jumps by up to an hour.
//! * Simulated nodes are never short of CPU time, so a third of the seeds force pacing per node.

use aspen_client::ClientOptions;
use aspen_core::runtime::sim::{buggify_at, buggify_everywhere};
use aspen_raft::RaftOptions;
use aspen_storage::state::HEAD_BYTES_MIN;
use aspen_storage::{LogOptions, StateOptions};
use serde::{Deserialize, Serialize};

use super::liveness::Trial;
use super::network::Latency;
use crate::workload::SeededRandom;

/// Where a node's state lives.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum StateKind {
    /// In memory; what is applied is durable at once.
    Memory,
    /// In SQLite files in a directory.
    Sqlite(StateOptions),
}

/// Everything about a run but its faults.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Setup {
    /// The seed of every choice during the run.
    pub(crate) seed: u64,
    /// The workload's name.
    pub(crate) workload: String,
    /// Nodes at the start.
    pub(crate) nodes: u64,
    /// Shards.
    pub(crate) shards: u16,
    /// On how many nodes each shard is to be.
    pub(crate) replication: u8,
    /// How long a node may be away before its replicas are replaced, in milliseconds.
    pub(crate) replace_after_ms: u64,
    /// Clients.
    pub(crate) clients: u64,
    /// How long clients run while faults go on, in simulated milliseconds.
    pub(crate) run_ms: u64,
    /// The longest pause of a client between two requests, in milliseconds.
    pub(crate) think_ms_max: u64,
    /// Of every group.
    pub raft: RaftOptions,
    pub(crate) log: LogOptions,
    /// Of every replica.
    pub state: StateKind,
    /// Of every client.
    pub client: ClientOptions,
    pub(crate) latency: Latency,
    /// How long a step of disk work takes, at most, in microseconds.
    pub(crate) disk_us_max: u64,
    /// How likely a rare path is taken up in this run, and then each time, in thousandths.
    pub(crate) buggify_per_mille: (u32, u32),
    /// A rare path that is taken every time.
    #[serde(default)]
    pub(crate) buggify_always: Option<String>,
    /// Selects the fixed limits that are small in this run.
    #[serde(default)]
    pub(crate) small_limits: Option<u64>,
    /// What follows the faults in the workloads `liveness`, `overload` and `slow_links`.
    #[serde(default)]
    pub(crate) trial: Option<Trial>,
    /// The planted bug.
    pub(crate) plant: Option<String>,
}

impl Setup {
    /// In every other run with files, replicas are compared during the faults.
    pub(crate) fn verify_every(&self) -> Option<std::time::Duration> {
        let is_on = self.has_files() && SeededRandom::new(self.seed ^ 0xd16e).one_in(2);
        is_on.then(|| std::time::Duration::from_secs(4))
    }

    pub(crate) fn has_files(&self) -> bool {
        matches!(self.state, StateKind::Sqlite(_))
    }

    /// The setup of a seed.
    pub fn draw(seed: u64, workload: &str) -> Self {
        let random = SeededRandom::new(seed ^ 0x5e70);
        // Draws of their own leave those of the rest as they were before there were shards.
        let sharding = SeededRandom::new(seed ^ 0x54a2);
        let nodes = [1, 3, 3, 3, 3, 5, 5, 7][random.below(8) as usize];
        let setup = Self {
            seed,
            workload: workload.to_owned(),
            nodes,
            shards: shards(&sharding, workload),
            replication: if nodes > 3 && sharding.one_in(2) { 3 } else { 5 },
            replace_after_ms: replace_after_ms(&sharding),
            clients: 2 + random.below(4),
            run_ms: 15_000 + random.below(15_000),
            think_ms_max: [20, 100, 400][random.below(3) as usize],
            raft: raft(&random),
            log: log(&random),
            state: state(&random),
            client: client(&random),
            latency: latency(&random),
            disk_us_max: [0, 2_000, 10_000][random.below(3) as usize],
            buggify_per_mille: [(0, 0), (250, 50), (500, 10)][random.below(3) as usize],
            buggify_always: None,
            small_limits: small_limits(seed, workload),
            trial: None,
            plant: None,
        };
        match workload {
            "contention" => setup.without_random_delays(),
            "liveness" => setup.for_liveness(),
            "slow_links" => setup.for_slow_links(),
            "overload" => setup.for_overload(),
            // Longer pauses would outlast the locks that its reads are meant to meet.
            "sharded_lists" => Self { think_ms_max: setup.think_ms_max / 10, ..setup },
            _ => setup,
        }
    }

    /// Removes the delays that would let other transactions overtake one even without faults:
    /// pauses before requests, latency spikes, and retries at an overloaded leader.
    fn without_random_delays(mut self) -> Self {
        self.think_ms_max = 0;
        self.latency.spikes_per_mille = 0;
        self.raft.operations_in_flight_max = RaftOptions::default().operations_in_flight_max;
        self
    }

    /// Switches the rare paths on.
    pub(crate) fn buggify(&self) {
        let (taken_up, happens) = self.buggify_per_mille;
        buggify_everywhere(f64::from(taken_up) / 1_000.0, f64::from(happens) / 1_000.0);
        if self.checks_read_paths() {
            buggify_at("finish-late", 0.5);
        }
        buggify_at("commit-ends-with-caller", 0.5);
        self.buggify_always.iter().for_each(|point| buggify_at(point, 1.0));
        self.force_pacing();
    }

    /// Makes nodes pace their writes as if they were short of CPU time, in a third of the runs. The
    /// runs without rare paths never do, and the rest may at random moments.
    pub(crate) fn force_pacing(&self) {
        if self.buggify_per_mille != (0, 0) && SeededRandom::new(self.seed ^ 0x9ace).one_in(2) {
            buggify_at("raft-node-busy", 1.0);
        }
    }

    /// Returns whether the run has a read-only client, and many transactions that finish late.
    pub(crate) fn checks_read_paths(&self) -> bool {
        self.workload == "sharded_lists"
    }

    /// Returns whether the run has a client with a scoped ticket.
    pub(crate) fn has_scoped_client(&self) -> bool {
        matches!(self.workload.as_str(), "indexes" | "collections")
    }

    /// Returns whether the wall clock of the first client jumps.
    pub(crate) fn has_wrong_client_clock(&self) -> bool {
        let workload = self.workload.as_str();
        (OF_SEVERAL_SHARDS.contains(&workload) || matches!(workload, "indexes" | "bank" | "watch"))
            && SeededRandom::new(self.seed ^ 0xc10c).one_in(2)
    }

    /// Whether the number of shards may change during the run.
    pub(crate) fn may_resize(&self) -> bool {
        !OF_ONE_SHARD.contains(&self.workload.as_str())
    }

    /// Whether operators change the cluster throughout the run.
    pub(crate) fn is_lifecycle(&self) -> bool {
        self.workload == "lifecycle"
    }

    /// Returns whether every node has an etcd gateway. The seed of a sequel has the same parity.
    pub(crate) fn has_gateways(&self) -> bool {
        self.is_etcd() || self.workload == "liveness" || self.is_lifecycle() && self.seed % 2 == 1
    }

    /// Returns whether clients use only the gateways.
    pub(crate) fn is_etcd(&self) -> bool {
        self.workload == "etcd"
    }

    /// Whether the checker compares the nodes' time, which clients follow, with the true time.
    pub(crate) fn trusts_cluster_time(&self) -> bool {
        self.workload == "shop"
    }

    /// Whether clients read by the leader's lease, and so rely on clocks that run alike.
    pub(crate) fn trusts_leases(&self) -> bool {
        matches!(self.workload.as_str(), "lease_register" | "sharded_lists" | "mixed")
    }
}

/// Mostly one, so that most runs are as dense as they can be. Most workloads keep their keys in one
/// partition each; those that need more than that of it have one shard always, and those about
/// several shards never.
fn shards(random: &SeededRandom, workload: &str) -> u16 {
    if OF_SEVERAL_SHARDS.contains(&workload) {
        return 2 + random.below(3) as u16;
    }
    // The keys of these usually span many partitions.
    let several_one_in =
        if matches!(workload, "indexes" | "collections" | "contention" | "shop" | "time_series") {
            2
        } else {
            4
        };
    if OF_ONE_SHARD.contains(&workload) || !random.one_in(several_one_in) {
        return 1;
    }
    2 + random.below(3) as u16
}

/// Half of the runs have small limits, except those that judge how fast requests are served.
fn small_limits(seed: u64, workload: &str) -> Option<u64> {
    let random = SeededRandom::new(seed ^ 0x5a11);
    let is_timed = matches!(workload, "contention" | "liveness" | "slow_links" | "overload");
    let choice = if random.one_in(4) { u64::MAX } else { random.next_u64() };
    (!is_timed && random.one_in(2)).then_some(choice)
}

/// The workloads whose clients ask for the revision of the whole store, which several shards do not
/// have.
const OF_ONE_SHARD: [&str; 3] = ["transactions", "serializability", "mixed"];

/// The workloads whose transactions span shards.
const OF_SEVERAL_SHARDS: [&str; 5] =
    ["sharded_bank", "sharded_lists", "sharded_phantom", "sharded_ring", "sharded_watch"];

/// Soon enough to happen in a run, or later than any.
fn replace_after_ms(random: &SeededRandom) -> u64 {
    if random.one_in(2) { 1_000 + random.below(4_000) } else { 300_000 }
}

fn raft(random: &SeededRandom) -> RaftOptions {
    let election_ms_min = [300, 600, 1_500][random.below(3) as usize];
    RaftOptions {
        heartbeat_ms: election_ms_min / (3 + random.below(3)),
        election_ms_min,
        election_ms_max: election_ms_min * 2,
        vote_timeout_ms: election_ms_min / (2 + random.below(2)),
        append_timeout_ms: 1_000 + random.below(4_000),
        install_timeout_ms: 20_000,
        operations_in_flight_max: [4, 1_000][random.below(2) as usize],
        batch_proposals_max: [1, 8, 512][random.below(3) as usize],
        batches_in_flight_max: [1, 2, 3, 4, 6, 128][random.below(6) as usize],
        history_ms: [2_000, 15_000, 300_000][random.below(3) as usize],
        log_bytes_kept: [2_000, 20_000, 32 << 20][random.below(3) as usize],
        entry_cache_bytes: [0, 10_000, 8 << 20][random.below(3) as usize],
        overlap_syncs: random.one_in(2),
        ..RaftOptions::default()
    }
}

fn log(random: &SeededRandom) -> LogOptions {
    LogOptions {
        cache_bytes: [64 << 10, 8 << 20][random.below(2) as usize],
        batch_max: [1, 16, 1_024][random.below(3) as usize],
        purge_chunk_rows: [1, 100, 4_096][random.below(3) as usize],
        disk_reserve_bytes: 1 << 20,
        journal_bytes: 128 << 10,
        ..LogOptions::default()
    }
}

fn state(random: &SeededRandom) -> StateKind {
    if random.one_in(2) {
        return StateKind::Memory;
    }
    StateKind::Sqlite(StateOptions {
        head_bytes_max: HEAD_BYTES_MIN << random.below(4),
        flush_interval_ms: [50, 500, 5_000][random.below(3) as usize],
        readers: 1 + random.below(2) as usize,
        warm_bytes_max: [0, 10_000, 32 << 20][random.below(3) as usize],
        writer_cache_bytes: 256 << 10,
        reader_cache_bytes: 256 << 10,
        ..StateOptions::default()
    })
}

fn client(random: &SeededRandom) -> ClientOptions {
    ClientOptions {
        request_timeout_ms: [2_000, 5_000, 10_000][random.below(3) as usize],
        attempt_timeout_ms: [500, 1_000, 3_000][random.below(3) as usize],
        refresh_ms: [1_000, 30_000][random.below(2) as usize],
        ..ClientOptions::default()
    }
}

fn latency(random: &SeededRandom) -> Latency {
    Latency {
        least_us: [0, 100, 1_000][random.below(3) as usize],
        spread_us: [100, 1_000, 5_000][random.below(3) as usize],
        spikes_per_mille: [0, 5, 20][random.below(3) as usize],
        spike_ms_max: 300,
    }
}
