//! The work of the node that owns the backup job.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use aspen_backup::{BackupError, BackupPlan, FollowStatus, StoreShards};
use aspen_client::Client;
use aspen_core::request::backup::BackupJob;
use aspen_core::{ReadError, runtime};

use super::ownership::is_responsible;
use crate::base::core::Core;
use crate::service::data::backup::BackupJobState;

const CHECK_EVERY: Duration = Duration::from_secs(1);
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// How long a stop waits to learn whether the store has data, which needs a majority.
const LAST_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// The longest pause between failed full backups, each of which may read the whole store.
const JOB_PAUSE_MAX: Duration = Duration::from_secs(300);

/// How long the job may go without a restore point or a byte of a full backup.
const STALLED_AFTER: Duration = Duration::from_secs(180);

/// How late a restore point may be before it is overdue, in milliseconds.
const GRACE_MS: u64 = 300_000;

/// How often a periodic job checks that its last backup is still readable.
const READ_CHECK_EVERY: Duration = Duration::from_secs(300);

/// Marks a problem that the job outlasts, so that no other node takes over because of it.
const WARNING_PREFIX: &str = "warning: ";

/// Returns whether the reported problem keeps the job from running.
pub(super) fn has_failed(job: &BackupJob) -> bool {
    job.problem.as_ref().is_some_and(|problem| !problem.starts_with(WARNING_PREFIX))
}

pub(super) struct JobRunner {
    core: Arc<Core>,
    backup: Arc<BackupJobState>,
    client: Client,
    plan: BackupPlan,
    /// The time between backups, unless they are continuous.
    period_ms: Option<u64>,
    has_seen_data: AtomicBool,
    /// Keeps [`Self::run`] from competing with the last attempt.
    is_finishing: AtomicBool,
}

impl JobRunner {
    pub(super) fn new(
        core: Arc<Core>,
        backup: Arc<BackupJobState>,
        client: Client,
        mut plan: BackupPlan,
        period_ms: Option<u64>,
    ) -> Self {
        *backup.job.lock() = Some(BackupJob {
            node: core.node,
            destination: plan.directory.display().to_string(),
            restorable_ms: None,
            overdue_ms: runtime::unix_time_ms() + GRACE_MS,
            problem: None,
        });
        plan.progress = backup.progress.clone();
        let (has_seen_data, is_finishing) = Default::default();
        Self { core, backup, client, plan, period_ms, has_seen_data, is_finishing }
    }

    pub(super) async fn run(&self) -> Infallible {
        let destination = self.plan.directory.display().to_string();
        tracing::info!(destination, "this node runs the backup job");
        self.update(|job| {
            job.restorable_ms.take_if(|_| job.destination != destination);
            (job.node, job.destination) = (self.core.node, destination);
        });
        let mut pause = RETRY_AFTER;
        loop {
            let before = self.progress();
            let Err(error) = self.back_up().await;
            // The last attempt reports its own outcome.
            if !self.is_finishing.load(Relaxed) {
                tracing::warn!(%error, "the backup job has failed; retrying");
            }
            self.update(|job| job.problem = Some(error.to_string()));
            let after = self.progress();
            let has_read_in_vain = after.0 == before.0 && after.1 > before.1;
            pause = if has_read_in_vain { JOB_PAUSE_MAX.min(pause * 2) } else { RETRY_AFTER };
            runtime::sleep(pause).await;
        }
    }

    /// Saves the last changes of a continuous backup, with one more attempt if none is running.
    /// Boxed, to keep the future of a node's shutdown small.
    pub(super) fn finish(
        &self,
    ) -> Pin<Box<dyn Future<Output = Result<(), BackupError>> + Send + '_>> {
        Box::pin(async move {
            self.is_finishing.store(true, Relaxed);
            if self.period_ms.is_some()
                || self.plan.try_flush().await
                || !is_responsible(&self.core).await
                || !self.has_data().await?
            {
                return Ok(());
            }
            let store = StoreShards::of_cluster(&self.client).await?;
            let mut observe = |status: &FollowStatus| self.reached(status.time_ms);
            tokio::select! {
                biased;
                failed = self.plan.follow(&store, &mut observe) => failed.map(drop),
                () = self.plan.flush() => Ok(()),
            }
        })
    }

    async fn has_data(&self) -> Result<bool, BackupError> {
        if self.has_seen_data.load(Relaxed) {
            return Ok(true);
        }
        let check = async { StoreShards::of_cluster(&self.client).await?.is_unused().await };
        let Ok(is_unused) = runtime::timeout(LAST_CHECK_TIMEOUT, check).await else {
            return Err(ReadError::Unavailable("the store cannot be read".to_owned()).into());
        };
        Ok(!is_unused?)
    }

    async fn back_up(&self) -> Result<Infallible, BackupError> {
        let store = || StoreShards::of_cluster(&self.client);
        // A new cluster may be about to get a restore, which a backup's pin would refuse.
        while store().await?.is_unused().await? {
            self.update(|job| {
                (job.overdue_ms, job.problem) = (runtime::unix_time_ms() + GRACE_MS, None)
            });
            runtime::sleep(CHECK_EVERY).await;
        }
        self.has_seen_data.store(true, Relaxed);
        let Some(period_ms) = self.period_ms else {
            let mut counted = 0;
            let mut observe = |status: &FollowStatus| {
                let gaps = status.gaps - std::mem::replace(&mut counted, status.gaps);
                self.backup.gaps.fetch_add(gaps, Relaxed);
                self.reached(status.time_ms);
            };
            let store = store().await?;
            if self.is_finishing.load(Relaxed) {
                return std::future::pending().await;
            }
            return self.watched(self.plan.follow(&store, &mut observe)).await;
        };
        // An earlier process may have ended between its backup and the removal of old ones.
        let _ = self.plan.prune().await;
        loop {
            self.wait_until_due(period_ms).await;
            self.reached(self.watched(self.plan.back_up_once(&store().await?)).await?);
            if let Err(error) = self.plan.prune().await {
                tracing::warn!(%error, "failed to remove old backups");
            }
            self.report_running();
        }
    }

    /// Waits until the last backup is a period old, or cannot be read.
    async fn wait_until_due(&self, period_ms: u64) {
        while let Some(last_ms) = self.progress().0 {
            let left_ms = period_ms.saturating_sub(runtime::unix_time_ms().abs_diff(last_ms));
            if left_ms == 0 {
                return;
            }
            if let Err(error) = self.plan.check_last_backup().await {
                tracing::warn!(%error, "the last backup cannot be read; taking another");
                return;
            }
            self.report_running();
            let left = Duration::from_millis(left_ms);
            runtime::sleep(left.min(READ_CHECK_EVERY)).await;
            if left <= READ_CHECK_EVERY {
                return;
            }
        }
    }

    /// Replaces the last error by the plan's warning, if it has one.
    fn report_running(&self) {
        let warning = self.plan.problem().map(|problem| format!("{WARNING_PREFIX}{problem}"));
        self.update(|job| job.problem = warning);
    }

    /// Runs work until it stops making progress.
    async fn watched<T>(
        &self,
        work: impl Future<Output = Result<T, BackupError>>,
    ) -> Result<T, BackupError> {
        let mut work = Box::pin(work);
        let (mut seen, mut since) = (self.progress(), runtime::now());
        while runtime::now() < since + STALLED_AFTER {
            if let Ok(done) = runtime::timeout(CHECK_EVERY, &mut work).await {
                return done;
            }
            if self.progress() != seen {
                (seen, since) = (self.progress(), runtime::now());
                self.report_running();
            }
        }
        Err(ReadError::Unavailable("the backup has stalled".to_owned()).into())
    }

    /// Returns the latest restore point, and the bytes of all full backups so far.
    fn progress(&self) -> (Option<u64>, u64) {
        let restorable_ms = self.backup.job.lock().as_ref().and_then(|job| job.restorable_ms);
        (restorable_ms, self.plan.progress.bytes())
    }

    fn reached(&self, time_ms: u64) {
        // The next full backup starts after one period, and may take another.
        let allowed_ms = self.period_ms.unwrap_or(0).saturating_mul(2);
        self.report_running();
        self.update(|job| {
            job.restorable_ms = Some(time_ms);
            job.overdue_ms = allowed_ms.saturating_add(time_ms + GRACE_MS);
        });
    }

    fn update(&self, change: impl FnOnce(&mut BackupJob)) {
        if let Some(job) = self.backup.job.lock().as_mut() {
            change(job);
        }
    }
}
