//! The command `aspen backup --follow`.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aspen_backup::{BackupError, FollowOptions, FollowStatus, StoreShards, follow};
use aspen_client::Client;
use aspen_core::runtime::{self, watch};
use aspen_core::{Revision, ShardId, WatchError};
use serde_json::json;

use super::failed;
use super::shown::utc;
use crate::args::backup::BackupArgs;
use crate::commands::input::milliseconds;
use crate::commands::interrupt;
use crate::exit::CliError;
use crate::output::Output;

const MIB: u64 = 1024 * 1024;

/// How long to wait before the shards are asked for again that have taken over from others.
const SHARDS_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Holds the etcd keyspace, as a continuous backup of its own.
const ETCD_DIRECTORY: &str = "etcd";

/// Reveals a copy of the backup that lacks [`ETCD_DIRECTORY`]. Holds the last time at which the
/// cluster was seen without the keyspace, if there was one.
const ETCD_MARKER: &str = "has-etcd";

#[derive(Clone)]
enum EtcdPart {
    Absent,
    Starting,
    Recorded(FollowStatus),
}

pub(super) async fn run(
    client: Arc<Client>,
    directory: &Path,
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
    let mut following = Box::pin(follow_shards(&client, directory, &options, &mut observe));
    let (recorded, etcd) = watch::channel(EtcdPart::Absent);
    let mut following_etcd = Box::pin(follow_etcd(&client, directory, &options, recorded));
    let mut interrupts = interrupt::signals()?;
    let has_etcd = client.etcd_keyspace().await?.is_some();
    let (mut has_directory, mut is_first, mut has_metrics) = (false, true, true);
    loop {
        tokio::select! {
            biased;
            _ = interrupts.next() => return Ok(()),
            Err(error) = &mut following => return Err(error),
            // The first status shows that the directory exists and belongs to this cluster.
            Err(error) = &mut following_etcd, if has_directory => return Err(error),
            Ok(()) = statuses.changed() => {
                has_directory = true;
                let (mut status, etcd) = (statuses.borrow().clone(), etcd.borrow().clone());
                match etcd {
                    EtcdPart::Absent if !has_etcd => {}
                    // Nothing can be restored whole until the keyspace has its first base.
                    EtcdPart::Absent | EtcdPart::Starting => continue,
                    EtcdPart::Recorded(etcd) => status = combined(status, &etcd, is_first),
                }
                if let Some(path) = &args.metrics_file {
                    match write_metrics(path, &status).await {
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
}

/// Follows the store, with other shards whenever their number has changed.
async fn follow_shards(
    client: &Client,
    directory: &Path,
    options: &FollowOptions,
    observe: &mut (dyn FnMut(&FollowStatus) + Send),
) -> Result<Infallible, CliError> {
    loop {
        let store = StoreShards::new(client.sharded().await?);
        match follow(&store, directory, options, observe).await {
            Err(BackupError::Watch(WatchError::Moved(_))) => {
                runtime::sleep(SHARDS_AGAIN_AFTER).await;
            }
            Err(error) => return Err(failed(error)),
        }
    }
}

/// Replaces the file, so that a collector never reads half of it.
async fn write_metrics(path: &Path, status: &FollowStatus) -> Result<(), CliError> {
    let (target, text) = (path.to_owned(), status.to_prometheus());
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

/// Returns where a continuous backup should have the etcd keyspace, if it has recorded one.
pub(in crate::commands) fn etcd_directory(directory: &Path) -> Option<PathBuf> {
    let etcd = directory.join(ETCD_DIRECTORY);
    (etcd.is_dir() || directory.join(ETCD_MARKER).exists()).then_some(etcd)
}

/// Returns whether a directory is the etcd part of a continuous backup.
pub(in crate::commands) fn is_etcd_directory(directory: &Path) -> bool {
    let is_it =
        |it: PathBuf| it.ends_with(ETCD_DIRECTORY) && it.with_file_name(ETCD_MARKER).exists();
    directory.canonicalize().is_ok_and(is_it)
}

/// Returns whether the backup shows that the cluster had no etcd keyspace yet at a time.
pub(in crate::commands) fn predates_etcd(directory: &Path, time_ms: u64) -> bool {
    let marker = std::fs::read_to_string(directory.join(ETCD_MARKER)).unwrap_or_default();
    marker.parse().is_ok_and(|absent_ms: u64| time_ms <= absent_ms)
}

/// Follows the etcd keyspace as soon as the cluster has one.
async fn follow_etcd(
    client: &Client,
    directory: &Path,
    options: &FollowOptions,
    recorded: watch::Sender<EtcdPart>,
) -> Result<Infallible, CliError> {
    let mut absent_ms = None;
    let store = loop {
        let asked_ms = runtime::unix_time_ms();
        match client.etcd_keyspace().await {
            Ok(Some(keyspace)) => break StoreShards::single(keyspace),
            Ok(None) => absent_ms = Some(asked_ms),
            // The follower of the shards reports a cluster that cannot be reached.
            Err(_) => {}
        }
        runtime::sleep(SHARDS_AGAIN_AFTER).await;
    };
    recorded.send_replace(EtcdPart::Starting);
    let marker = directory.join(ETCD_MARKER);
    let unwritable = CliError::io(format!("cannot write {}", marker.display()));
    let absent = absent_ms.map(|it| it.to_string()).unwrap_or_default();
    let mark = move || if marker.exists() { Ok(()) } else { std::fs::write(marker, absent) };
    runtime::spawn_blocking(mark).await.flatten().map_err(unwritable)?;
    let mut observe =
        |status: &FollowStatus| drop(recorded.send_replace(EtcdPart::Recorded(status.clone())));
    follow(&store, &directory.join(ETCD_DIRECTORY), options, &mut observe).await.map_err(failed)
}

/// A backup is only as complete and as recent as both of its parts.
/// The first status instead tells from when on both can be restored.
fn combined(mut status: FollowStatus, etcd: &FollowStatus, is_first: bool) -> FollowStatus {
    let choose = if is_first { u64::max } else { u64::min };
    status.time_ms = choose(status.time_ms, etcd.time_ms);
    status.lag_ms = status.lag_ms.max(etcd.lag_ms);
    status.recorded_bytes += etcd.recorded_bytes;
    status.gaps += etcd.gaps;
    status
}
