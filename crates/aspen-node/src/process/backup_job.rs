//! The cluster's own backup job: its settings, and its start on a node.

mod ownership;
mod runner;

use std::sync::{Arc, Weak};

use aspen_backup::{BackupPlan, Location};

use self::runner::JobRunner;
use super::config::Config;
use super::error::StartError;
use crate::compose::ComposedNode;

/// Short, so that the job reports an outage. It then starts over by itself.
#[cfg(feature = "s3")]
const RETRY_FOR: std::time::Duration = std::time::Duration::from_secs(20);

/// Returns the destination, without contacting it.
pub(crate) async fn destination(settings: &Config) -> Result<Option<Location>, StartError> {
    let Some(to) = settings.backup_to.clone() else { return Ok(None) };
    #[cfg(feature = "s3")]
    let location =
        aspen_core::runtime::spawn_blocking(move || aspen_s3::locate(to.as_ref(), RETRY_FOR))
            .await?
            .map_err(|error| {
                super::config::ConfigError::invalid("backup_to", format!("cannot be used: {error}"))
            })?;
    #[cfg(not(feature = "s3"))]
    let location = Location::local(to);
    Ok(Some(location))
}

/// Refers to the job without keeping the node's parts alive.
pub(crate) struct BackupJobHandle(Weak<JobRunner>);

/// Makes the node a candidate for the job. Returns a handle for [`flush`].
pub(crate) fn start(
    node: &ComposedNode,
    destination: &Location,
    settings: &Config,
) -> BackupJobHandle {
    let mut plan = BackupPlan::of_cluster(destination, node.cluster());
    plan.options.keep_ms = Some(settings.backup_keep_ms).filter(|keep_ms| *keep_ms > 0);
    plan.base_every_ms = Some(settings.backup_every_ms);
    plan.outlasts_outages = false;
    let period_ms = (!settings.backup_continuous).then_some(settings.backup_every_ms);
    let (core, state) = (node.core().clone(), node.parts().backup.clone());
    let runner =
        Arc::new(JobRunner::new(core.clone(), state.clone(), node.client(), plan, period_ms));
    node.start_task(ownership::compete(core, state, runner.clone()));
    BackupJobHandle(Arc::downgrade(&runner))
}

/// Saves the last changes, if this node runs a continuous backup.
pub(crate) async fn flush(job: &BackupJobHandle, limit: std::time::Duration) {
    let Some(runner) = job.0.upgrade() else { return };
    let cause = match aspen_core::runtime::timeout(limit, runner.finish()).await {
        Ok(Ok(())) => return,
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("timed out after {limit:?}"),
    };
    tracing::warn!(cause, "the last changes may be missing from the backup");
}
