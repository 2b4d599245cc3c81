//! The command `aspen backup --follow`.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aspen_backup::{BackupPlan, FollowOptions, FollowStatus, Location, StoreShards};
use aspen_client::Client;
use aspen_core::runtime::{self, watch};
use aspen_core::{Revision, ShardId};
use serde_json::json;

use super::failed;
use super::shown::utc;
use crate::args::backup::BackupArgs;
use crate::commands::input::milliseconds;
use crate::commands::interrupt;
use crate::exit::CliError;
use crate::output::Output;

const MIB: u64 = 1024 * 1024;

/// How long a stop waits for the last changes to be saved.
const LAST_UPLOAD_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn run(
    client: Arc<Client>,
    directory: Location,
    args: &BackupArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let options = FollowOptions {
        origin: *client.status().await?.cluster.as_bytes(),
        base_after_bytes: args.base_after.map(|mib| mib.saturating_mul(MIB)),
        keep_ms: args.keep.map(milliseconds),
        ..FollowOptions::default()
    };
    let (recorded, mut statuses) = watch::channel(FollowStatus::default());
    let mut observe = move |status: &FollowStatus| drop(recorded.send_replace(status.clone()));
    let store = StoreShards::of_cluster(&*client).await.map_err(failed)?.backing_up_at(args.rate());
    let plan = BackupPlan::new(directory, options);
    let mut following = Box::pin(plan.follow(&store, &mut observe));
    let mut interrupts = interrupt::signals()?;
    let (mut is_first, mut has_metrics) = (true, true);
    loop {
        tokio::select! {
            biased;
            _ = interrupts.next() => break,
            Err(error) = &mut following => return Err(failed(error)),
            Ok(()) = statuses.changed() => {
                let status = statuses.borrow().clone();
                if let Some(path) = &args.metrics_file {
                    match write_metrics(path, plan.to_prometheus(&status)).await {
                        // A backup does not stop for its metrics, but a wrong path shows at once.
                        Err(error) if is_first => return Err(error),
                        Err(error) if has_metrics => {
                            eprintln!("aspen: warning: {error}");
                            has_metrics = false;
                        }
                        written => has_metrics = written.is_ok(),
                    }
                }
                if output.is_json() || is_first {
                    show(&status, output)?;
                }
                is_first = false;
            }
        }
    }
    let is_saved = tokio::select! {
        biased;
        _ = interrupts.next() => false,
        Err(error) = &mut following => return Err(failed(error)),
        flushed = runtime::timeout(LAST_UPLOAD_TIMEOUT, plan.flush()) => flushed.is_ok(),
    };
    if !is_saved {
        eprintln!("aspen: warning: the last changes may be missing from the backup");
    }
    Ok(())
}

/// Replaces the file, so that a collector never reads half of it.
async fn write_metrics(path: &Path, text: String) -> Result<(), CliError> {
    let target = path.to_owned();
    let written = runtime::spawn_blocking(move || {
        let partial = target.with_added_extension("partial");
        std::fs::write(&partial, text).and_then(|()| std::fs::rename(&partial, &target))
    });
    let written = written.await.and_then(|written| written);
    written.map_err(CliError::io(format!("cannot write {}", path.display())))
}

fn show(status: &FollowStatus, output: &mut Output) -> Result<(), CliError> {
    let FollowStatus { time_ms, lag_ms, revisions, recorded_bytes, gaps } = status;
    if output.is_json() {
        output.json(&json!({
            "time_ms": time_ms, "lag_ms": lag_ms, "position": position(revisions),
            "recorded_bytes": recorded_bytes, "gaps": gaps,
        }))?;
    } else {
        let time = utc(*time_ms);
        output.line(format!(
            "any point in time from {time} onward can be restored; press Ctrl-C to stop"
        ))?;
    }
    output.finish()
}

/// The revisions of shards as text: `0:120,1:7`.
pub(in crate::commands) fn position<'a>(
    revisions: impl IntoIterator<Item = (&'a ShardId, &'a Revision)>,
) -> String {
    let shards = revisions.into_iter().map(|(shard, revision)| format!("{shard}:{revision}"));
    shards.collect::<Vec<_>>().join(",")
}
