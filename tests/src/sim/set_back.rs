//! A disk that is set back to an old copy of itself, which no operator should do.
//!
//! Its replica then lacks entries that it has confirmed, so the promises that the oracle and the
//! checkers of client histories judge do not hold, and neither is asked. What must hold is that the
//! cluster does not keep two histories: linearizable reads of one key, answered by different nodes,
//! agree or are refused.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::sim::sleep;
use aspen_core::runtime::{now, timeout};
use aspen_core::{GroupId, Key, KeyValueStore, NodeId, ReadRequest, ShardId, Value, WriteCommand};
use aspen_raft::Group;
use aspen_storage::StateOptions;
use madsim::runtime::Runtime;

use super::cluster::{Crash, SimCluster};
use super::heal::has_converged;
use super::process::node_id;
use super::run::on_own_thread;
use super::setup::{Setup, StateKind};
use super::trace;
use super::world::DiskTimes;
use crate::check::Violation;

/// The promise that this page checks.
const ONE_HISTORY: &str = "linearizable reads of different nodes agree";

/// Without it, that promise would be easy to keep.
const SERVES: &str = "a majority that agrees serves";

/// How long an undisturbed majority may take to come together, or to take a write.
pub(super) const PATIENCE: Duration = Duration::from_secs(120);

/// How long after the last fault reads may still contradict each other: longer than any lease,
/// election or reconnection takes.
const CONTRADICTION_MAX: Duration = Duration::from_secs(30);

/// How often every node is read then.
const ROUNDS: usize = 50;

/// How many writes the old copy lacks.
const WRITES: u64 = 50;

/// Whose disk is set back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetBack {
    /// One node's; the two others are well and refuse it.
    One,
    /// One node's, while another was away during the writes that the copy lacks. These two then
    /// elect a leader that lacks the writes, and the third node refuses it.
    Majority,
}

/// Sets a disk back in a cluster of three, and reads from every node.
///
/// # Errors
/// The promise that was broken.
pub fn set_back(seed: u64, whose: SetBack) -> Result<(), Violation> {
    on_own_thread(seed, |directory| {
        let runtime = Runtime::with_seed_and_config(seed, madsim::Config::default());
        runtime.block_on(play(seed, whose, directory))
    })
}

async fn play(seed: u64, whose: SetBack, directory: &Path) -> Result<(), Violation> {
    let setup = setup(seed);
    DiskTimes::install(setup.disk_us_max);
    let cluster = SimCluster::start(Arc::new(setup), directory);
    let script = Script { cluster: &cluster };
    let verdict = script.play(whose).await;
    cluster.end();
    verdict
}

/// Three nodes with one shard in SQLite files, otherwise as the seed has it.
pub(super) fn setup(seed: u64) -> Setup {
    let drawn = Setup::draw(seed, "register");
    let options = match drawn.state {
        StateKind::Memory => StateOptions { flush_interval_ms: 500, ..StateOptions::default() },
        StateKind::Sqlite(options) => options,
    };
    let state = StateKind::Sqlite(options);
    Setup { nodes: 3, shards: 1, replace_after_ms: 300_000, state, ..drawn }
}

pub(super) struct Script<'c> {
    pub(super) cluster: &'c SimCluster,
}

impl Script<'_> {
    async fn play(&self, whose: SetBack) -> Result<(), Violation> {
        self.converge().await?;
        self.write("before").await?;
        let [first, away, set_back] = [0, 1, 2].map(node_id);
        if whose == SetBack::Majority {
            self.stop(away);
        }
        self.stop(set_back);
        let machine = self.cluster.machine(set_back).expect("the node exists");
        let copy = machine.copy_disks();
        self.cluster.restart(set_back);
        for number in 0..WRITES {
            self.write(&format!("lacked {number}")).await?;
        }
        match whose {
            SetBack::One => self.converge().await?,
            // Only the disk that is set back and this one hold what was written.
            SetBack::Majority => self.stop(first),
        }
        self.stop(set_back);
        machine.set_disks_back(&copy);
        trace::note("set back", format!("node {set_back}"));
        self.cluster.restart(set_back);
        self.cluster.restart(away);
        self.write("after").await?;
        self.cluster.restart(first);
        sleep(CONTRADICTION_MAX).await;
        self.compare_reads().await
    }

    pub(super) fn stop(&self, node: NodeId) {
        self.cluster.crash(node, Crash::Killed);
    }

    pub(super) async fn converge(&self) -> Result<(), Violation> {
        match self.cluster.wait_for(PATIENCE, has_converged).await {
            true => Ok(()),
            false => Err(Violation::new(SERVES, self.cluster.describe())),
        }
    }

    /// Writes until it succeeds, each time by a new client: sessions may be among what is lost.
    pub(super) async fn write(&self, value: &str) -> Result<(), Violation> {
        let value = Value::try_from(value).expect("the value is short");
        let command = WriteCommand::Set { key: key(), value };
        let deadline = now() + PATIENCE;
        while let Err(error) = self.cluster.client(0).write(command.clone()).await {
            if now() >= deadline {
                let detail = format!("{error}\n{}", self.cluster.describe());
                return Err(Violation::new(SERVES, detail));
            }
            sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }

    async fn compare_reads(&self) -> Result<(), Violation> {
        let mut answered = 0;
        for _ in 0..ROUNDS {
            let mut found = BTreeMap::new();
            for (node, replica) in self.cluster.replicas(GroupId::shard(ShardId::new(0))) {
                found.extend(read(&replica).await.map(|value| (node, value)));
            }
            answered += found.len();
            let mut values = found.values();
            let first = values.next();
            if !values.all(|value| Some(value) == first) {
                let detail = format!("{found:?}\n{}", self.cluster.describe());
                return Err(Violation::new(ONE_HISTORY, detail));
            }
            sleep(Duration::from_millis(200)).await;
        }
        match answered {
            0 => Err(Violation::new(SERVES, self.cluster.describe())),
            _ => Ok(()),
        }
    }
}

pub(super) fn key() -> Key {
    Key::try_from("key").expect("the key is short")
}

/// What a node answers; `None` when it refuses. The key's value is `None` when it has none.
async fn read(replica: &Group) -> Option<Option<Value>> {
    let requests = vec![ReadRequest::one(key())];
    let mut replies = timeout(Duration::from_secs(5), replica.read(requests)).await.ok()?;
    let reply = replies.pop()?.ok()?;
    Some(reply.values.into_iter().next().flatten().map(|entry| entry.value))
}
