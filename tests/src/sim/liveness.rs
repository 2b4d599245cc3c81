//! The liveness mode: a healthy majority serves, whatever permanently ails the other nodes.
//!
//! As in TigerBeetle's simulator, ordinary faults come first, and then only a majority of each
//! group is healed. A check after the repair of all nodes would miss a sick node that blocks them.
//!
//! Probes write, read and hold leases of 1 or 2 s on every shard, across shards, and through every
//! healthy etcd gateway. Each request must succeed within `election_ms_max` plus 2 s. Each split
//! vote adds `election_ms_max`, and a failover during a cross-shard request adds `lock_ms`. Three
//! in four requests must take less than 500 ms. A slow node must give up the lead and not get it
//! back. At most one node is partly connected. The safety checks run too.
//!
//! The seed draws one of the trials in `trial.rs`. These have other bounds:
//!
//! * After ordinary faults, new clients start after `append_timeout_ms` plus `election_ms_max`.
//! * If the sick node leads only the meta group, no request may take more than 500 ms.
//! * If all disks are equally slow, requests have 30 s, and no group may hold an election.
//! * If a shard has lost its majority, contended transactions on two others must commit in 1.9 s.
//! * If all disks fill up, deletes after a restart must make room for puts, and no disk may run
//!   out. If small values fill them, deleting every other key must be enough.
//! * If all reads fail for 2 s, no state may count as damaged.

mod overload;
mod own_disks;
mod probe;
mod shard_down;
mod sickness;
mod silent_queues;
mod slow_links;
mod trial;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aspen_core::runtime::sim::sleep;
use aspen_core::runtime::{Instant, now};
use aspen_core::{ControlRequest, GroupId, NodeId};
use futures_util::future::{join, join_all, try_join, try_join_all};

use self::probe::{PROBE_CLIENT, PROMPT, Probe};
use self::sickness::{Sickness, choose};
pub(crate) use self::trial::Trial;
use super::cluster::SimCluster;
use super::heal::{heal, repair};
use super::world::{Hang, World};
use crate::check::Violation;

/// Long enough for placement to spread the leaders.
const REST: Duration = Duration::from_secs(8);

/// How long the probes run on a healthy cluster before the onset.
const WARM_UP: Duration = Duration::from_secs(2);

/// How long a node takes to conclude that it is slow: two slow syncs, and the sustained time.
const SLOWNESS_NOTICED: Duration = Duration::from_secs(6);

/// The only bound when no majority is healthy.
const EVENTUALLY: Duration = Duration::from_secs(30);

type SickNodes = BTreeMap<NodeId, Sickness>;

/// The voters of each group. No fault of this mode changes them.
type Voters = Vec<BTreeSet<NodeId>>;

/// The timeline of a trial, and its bound.
struct Rules {
    onset: Instant,
    end: Instant,
    /// How long a request may take, unless votes are split.
    bound: Duration,
    /// Whether most requests must be prompt.
    has_healthy_majority: bool,
    value_bytes: usize,
    /// The groups that lose their majority on purpose.
    failed: BTreeSet<GroupId>,
}

impl Trial {
    /// Runs after the ordinary faults. The caller repairs the cluster afterwards.
    pub(super) async fn play(&self, world: &World, voters: &Voters) -> Result<(), Violation> {
        let cluster = &world.cluster;
        if let Self::AfterFaults(wanted) = self {
            repair(world);
            let sick = choose(cluster, voters, wanted);
            // The healthy nodes may have to restart, and to wait for appends that were lost.
            let raft = &cluster.setup.raft;
            let recovery = Duration::from_millis(raft.append_timeout_ms + raft.election_ms_max);
            return self.observe(world, &sick, Duration::ZERO, recovery).await;
        }
        heal(world).await?;
        sleep(REST).await;
        let sick = match self {
            Self::Sudden(wanted) | Self::AfterFaults(wanted) => choose(cluster, voters, wanted),
            Self::MetaLeader(sickness) => [(separate_meta_leader(world).await?, *sickness)].into(),
            Self::ShardDown { shard, sickness } => shard_down::choose(cluster, *shard, *sickness),
            Self::SlowDisks { ms } => {
                let slow = |node: &NodeId| (*node, Sickness::SlowDisk { ms: *ms });
                voters.iter().flatten().map(slow).collect()
            }
            Self::SlowLinks { rate, has_outage } => {
                return slow_links::play(world, *rate, *has_outage).await;
            }
            Self::DisksFill => return own_disks::fill(cluster).await,
            Self::RunsFill => return own_disks::fill_with_runs(cluster).await,
            Self::ReadsFail => return own_disks::fail_reads(cluster).await,
            Self::Overload => return keeps_leaders(cluster, overload::play(cluster)).await,
        };
        let observing = self.observe(world, &sick, WARM_UP, Duration::ZERO);
        if matches!(self, Self::SlowDisks { .. }) {
            return keeps_leaders(cluster, observing).await;
        }
        observing.await
    }

    /// Makes the nodes sick after one delay, and starts the probes after another.
    async fn observe(
        &self,
        world: &World,
        sick: &SickNodes,
        strike_after: Duration,
        probe_after: Duration,
    ) -> Result<(), Violation> {
        let (cluster, onset) = (&world.cluster, now() + strike_after);
        let rules = self.rules(cluster, sick, onset, probe_after);
        cluster.setup.force_pacing();
        let is_healthy = |node| !rules.has_healthy_majority || !sick.contains_key(&node);
        let probing = async {
            sleep(probe_after).await;
            let client = silent_queues::client(cluster, PROBE_CLIENT, &rules.failed);
            let probes = Probe::all(cluster, &client, &rules, is_healthy);
            let probing = try_join_all(probes.iter().map(Probe::run));
            try_join(probing, shard_down::check(cluster, &client, &rules)).await.map(drop)
        };
        let striking = async {
            sleep(strike_after).await;
            let strikes = sick.iter().map(|(node, sickness)| sickness.strike(world, *node));
            join(join_all(strikes), std::future::pending()).await.1
        };
        let verdict = tokio::select! {
            biased;
            never = striking => never,
            violation = slow_leader(cluster, sick, &rules), if rules.has_healthy_majority => {
                Err(violation)
            }
            verdict = probing => verdict,
        };
        verdict.map_err(|Violation { invariant, detail }| {
            let (since, nodes) = (now().saturating_duration_since(onset), cluster.describe());
            Violation::new(invariant, format!("{detail}\n{since:?} after {sick:?}\n{nodes}"))
        })
    }

    fn rules(
        &self,
        cluster: &SimCluster,
        sick: &SickNodes,
        onset: Instant,
        recovery: Duration,
    ) -> Rules {
        let bound = match self {
            Self::MetaLeader(_) => PROMPT,
            Self::SlowDisks { .. } => EVENTUALLY,
            _ => Duration::from_millis(cluster.setup.raft.election_ms_max + 2_000),
        };
        // Placement needs time to try giving the lead back to a slow node.
        let lasts = Duration::from_secs(if sick.values().any(Sickness::is_slow) { 22 } else { 10 });
        // A stuck flush shows only once the memtable is full.
        let fills_memtable = sick.values().any(|sickness| *sickness == Sickness::Hung(Hang::Flush));
        Rules {
            onset,
            end: onset + recovery + lasts,
            bound,
            has_healthy_majority: !matches!(self, Self::SlowDisks { .. }),
            value_bytes: if fills_memtable { 16 << 10 } else { 8 },
            failed: match self {
                Self::ShardDown { .. } => shard_down::failed_groups(cluster, sick),
                _ => BTreeSet::new(),
            },
        }
    }
}

/// Moves the lead of the meta group to a node that leads nothing else, and returns that node.
async fn separate_meta_leader(world: &World) -> Result<NodeId, Violation> {
    let (cluster, group) = (&world.cluster, GroupId::META);
    let leaders: Vec<_> = cluster.groups().skip(1).map(|other| cluster.leader(other)).collect();
    let mut nodes = cluster.living().into_iter().map(|machine| machine.node);
    let to = nodes.find(|node| !leaders.contains(&Some(*node))).expect("nodes outnumber groups");
    let moved = world.operator().control(ControlRequest::TransferLeader { group, to }).await;
    if cluster.leader(group) == Some(to) {
        return Ok(to);
    }
    Err(Violation::new("a healthy cluster transfers the lead", format!("{moved:?}")))
}

/// Returns once a node with a slow disk leads although it has had the time to hand over.
async fn slow_leader(cluster: &SimCluster, sick: &SickNodes, rules: &Rules) -> Violation {
    let is_slow = |node: &NodeId| sick.get(node).is_some_and(Sickness::is_slow);
    let election = Duration::from_millis(cluster.setup.raft.election_ms_max);
    sleep(rules.onset.saturating_duration_since(now()) + SLOWNESS_NOTICED + election).await;
    while sick.keys().any(is_slow) {
        let led = |group| Some((group, cluster.leader(group).filter(is_slow)?));
        if let Some((group, node)) = cluster.groups().find_map(led) {
            let detail = format!("node {node} leads {group}");
            return Violation::new("a slow node does not lead", detail);
        }
        sleep(Duration::from_millis(50)).await;
    }
    std::future::pending().await
}

/// Checks that no group holds an election during a trial.
async fn keeps_leaders(
    cluster: &SimCluster,
    trial: impl Future<Output = Result<(), Violation>>,
) -> Result<(), Violation> {
    let terms = || cluster.groups().map(|group| (group, cluster.term(group))).collect::<Vec<_>>();
    let (before, verdict, after) = (terms(), trial.await, terms());
    if before == after {
        return verdict;
    }
    let detail = format!("the terms were {before:?}\n{}", cluster.describe());
    Err(Violation::new("the lead stays if no node would do better", detail))
}
