//! One replica of three comes to hold other data than its peers, and the cluster repairs it.
//!
//! A lost write or a bug leaves valid checksums, so the replica may give wrong answers until the
//! next comparison. These faults therefore run apart from the workloads, whose checkers allow none.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aspen_core::request::integrity::{Pace, Verdict, VerifyGroup};
use aspen_core::runtime::now;
use aspen_core::runtime::sim::{plant, sleep, uproot};
use aspen_core::{GroupId, Key, KeyValueStore, NodeId, Operation, ShardId, Value, WriteCommand};
use aspen_raft::{Group, RaftOptions};
use madsim::runtime::{Handle, Runtime};

use super::cluster::{Crash, SimCluster};
use super::heal::has_converged;
use super::nemesis::{PAGE_BYTES, database};
use super::oracle::Replica;
use super::process::node_id;
use super::replicas::{compare, content};
use super::run::on_own_thread;
use super::set_back::setup;
use super::world::DiskTimes;
use crate::check::Violation;
use crate::workload::SeededRandom;

const NEVER_SERVED: &str = "a page with a wrong checksum is never served";
const FOUND: &str = "a comparison finds the replica that differs";
const REPAIRED: &str = "a repair restores what was written";

const GROUP: GroupId = GroupId::shard(ShardId::new(0));

/// Enough to fill several pages, and too few revisions for the oracle to compare the states.
const KEYS: u64 = 200;

/// The text in the values that are written last.
const NEW: &str = "the-newer-value";

const PATIENCE: Duration = Duration::from_secs(120);
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// How the replica comes to differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Divergence {
    /// A bit of a stored value flips.
    FlippedBit,
    /// The disk acknowledges the write of a page, and keeps the old one.
    LostWrite,
    /// The replica applies an entry differently, with the same reply.
    AppliedDifferently,
}

/// Makes one replica diverge, optionally with a planted `bug`, and checks its repair.
///
/// # Errors
/// The promise that was broken.
pub fn diverge(seed: u64, how: Divergence, bug: Option<&str>) -> Result<(), Violation> {
    let play = async |directory: &Path| {
        let mut setup = setup(seed);
        // The victim must catch up from the log, not from a snapshot.
        setup.raft.log_bytes_kept = RaftOptions::default().log_bytes_kept;
        DiskTimes::install(setup.disk_us_max);
        bug.into_iter().for_each(plant);
        let cluster = SimCluster::start(Arc::new(setup), directory);
        let random = SeededRandom::new(seed);
        let script = Script { cluster: &cluster, victim: node_id(random.below(3)), random };
        let verdict = script.play(how).await;
        cluster.end();
        verdict.and(cluster.oracle.violation().map_or(Ok(()), Err))
    };
    on_own_thread(seed, |directory| {
        let mut runtime = Runtime::with_seed_and_config(seed, madsim::Config::default());
        runtime.set_time_limit(PATIENCE * 10);
        runtime.block_on(play(directory))
    })
}

struct Script<'c> {
    cluster: &'c SimCluster,
    victim: NodeId,
    random: SeededRandom,
}

impl Script<'_> {
    async fn play(&self, how: Divergence) -> Result<(), Violation> {
        self.converge().await?;
        self.write("an-older-value").await;
        self.converge().await?;
        let old = fs::read(self.stop_victim().await).expect("the database can be read");
        self.write(NEW).await;
        let written = self.apply_at_peers().await;
        let replica = Replica { node: self.victim, group: GROUP };
        if how == Divergence::AppliedDifferently {
            // From here on, a scheduled comparison may find it.
            self.cluster.oracle.damages(replica);
            plant("applies-differently");
        }
        self.cluster.restart(self.victim);
        self.converge().await?;
        uproot("applies-differently");
        if how != Divergence::AppliedDifferently {
            self.cluster.oracle.damages(replica);
            self.damage(&self.stop_victim().await, &old, how);
            self.cluster.restart(self.victim);
        }
        if how == Divergence::FlippedBit {
            self.converge().await?;
            if self.digest(self.victim).await.is_some_and(|held| held != written) {
                return Err(Violation::new(NEVER_SERVED, format!("node {}", self.victim)));
            }
        }
        self.verify_until_all_agree().await?;
        if !self.cluster.oracle.was_rebuilt(replica) {
            return Err(Violation::new(FOUND, format!("node {} is not rebuilt", self.victim)));
        }
        compare(self.cluster).await?;
        match self.digest(self.victim).await == Some(written) {
            true => Ok(()),
            false => Err(Violation::new(REPAIRED, self.cluster.describe())),
        }
    }

    async fn converge(&self) -> Result<(), Violation> {
        match self.cluster.wait_for(PATIENCE, has_converged).await {
            true => Ok(()),
            false => Err(Violation::new(REPAIRED, self.cluster.describe())),
        }
    }

    async fn write(&self, text: &str) {
        let put = |number| {
            let key = Key::new(format!("key/{number:03}")).expect("the key is short");
            Operation::put(key, Value::new(text.repeat(8)).expect("the value is short"))
        };
        let command = WriteCommand::Batch { operations: (0..KEYS).map(put).collect() };
        while self.cluster.client(0).write(command.clone()).await.is_err() {
            sleep(RETRY_AFTER).await;
        }
    }

    /// Waits until the running replicas have applied their leader's log; returns their digest.
    async fn apply_at_peers(&self) -> u64 {
        loop {
            let peers = self.cluster.metrics(GROUP);
            let last = peers.iter().map(|it| it.last_log).max();
            if peers.iter().all(|it| Some(it.applied) == last)
                && let Some(digest) = self.digest(peers[0].node).await
            {
                return digest;
            }
            sleep(RETRY_AFTER).await;
        }
    }

    /// Stops the victim with all of its state in the database, and returns that file.
    async fn stop_victim(&self) -> PathBuf {
        // The meta group too: a planted bug would also change the entries that it applies again.
        for group in [GroupId::META, GROUP] {
            let replica = self.replica(self.victim, group).expect("the replica is open");
            replica.state().flush().await.expect("the state can be flushed");
        }
        self.cluster.crash(self.victim, Crash::Killed);
        let machine = self.cluster.machine(self.victim).expect("the node exists");
        let wal = self.database().with_extension("db-wal");
        // The last connection to close runs a checkpoint, and removes the write-ahead log.
        let checkpoint = Handle::current().create_node().build().spawn(async move {
            let state = machine.states.lock().open(GROUP).expect("the state can be opened");
            state.close().await.expect("the state can be closed");
            drop(state);
            while wal.exists() {
                sleep(RETRY_AFTER).await;
            }
        });
        checkpoint.await.expect("the checkpoint is not killed");
        self.database()
    }

    fn damage(&self, path: &Path, old: &[u8], how: Divergence) {
        let mut bytes = fs::read(path).expect("the database can be read");
        let find = |page: &[u8]| page.windows(NEW.len()).rposition(|it| it == NEW.as_bytes());
        let pages = bytes.chunks_mut(PAGE_BYTES as usize).zip(old.chunks(PAGE_BYTES as usize));
        let mut rewritten: Vec<_> = pages.filter_map(|it| Some((find(it.0)?, it))).collect();
        assert!(!rewritten.is_empty(), "no page was rewritten with the new values");
        let chosen = self.random.below(rewritten.len() as u64) as usize;
        let (at, (page, old_page)) = rewritten.swap_remove(chosen);
        match how {
            Divergence::LostWrite => page.copy_from_slice(old_page),
            _ => page[at] ^= 1,
        }
        fs::write(path, bytes).expect("the database can be written");
    }

    async fn verify_until_all_agree(&self) -> Result<(), Violation> {
        let (operator, deadline) = (self.cluster.admin(1), now() + PATIENCE);
        let mut request = VerifyGroup { group: GROUP, id: 0, pace: Pace::Full };
        while now() < deadline {
            match operator.request(&request).await {
                Ok(Some(result)) if result.verdict() == Verdict::Agrees => return Ok(()),
                Ok(Some(_)) => request.id += 1,
                Ok(None) | Err(_) => {}
            }
            sleep(RETRY_AFTER).await;
        }
        Err(Violation::new(REPAIRED, self.cluster.describe()))
    }

    fn replica(&self, node: NodeId, group: GroupId) -> Option<Arc<Group>> {
        self.cluster.replicas(group).into_iter().find(|it| it.0 == node).map(|it| it.1)
    }

    /// Returns a digest of a replica's keys, or `None` if it refuses to be read.
    async fn digest(&self, node: NodeId) -> Option<u64> {
        Some(content(&**self.replica(node, GROUP)?.state(), None).await.ok()?.digest)
    }

    fn database(&self) -> PathBuf {
        let machine = self.cluster.machine(self.victim).expect("the node exists");
        database(&machine, GROUP).expect("the state has a database")
    }
}
