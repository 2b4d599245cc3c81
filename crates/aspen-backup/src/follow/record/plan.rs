//! Periodic and continuous backups into one directory.

use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;

use aspen_core::runtime::{self, watch};
use aspen_core::{ClusterId, WatchError};
use parking_lot::Mutex;

use super::ancestry::Ancestry;
use super::follower::record;
use super::readable;
use super::retry::{Liveness, RETRY_AFTER, clock_went_back, is_outage, retryable};
use crate::follow::layout::branch::Branch;
use crate::follow::layout::directory::{BaseFile, FollowDirectory, is_fatal};
use crate::follow::retention::BaseAges;
use crate::follow::retention::prune;
use crate::follow::{FollowOptions, FollowStatus, in_background};
use crate::{BackupError, Location, Moment, Progress, StoreShards};

pub(crate) const CLUSTER_PREFIX: &str = "cluster-";

/// The default time between bases in object storage, where a restore needs several requests for
/// every upload since its base.
const REMOTE_BASE_EVERY_MS: u64 = 6 * 3_600_000;

/// Writes a backup into a directory, and then every change as it happens, until it is dropped.
/// `observe` is called for every moment that can be restored.
///
/// After an interruption it goes on where it was, if the store still has the changes since: that
/// is, for as long as the store keeps history. If the store was rolled back, or the clock has gone
/// back, it starts a new branch in a subdirectory.
///
/// # Errors
/// When the directory cannot be written to or belongs to another store, or the ticket is denied. A
/// store that cannot be reached, or is being restored, is waited for, with warnings in the log.
/// [`WatchError::Moved`] when the number of shards has changed: call it again with the new ones, of
/// which it writes another base.
#[doc(alias = "continuous_backup")]
pub async fn follow(
    store: &StoreShards,
    directory: &Path,
    options: &FollowOptions,
    observe: &mut (dyn FnMut(&FollowStatus) + Send),
) -> Result<Infallible, BackupError> {
    BackupPlan::new(Location::local(directory), options.clone()).follow(store, observe).await
}

/// A directory of backups, and how it is kept.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct BackupPlan {
    /// The directory.
    pub directory: Location,
    /// The store's identity, the sizes of files and the retention.
    pub options: FollowOptions,
    /// The time after which a continuous backup writes a new base if keys have changed, in
    /// milliseconds. By default six hours in object storage, and otherwise unlimited.
    pub base_every_ms: Option<u64>,
    /// Whether a continuous backup waits for unreachable object storage, as it does by default.
    pub outlasts_outages: bool,
    /// Counts the keys and bytes of bases.
    pub progress: Arc<Progress>,
    /// The parent of a cluster's subdirectory, where a restore begins its search.
    pub(crate) destination: Option<Location>,
    pub(crate) state: Arc<PlanState>,
}

/// What the clones of a plan share.
#[derive(Debug, Default)]
pub(crate) struct PlanState {
    pub(crate) ages: Mutex<BaseAges>,
    /// The identity and length of the last base that was verified for pruning.
    pub(crate) verified_base: Mutex<Option<([u8; 16], u64)>>,
    /// The last result of [`BackupPlan::back_up_once`].
    last_backup: Mutex<Option<(Branch, BaseFile)>>,
    /// Why the latest state is not restorable until the next base.
    pub(crate) read_problem: Mutex<Option<String>>,
    prune_problem: Mutex<Option<String>>,
    /// Counts the calls of [`BackupPlan::flush`]. A running backup holds a receiver.
    pub(crate) flushes_wanted: watch::Sender<u64>,
    pub(crate) flushes_done: watch::Sender<u64>,
}

impl BackupPlan {
    /// Creates a plan with the defaults.
    pub fn new(directory: Location, options: FollowOptions) -> Self {
        let base_every_ms = directory.is_remote().then_some(REMOTE_BASE_EVERY_MS);
        Self {
            directory,
            options,
            base_every_ms,
            outlasts_outages: true,
            progress: Arc::default(),
            destination: None,
            state: Arc::default(),
        }
    }

    /// Creates a plan for the cluster's own subdirectory, so that a replacement with the same
    /// destination never prunes or supersedes the backups of a lost cluster.
    pub fn of_cluster(destination: &Location, cluster: ClusterId) -> Self {
        let options = FollowOptions { origin: *cluster.as_bytes(), ..FollowOptions::default() };
        let plan = Self::new(destination.join(format!("{CLUSTER_PREFIX}{cluster}")), options);
        Self { destination: Some(destination.clone()), ..plan }
    }

    /// Keeps a continuous backup, like [`follow`]. In object storage, `observe` is called only for
    /// states that have been uploaded.
    ///
    /// # Errors
    /// As [`follow`], except that [a whole cluster](StoreShards::of_cluster) may be resized.
    pub async fn follow(
        &self,
        store: &StoreShards,
        observe: &mut (dyn FnMut(&FollowStatus) + Send),
    ) -> Result<Infallible, BackupError> {
        let _running = self.state.flushes_wanted.subscribe();
        let files = FollowDirectory::new(&self.directory);
        let mut lock = in_background(move || files.lock()).await?;
        let liveness = Liveness::new();
        let mut status = FollowStatus::default();
        let mut observe = |status: &FollowStatus| {
            liveness.recorded();
            observe(status);
        };
        let waits_for_storage = self.outlasts_outages && self.directory.is_remote();
        let recording = async {
            loop {
                let Err(error) = record(store, self, &mut status, &mut observe).await;
                match retryable(error) {
                    Err(BackupError::Watch(WatchError::Moved(_))) if store.cluster.is_some() => {}
                    Err(error) if waits_for_storage && is_outage(&error) => liveness.failed(&error),
                    other => liveness.failed(&other?),
                }
                runtime::sleep(RETRY_AFTER).await;
                if let Some(held) = lock.take() {
                    let files = FollowDirectory::new(&self.directory);
                    lock = in_background(move || files.renew_lock(held)).await?;
                }
            }
        };
        tokio::select! {
            biased;
            failed = recording => failed,
            never = liveness.warn_while_stalled() => match never {},
        }
    }

    /// Makes a running [`Self::follow`] save every write that was acknowledged before this call.
    /// Returns once it has, or when no backup is running. Use a timeout, because it waits for the
    /// store, the destination and an unfinished first base.
    pub async fn flush(&self) {
        self.try_flush().await;
    }

    /// Like [`Self::flush`], but returns `false` if no backup was running, or if it has failed.
    pub async fn try_flush(&self) -> bool {
        let (wanted, mut done) = (&self.state.flushes_wanted, self.state.flushes_done.subscribe());
        wanted.send_modify(|count| *count += 1);
        let number = *wanted.borrow();
        tokio::select! {
            biased;
            () = wanted.closed() => {}
            () = async { drop(done.wait_for(|done| *done >= number).await) } => {}
        }
        *self.state.flushes_done.borrow() >= number
    }

    /// Returns a failure that does not stop the backup: a lost file that a new base has yet to
    /// replace, or old files that cannot be removed.
    pub fn problem(&self) -> Option<String> {
        let unreadable = self.state.read_problem.lock().clone();
        unreadable.or_else(|| self.state.prune_problem.lock().clone())
    }

    /// Adds a full backup, unless the newest one is intact and has the same state. Returns the
    /// time of that state in Unix milliseconds.
    ///
    /// # Errors
    /// If the store cannot be read, or the backup cannot be written, found or read back.
    pub async fn back_up_once(&self, store: &StoreShards) -> Result<u64, BackupError> {
        let files = FollowDirectory::new(&self.directory);
        let _lock = match in_background(move || files.lock()).await {
            // A frozen predecessor may hold it, and bases have unique names anyway.
            Err(BackupError::Invalid(_)) => None,
            lock => lock?,
        };
        let Ancestry { branch, tip, is_confirmed, .. } =
            Ancestry::establish(store, self, false).await?;
        let moment = Moment::newest(store).await?;
        let taken_ms = moment.header.taken_ms;
        if taken_ms <= tip.time_ms {
            return Err(clock_went_back());
        }
        let own = self.state.last_backup.lock().as_ref().map(|(_, base)| base.header.id);
        let current = tip.base.filter(|base| {
            (is_confirmed || own == Some(base.header.id))
                && base.header.revisions == moment.header.revisions
                && base.manifest == moment.manifest
        });
        let (plan, listed) = (self.clone(), branch.clone());
        let intact = in_background(move || {
            let Some(base) = current else { return Ok(None) };
            match base.verify() {
                Ok(()) => readable::require_found(&plan, &listed, &base.path).map(|()| Some(base)),
                Err(error) if !is_fatal(&base.path, &error) => {
                    tracing::warn!(%error, "replacing a backup");
                    Ok(None)
                }
                Err(error) => Err(error),
            }
        });
        let base = match intact.await? {
            Some(base) => base,
            None => self.write_base(store, &moment, &branch, None).await?,
        };
        *self.state.last_backup.lock() = Some((branch, base));
        *self.state.read_problem.lock() = None;
        moment.release().await;
        Ok(taken_ms)
    }

    /// Checks with a few requests that the last full backup can still be found and opened.
    ///
    /// # Errors
    /// If it cannot. That is the plan's [problem](Self::problem) until the next backup.
    pub async fn check_last_backup(&self) -> Result<(), BackupError> {
        let (plan, own) = (self.clone(), self.state.last_backup.lock().clone());
        let checked = in_background(move || {
            if let Some((branch, base)) = own {
                readable::check(&branch, &base, 0..0)?;
                return readable::require_found(&plan, &branch, &base.path);
            }
            let branch = Branch::newest(&plan.directory)?;
            let missing = || BackupError::Damaged(format!("{} has no base", branch.path.display()));
            let path = branch.bases()?.pop().ok_or_else(missing)?.path;
            readable::open_base(&path)?;
            readable::require_found(&plan, &branch, &path)
        });
        let checked = checked.await;
        *self.state.read_problem.lock() = checked.as_ref().err().map(BackupError::to_string);
        checked
    }

    /// Removes the files that the retention no longer needs, after verifying their replacement.
    /// Files that this plan has not known for the whole period stay for one more interval between
    /// bases, because the clock may have jumped. Locked objects stay until a later call.
    ///
    /// # Errors
    /// If a file cannot be listed or removed.
    pub async fn prune(&self) -> Result<(), BackupError> {
        let Some(keep_ms) = self.options.keep_ms else { return Ok(()) };
        let pruned = prune::prune(self, keep_ms).await;
        *self.state.prune_problem.lock() =
            pruned.as_ref().err().map(|error| format!("failed to remove old backups: {error}"));
        pruned
    }

    /// Writes a base, which counts only once it has been found and read again.
    pub(crate) async fn write_base(
        &self,
        store: &StoreShards,
        moment: &Moment,
        branch: &Branch,
        first_segment: Option<u64>,
    ) -> Result<BaseFile, BackupError> {
        let path = branch.base_path(&moment.header, first_segment);
        let _reported = self.progress.begin_base();
        let len_bytes = path.write_backup(store, moment, &self.progress).await?.len_bytes;
        let (plan, branch) = (self.clone(), branch.clone());
        in_background(move || {
            let base = readable::read_back(&path, len_bytes)?;
            readable::require_found(&plan, &branch, &path).map(|()| base)
        })
        .await
    }
}
