//! An operator's mistakes: old directories that start again, and membership commands in any order.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::sim::{plant, sleep};
use aspen_core::runtime::timeout;
use aspen_core::{ControlError, ControlRequest, GroupId, KeyValueStore, NodeId, ShardId, Value};
use futures_util::FutureExt;
use futures_util::future::join_all;
use madsim::runtime::Runtime;

use super::cluster::SimCluster;
use super::process::node_id;
use super::run::on_own_thread;
use super::set_back::{PATIENCE, Script, key, setup};
use super::setup::Setup;
use super::world::DiskTimes;
use crate::check::Violation;
use crate::workload::SeededRandom;

const KEEPS_WRITES: &str = "an acknowledged write is kept";
const COPY_STOPS: &str = "a superseded directory stops";
const REMOVALS_END: &str = "a removal finishes, or is refused with its cause and has no effect";
const NODE_REJOINS: &str = "a node rejoins although all of its peers were replaced";

/// What the operator does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// A node moves with a copy of its directory, and the old machine starts again.
    OldMachineStarts,
    /// Nodes are removed, drained and added at once, while one may be down.
    ConcurrentCommands,
    /// All other nodes are replaced while one is down.
    AllPeersReplaced,
    /// All nodes but one are removed at once, including the leader of every group.
    AllButOneLeave,
}

/// Plays a mistake, optionally with a planted bug.
///
/// # Errors
/// The promise that was broken.
pub fn make_mistake(seed: u64, mistake: Mistake, bug: Option<&str>) -> Result<(), Violation> {
    on_own_thread(seed, |directory| {
        Runtime::with_seed_and_config(seed, madsim::Config::default()).block_on(async {
            bug.into_iter().for_each(plant);
            let random = SeededRandom::new(seed ^ 0x0b5);
            let (nodes, shards) = match mistake {
                Mistake::ConcurrentCommands => (4 + random.below(3), 1 + random.below(3) as u16),
                Mistake::AllButOneLeave => (2 + random.below(2), 3),
                Mistake::OldMachineStarts | Mistake::AllPeersReplaced => (3, 1),
            };
            let setup = Setup { nodes, shards, replication: 3, ..setup(seed) };
            DiskTimes::install(setup.disk_us_max);
            let cluster = SimCluster::start(Arc::new(setup), directory);
            let verdict = play(&Script { cluster: &cluster }, mistake, &random).await;
            cluster.end();
            verdict
        })
    })
}

async fn play(
    script: &Script<'_>,
    mistake: Mistake,
    random: &SeededRandom,
) -> Result<(), Violation> {
    script.converge().await?;
    script.write("before").await?;
    match mistake {
        Mistake::OldMachineStarts => start_old_machine(script, random).await?,
        Mistake::ConcurrentCommands => send_commands(script, random).await?,
        Mistake::AllButOneLeave => remove_all_but_one(script, random).await?,
        Mistake::AllPeersReplaced => replace_all_peers(script, random).await?,
    }
    script.converge().await?;
    require_last_write(script.cluster, PATIENCE).await
}

/// Fails if a read returns anything but the last write. A read may fail.
async fn require_last_write(cluster: &SimCluster, patience: Duration) -> Result<(), Violation> {
    let read = timeout(patience, cluster.client(1).get(key())).await;
    let Ok(Ok(entry)) = read else { return Ok(()) };
    match entry.map(|entry| entry.value) {
        value if value == Value::try_from("last").ok() => Ok(()),
        value => Err(Violation::new(KEEPS_WRITES, format!("{value:?}\n{}", cluster.describe()))),
    }
}

async fn start_old_machine(script: &Script<'_>, random: &SeededRandom) -> Result<(), Violation> {
    let (cluster, first) = (script.cluster, random.below(3));
    let [twin, away, failing] = [0, 1, 2].map(|step| node_id((first + step) % 3));
    let machine = cluster.machine(twin).expect("the node exists");
    script.stop(twin);
    let old = (machine.copy_disks(), machine.papers.lock().clone());
    for _ in 0..=random.below(3) {
        script.stop(twin);
        cluster.restart(twin);
        script.converge().await?;
    }
    sleep(Duration::from_secs(1)).await;
    script.stop(away);
    script.write("last").await?;
    [twin, failing].into_iter().for_each(|node| script.stop(node));
    let moved = (machine.copy_disks(), machine.papers.lock().clone());

    machine.set_disks_back(&old.0);
    *machine.papers.lock() = old.1;
    for _ in 0..=random.below(4) {
        script.stop(twin);
        cluster.restart(twin);
        sleep(Duration::from_millis(random.below(3_000))).await;
    }
    cluster.restart(away);
    sleep(Duration::from_secs(10)).await;
    require_last_write(cluster, Duration::from_secs(10)).await?;
    if machine.papers.lock().acquaintances.refusal(twin).is_none() {
        return Err(Violation::new(COPY_STOPS, cluster.describe()));
    }

    script.stop(twin);
    machine.set_disks_back(&moved.0);
    *machine.papers.lock() = moved.1;
    [twin, failing].into_iter().for_each(|node| cluster.restart(node));
    Ok(())
}

async fn send_commands(script: &Script<'_>, random: &SeededRandom) -> Result<(), Violation> {
    let (cluster, nodes) = (script.cluster, script.cluster.setup.nodes);
    let pick = || node_id(random.below(nodes));
    let down = (!random.one_in(3)).then(pick);
    down.into_iter().for_each(|node| script.stop(node));
    script.write("last").await?;
    // Three of the first nodes are never asked to leave, so that every removal can finish.
    let leaving: BTreeSet<NodeId> = (3..nodes).map(|_| pick()).collect();
    let soon = || sleep(Duration::from_millis(random.below(2) * random.below(1_500)));
    // Some are asked for twice.
    let asked = leaving.iter().chain(leaving.iter().filter(|_| random.one_in(3)));
    let removals = join_all(asked.map(|node| soon().then(|()| remove(cluster, *node, down))));
    let drained = pick();
    let others = async {
        soon().await;
        if random.one_in(2) {
            cluster.add(node_id(nodes));
        }
        let request = ControlRequest::DrainNode { node: drained, drain: true };
        if !leaving.contains(&drained) && random.one_in(2) {
            // It fails if the replicas have nowhere to go.
            let _ = cluster.admin(2).control(request).await;
        }
    };
    let (removed, ()) = tokio::join!(removals, others);
    let removed = removed.into_iter().collect::<Result<Vec<_>, _>>()?;
    let with = |wanted| removed.iter().filter(move |it| it.1 == wanted).map(|(node, _)| *node);
    for node in with(Removal::Done) {
        wait_until_stopped(cluster, node).await?;
        cluster.lose(node);
    }
    script.write("last").await?;
    down.into_iter().for_each(|node| cluster.restart(node));
    // These must finish without another command.
    for node in with(Removal::Waiting) {
        wait_until_stopped(cluster, node).await?;
        cluster.lose(node);
    }
    let undo = ControlRequest::DrainNode { node: drained, drain: false };
    while !leaving.contains(&drained) && cluster.admin(2).control(undo.clone()).await.is_err() {
        sleep(Duration::from_millis(500)).await;
    }
    Ok(())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Removal {
    Done,
    Refused,
    /// It had begun before another command took its last running host away.
    Waiting,
}

/// Only a node that is down may prevent a removal, and the error must name it.
async fn remove(
    cluster: &SimCluster,
    node: NodeId,
    down: Option<NodeId>,
) -> Result<(NodeId, Removal), Violation> {
    let names_cause = |text: &str| down.is_some_and(|it| text.contains(&format!("{it} is down")));
    let mut last = None;
    let asking = async {
        loop {
            match cluster.admin(3).control(ControlRequest::RemoveNode { node }).await {
                Ok(_) => return (node, Removal::Done),
                Err(ControlError::Invalid(text)) if names_cause(&text) => {
                    return (node, Removal::Refused);
                }
                Err(ControlError::Timeout(text)) if names_cause(&text) => {
                    return (node, Removal::Waiting);
                }
                Err(error) => last = Some(error),
            }
            sleep(Duration::from_millis(500)).await;
        }
    };
    timeout(PATIENCE, asking).await.map_err(|_| {
        Violation::new(REMOVALS_END, format!("node {node}: {last:?}\n{}", cluster.describe()))
    })
}

async fn wait_until_stopped(cluster: &SimCluster, node: NodeId) -> Result<(), Violation> {
    let Some(running) = cluster.machine(node).and_then(|it| it.composed()) else { return Ok(()) };
    timeout(PATIENCE, running.removed()).await.map_err(|_| {
        Violation::new(REMOVALS_END, format!("node {node} still runs\n{}", cluster.describe()))
    })
}

async fn remove_all_but_one(script: &Script<'_>, random: &SeededRandom) -> Result<(), Violation> {
    let (cluster, to) = (script.cluster, node_id(0));
    script.write("last").await?;
    let shards = (0..3).map(|shard| GroupId::shard(ShardId::new(shard)));
    for group in shards.chain([GroupId::META]) {
        // The removals must be safe wherever the leaders are.
        let _ = cluster.admin(2).control(ControlRequest::TransferLeader { group, to }).await;
    }
    sleep(Duration::from_millis(random.below(400))).await;
    let leave = async |node| {
        let stops =
            async { wait_until_stopped(cluster, node).await.inspect(|()| cluster.lose(node)) };
        let (removed, stopped) = tokio::join!(remove(cluster, node, None), stops);
        removed.and(stopped)
    };
    join_all((0..cluster.setup.nodes - 1).map(node_id).map(leave)).await.into_iter().collect()
}

async fn replace_all_peers(script: &Script<'_>, random: &SeededRandom) -> Result<(), Violation> {
    let (cluster, away) = (script.cluster, node_id(random.below(3)));
    script.stop(away);
    (3..6).for_each(|number| cluster.add(node_id(number)));
    script.write("last").await?;
    for node in (0..3).map(node_id).filter(|node| *node != away) {
        let replaced = async {
            // Its replica must have moved before the removal keeps the shard's majority.
            for request in [
                ControlRequest::DrainNode { node: away, drain: true },
                ControlRequest::RemoveNode { node },
            ] {
                while cluster.admin(2).control(request.clone()).await.is_err() {
                    sleep(Duration::from_millis(500)).await;
                }
            }
        };
        timeout(PATIENCE, replaced)
            .await
            .map_err(|_| Violation::new(REMOVALS_END, cluster.describe()))?;
        cluster.lose(node);
    }
    cluster.restart(away);
    script.converge().await.map_err(|_| Violation::new(NODE_REJOINS, cluster.describe()))
}
