//! Recovery of a node whose cluster has lost its majority for good.
//!
//! The node becomes the first one of a new cluster, with everything that it holds. The steps, each
//! durable before the next:
//!
//! 1. `identity.json` names the new cluster and the stage `recovering`, in which no node starts.
//! 2. In the log of each shard follows a membership with this node as the only voter. A shard of
//!    which this node has no replica, or only the end of the log, gets an empty one.
//! 3. Incomplete shards are filled from older generations, and the revisions of all shards jump.
//! 4. The meta group gets the same membership, and a transaction that removes the other nodes,
//!    places every shard here and forgets the older generations.
//! 5. The log file is bound to the new cluster.
//! 6. The files that name the old cluster's nodes go.
//! 7. `identity.json` says that the node is a member of the new cluster.
//!
//! Every step may be repeated, so a recovery that was interrupted begins again at the first one.
//! The next start finds ordinary logs: each group elects this node and applies its log to the end.
//!
//! Since the cluster has a new id, old nodes and old tickets are refused, whatever the cookie: both
//! name their cluster when they connect, and the secret of a ticket depends on it.

pub(crate) mod check;
mod error;
mod fill;
mod generations;
mod new_registry;
mod offline_shard;
mod report;
mod state_copy;
mod survey;
#[cfg(all(test, not(madsim)))]
mod tests;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use aspen_backup::REVISION_MARGIN;
use aspen_core::{
    ClusterId, Command, GroupId, InvalidRequest, LOAD_REVISION_MAX, NodeRecord, Revision,
    Transaction, runtime,
};
use aspen_raft::ClosedReplica;
use aspen_storage::{LogError, LogOptions, RedbLogStore};

pub use error::RecoveryError;
pub use report::{FillReport, GroupReport, RecoveryOutcome, RecoveryReport};

use self::check::check_owner;
use self::generations::{Generations, groups};
use self::offline_shard::OfflineShard;
use self::survey::Survey;
use super::error::StartError;
use crate::base::registry;
use crate::disk::data_dir::{DataDir, Stage};

/// A stopped node that can be recovered. Its directory is locked as long as this exists.
pub struct Recovery {
    dir: DataDir,
    log: Arc<RedbLogStore>,
    /// The cluster that it founds, and what the steps so far have found.
    outcome: RecoveryOutcome,
    /// This node.
    own: NodeRecord,
    /// One for each group of the new cluster.
    replicas: BTreeMap<GroupId, ClosedReplica>,
    /// The shards whose log is useless without their state.
    lost: Vec<GroupId>,
    /// The change of the registry.
    change: Transaction,
    generations: Generations,
    above: Option<Revision>,
    /// The last revision of each present shard and source, once they are separated.
    revisions: BTreeMap<GroupId, Revision>,
    report: RecoveryReport,
}

/// A step of a recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Begin,
    Discard(GroupId),
    Separate(GroupId),
    ReadRevisions,
    Fill,
    Jump(GroupId),
    RebindLog,
    ForgetPeers,
    Finish,
}

impl Recovery {
    /// Looks at a node's directory and changes nothing in it. The node must not run.
    ///
    /// # Errors
    /// See [`RecoveryError`].
    pub async fn prepare(path: &Path) -> Result<Self, RecoveryError> {
        let path = path.to_owned();
        let dir = runtime::spawn_blocking(move || DataDir::open_existing(&path)).await;
        let dir = dir.map_err(StartError::from)?.map_err(StartError::from)?;
        let identity = dir.identity();
        let (next, left) = match (identity.stage, identity.cluster, identity.replaces) {
            (Stage::Member, Some(left), _) => (ClusterId::new(runtime::random_bytes()), left),
            (Stage::Recovering, Some(next), Some(left)) => (next, left),
            _ => return Err(RecoveryError::NoMember { path: dir.path().to_owned() }),
        };
        let log = open_log(&dir).await?;
        match survey::survey(&dir, &log, left).await {
            Ok(Survey { own, replicas, lost, change, generations, report }) => {
                let (above, revisions) = (dir.identity().above, BTreeMap::new());
                Ok(Self {
                    dir,
                    log,
                    outcome: RecoveryOutcome::new(next),
                    own,
                    replicas,
                    lost,
                    change,
                    generations,
                    above,
                    revisions,
                    report,
                })
            }
            Err(error) => {
                close(&log).await;
                Err(error)
            }
        }
    }

    /// What the node holds, and what is lost.
    pub fn report(&self) -> &RecoveryReport {
        &self.report
    }

    /// Returns the shards that the node does not hold completely.
    pub fn fill_reports(&self) -> Vec<FillReport> {
        self.generations.report()
    }

    /// Continues the revisions above `revision`, or above the node's highest if that is higher. By
    /// default they continue [`REVISION_MARGIN`] above the node's highest, as after a restore. The
    /// value of an interrupted recovery is kept, and can only be raised.
    ///
    /// # Errors
    /// When `revision` is not below [`LOAD_REVISION_MAX`].
    pub fn set_above(&mut self, revision: Revision) -> Result<(), InvalidRequest> {
        let first = revision.get().saturating_add(1);
        InvalidRequest::check_limit("LOAD_REVISION_MAX", LOAD_REVISION_MAX.get(), first)?;
        self.above = self.dir.identity().above.max(Some(revision));
        Ok(())
    }

    /// Makes the node the first one of a new cluster, and returns that cluster's id. This cannot be
    /// undone. If it fails or is interrupted, [prepare](Self::prepare) and carry it out again.
    ///
    /// # Errors
    /// When the files cannot be written.
    pub async fn carry_out(self) -> Result<ClusterId, RecoveryError> {
        Ok(self.run().await?.cluster)
    }

    /// The same as [`Recovery::carry_out`], with more about the result.
    ///
    /// # Errors
    /// When the files cannot be written.
    pub async fn run(mut self) -> Result<RecoveryOutcome, RecoveryError> {
        for step in self.steps() {
            self.take(step).await?;
        }
        Ok(RecoveryOutcome { revision: self.first_revision(), ..self.outcome })
    }

    /// Leaves the node as it is.
    pub async fn close(self) {
        close(&self.log).await;
    }

    fn steps(&self) -> Vec<Step> {
        let shards = self.replicas.keys().copied().filter(|group| *group != GroupId::META);
        let mut steps = vec![Step::Begin];
        steps.extend(self.lost.iter().copied().map(Step::Discard));
        steps.extend(shards.map(Step::Separate));
        steps.extend([Step::ReadRevisions, Step::Fill]);
        steps.extend(self.kept_groups().map(Step::Jump));
        steps.extend([
            Step::Separate(GroupId::META),
            Step::RebindLog,
            Step::ForgetPeers,
            Step::Finish,
        ]);
        steps
    }

    async fn take(&mut self, step: Step) -> Result<(), StartError> {
        match step {
            Step::Begin => self.dir.begin_recovery(self.outcome.cluster, self.above)?,
            Step::Discard(group) => {
                self.log.forget(group).await?;
                if let Some(replica) = self.replicas.get_mut(&group) {
                    *replica = ClosedReplica::new(group, self.log.group(group), Default::default());
                }
            }
            Step::Separate(group) => self.separate(group).await?,
            Step::ReadRevisions => self.read_revisions().await?,
            Step::Fill => {
                let filling = fill::fill(self.files(), &self.generations, &self.revisions);
                self.outcome.keys_without_lease = filling.await?;
            }
            Step::Jump(group) => {
                let shard = OfflineShard::open(self.files(), group, 1).await?;
                self.outcome.is_being_restored |= !shard.jump_to(self.first_revision()).await?;
                shard.close().await?;
            }
            Step::RebindLog => self.log.rebind(self.outcome.cluster, self.own.id).await?,
            Step::ForgetPeers => self.dir.forget_peers()?,
            Step::Finish => {
                self.log.close().await?;
                self.dir.enter(self.outcome.cluster, Stage::Member)?;
            }
        }
        Ok(())
    }

    /// Returns the groups that hold the new cluster's keys.
    fn kept_groups(&self) -> impl Iterator<Item = GroupId> {
        let etcd = self.replicas.contains_key(&GroupId::ETCD).then_some(GroupId::ETCD);
        groups(&self.generations.present).chain(etcd)
    }

    fn files(&self) -> (&DataDir, &RedbLogStore) {
        (&self.dir, &self.log)
    }

    async fn read_revisions(&mut self) -> Result<(), StartError> {
        let all: Vec<_> = self.kept_groups().chain(self.generations.sources()).collect();
        for group in all {
            let shard = OfflineShard::open(self.files(), group, 1).await?;
            self.revisions.insert(group, shard.state.revision());
            shard.close().await?;
        }
        Ok(())
    }

    /// Returns the revision at which every shard continues.
    fn first_revision(&self) -> Revision {
        let highest = self.revisions.values().copied().max().unwrap_or_default();
        let default =
            highest.get().saturating_add(REVISION_MARGIN).min(LOAD_REVISION_MAX.get() - 1);
        let default = if runtime::planted("recover-reuses-revisions") { 0 } else { default };
        self.above.unwrap_or(Revision::new(default)).max(highest).next()
    }

    async fn separate(&self, group: GroupId) -> Result<(), StartError> {
        let commands = match group {
            GroupId::META => {
                let mut change = self.change.clone();
                change.success.push(registry::set_since(self.first_revision()));
                vec![Command::Transaction(change)]
            }
            _ => Vec::new(),
        };
        match self.replicas.get(&group) {
            Some(replica) => Ok(replica.separate(self.own.clone(), commands).await?),
            None => Ok(()),
        }
    }
}

/// The refusal to start a node whose recovery is not complete.
pub(crate) fn interrupted(dir: &Path) -> LogError {
    LogError::Incompatible(format!(
        "the recovery of this node was interrupted; complete it with `aspen-node recover --dir {}`",
        dir.display()
    ))
}

async fn open_log(dir: &DataDir) -> Result<Arc<RedbLogStore>, StartError> {
    let path = dir.log_file();
    if !path.exists() {
        return Err(LogError::Io(format!("{} is missing", path.display())).into());
    }
    let open = move || RedbLogStore::open(&path, LogOptions::default());
    let log = runtime::spawn_blocking(open).await??;
    match check_owner(dir, &log) {
        Ok(()) => Ok(log),
        Err(error) => {
            close(&log).await;
            Err(error.into())
        }
    }
}

async fn close(log: &RedbLogStore) {
    // Nothing was written that could be lost.
    let _ = log.close().await;
}
