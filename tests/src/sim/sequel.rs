//! The second cluster of a lifecycle run: recovered from a node, or restored from a backup.

use std::sync::Arc;

use super::cluster::SimCluster;
use super::heal::heal;
use super::nemesis::Schedule;
use super::run::{play, watched};
use super::setup::{Setup, StateKind};
use super::survivor::Survivor;
use super::trace;
use super::world::World;
use crate::check::Violation;
use crate::history::Recorder;
use crate::workload::lifecycle::Lifecycle;

/// How long the faults of the second cluster last, in milliseconds.
const SEQUEL_MS: u64 = 5_000;

/// Plays the workload `lifecycle`, and then its sequel.
pub(super) async fn play_lifecycle(
    world: &Arc<World>,
    schedule: Schedule,
    recorder: &Recorder,
) -> Result<(), Violation> {
    let (lifecycle, first) = (Arc::new(Lifecycle::new()), &world.cluster);
    let capturing = async {
        // `recover` works on files.
        let has_files = matches!(first.setup.state, StateKind::Sqlite(_));
        Ok(if has_files { Survivor::capture(world, &lifecycle).await } else { None })
    };
    let playing = play(world, schedule, lifecycle.clone(), recorder);
    let ((), mut survivor) = futures_util::try_join!(playing, capturing)?;
    first.end();
    let seed = first.setup.seed ^ 0x5e9e;
    let setup = Setup { seed, nodes: 3, clients: 1, run_ms: SEQUEL_MS, ..(*first.setup).clone() };
    let (setup, directory) = (Arc::new(setup), first.directory().join("sequel"));
    let recovered = match &mut survivor {
        Some(survivor) => survivor.recover(first).await?.map(|it| (survivor, it)),
        None => None,
    };
    trace::note("phase", format!("sequel, recovered: {}", recovered.is_some()));
    let is_recovered = recovered.is_some();
    let (cluster, sequel) = match recovered {
        Some((survivor, (outcome, disks))) => {
            let survivor_id = (survivor.node, world.unused_node());
            let cluster =
                SimCluster::recovered(setup, &directory, outcome.cluster, survivor_id, &disks);
            (cluster, lifecycle.recovered(survivor.fork.clone(), outcome.is_being_restored))
        }
        None => {
            // The lowest bit decides whether there is an etcd keyspace.
            let sequel = lifecycle.restored((seed / 2).is_multiple_of(2)).await?;
            (SimCluster::start(setup, &directory), sequel)
        }
    };
    let next = World::new(cluster, world.disks.clone());
    let playing = async {
        if is_recovered {
            // The cluster may have a replication factor of one.
            next.keep_all_disks();
            heal(&next).await?;
        }
        let setup = &next.cluster.setup;
        setup.buggify();
        play(&next, Schedule::draw(setup), Arc::new(sequel), recorder).await
    };
    watched(&next, playing).await
}
