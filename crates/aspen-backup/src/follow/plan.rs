//! Periodic and continuous backups into one directory.

use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;

use aspen_core::{ClusterId, InvalidRequest, WatchError, runtime};

use super::directory::{BaseFile, FollowDirectory};
use super::follower::record;
use super::retry::{Liveness, RETRY_AFTER, is_outage, retryable};
use super::{FollowOptions, FollowStatus, in_background, prune};
use crate::{BackupError, Location, Moment, Progress, StoreShards};

const CLUSTER_PREFIX: &str = "cluster-";

/// The default time between bases in object storage, where a restore needs several requests for
/// every upload since its base.
const REMOTE_BASE_EVERY_MS: u64 = 6 * 3_600_000;

/// Writes a backup into a directory, and then every change as it happens, until it is dropped.
/// `observe` is called for every moment that can be restored.
///
/// After an interruption it goes on where it was, if the store still has the changes since: that
/// is, for as long as the store keeps history.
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
}

impl BackupPlan {
    /// Creates a plan with the defaults.
    pub fn new(directory: Location, options: FollowOptions) -> Self {
        let base_every_ms = directory.is_remote().then_some(REMOTE_BASE_EVERY_MS);
        Self { directory, options, base_every_ms, outlasts_outages: true, progress: Arc::default() }
    }

    /// Creates a plan for the cluster's own subdirectory, so that a replacement with the same
    /// destination never prunes or supersedes the backups of a lost cluster.
    pub fn of_cluster(destination: &Location, cluster: ClusterId) -> Self {
        let options = FollowOptions { origin: *cluster.as_bytes(), ..FollowOptions::default() };
        Self::new(destination.join(format!("{CLUSTER_PREFIX}{cluster}")), options)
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
        let files = self.files();
        let _lock = in_background(move || files.lock()).await?;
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
            }
        };
        tokio::select! {
            biased;
            failed = recording => failed,
            never = liveness.warn_while_stalled() => match never {},
        }
    }

    /// Adds a full backup, unless the newest one is intact and has the same state. Returns the
    /// time of that state in Unix milliseconds.
    ///
    /// # Errors
    /// If the store cannot be read or the directory cannot be written.
    pub async fn back_up_once(&self, store: &StoreShards) -> Result<u64, BackupError> {
        let files = self.files();
        let opened = in_background(move || {
            let lock = match files.lock() {
                // A frozen predecessor may hold it, and bases have unique names anyway.
                Err(BackupError::Invalid(_)) => None,
                lock => lock?,
            };
            Ok((lock, files.near(u64::MAX)?.bases()?))
        });
        let (_lock, bases) = opened.await?;
        let moment = Moment::newest(store).await?;
        let taken_ms = moment.header.taken_ms;
        let is_current = |base: &BaseFile| {
            base.header.revisions == moment.header.revisions && base.manifest == moment.manifest
        };
        let current = bases.usable.last().cloned().filter(is_current);
        let is_intact = |base: BaseFile| {
            base.verify().inspect_err(|error| tracing::warn!(%error, "replacing a backup")).is_ok()
        };
        if !in_background(move || Ok(current.is_some_and(is_intact))).await? {
            let base = self.files().base_path(&moment.header);
            let _reported = self.progress.begin_base();
            base.write_backup(store, &moment, &self.progress).await?;
        }
        moment.release().await;
        Ok(taken_ms)
    }

    /// Removes the files that the retention no longer needs, after verifying their replacement.
    ///
    /// # Errors
    /// If a file cannot be listed or removed.
    pub async fn prune(&self) -> Result<(), BackupError> {
        let Some(keep_ms) = self.options.keep_ms else { return Ok(()) };
        let (files, oldest_ms) = (self.files(), runtime::unix_time_ms().saturating_sub(keep_ms));
        in_background(move || prune::prune(&files, oldest_ms)).await
    }

    pub(super) fn files(&self) -> FollowDirectory {
        FollowDirectory::new(&self.directory)
    }
}

/// Returns the subdirectory of the only cluster in a destination, and any other directory as it is.
pub(super) fn only_cluster(directory: &Location) -> Result<Location, BackupError> {
    let mut names = directory.list()?;
    let has_bases = names.iter().any(|name| name.starts_with("base-"));
    names.retain(|name| !has_bases && name.starts_with(CLUSTER_PREFIX));
    names.sort();
    match &names[..] {
        [] => Ok(directory.clone()),
        [only] => Ok(directory.join(only)),
        _ => {
            let (path, names) = (directory.display(), names.join(", "));
            let detail = format!("{path} has backups of several clusters; append one of {names}");
            Err(InvalidRequest::new(detail).into())
        }
    }
}
