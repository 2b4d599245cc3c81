//! Main loop of the program: runs a node until a signal, and restarts it after a failure.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use aspen_core::runtime;
use aspen_node::{Config, Node, NodeBuilder, StartError, start_logging};
use sd_notify::NotifyState;

use super::signals::Signals;
use super::{FAILED, Failure};

/// How long a node that failed waits before it starts again. Longer spares a disk that has no room
/// yet; shorter serves again sooner.
const START_AGAIN_AFTER: Duration = Duration::from_secs(5);

/// How often a new node checks whether its ticket file has been written.
const TICKET_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The reason why a node has stopped serving.
enum ServiceEnd {
    /// A signal has stopped it, or it was removed from the cluster.
    Exit(ExitCode),
    /// It has stopped because a part of it failed.
    Failure,
    /// Its files were moved, removed or replaced, so a new start would find other data.
    LostFiles(String),
}

/// Runs a node until a signal stops it. After a failure of its disk it is started again, as often
/// as needed; an error that a new start cannot cure ends the program.
pub(crate) async fn serve(config: Config) -> Result<ExitCode, Failure> {
    start_logging(&config)?;
    let mut signals = Signals::install()?;
    let (mut builder, mut has_served) = (NodeBuilder::from(config.clone()), false);
    loop {
        let started = tokio::select! {
            biased;
            started = builder.clone().start() => started,
            name = signals.next() => return Ok(stopped_while_down(name)),
        };
        match started {
            Ok(node) => {
                (builder, has_served) = (builder.resume(node.cluster()), true);
                match serve_once(node, &config.dir, &mut signals).await {
                    ServiceEnd::Exit(code) => return Ok(code),
                    ServiceEnd::Failure => {}
                    ServiceEnd::LostFiles(reason) => return Err(reason.into()),
                }
            }
            Err(error) if has_served && error.may_pass() => report(&error),
            Err(error) => return Err(error.into()),
        }
        tokio::select! {
            biased;
            name = signals.next() => return Ok(stopped_while_down(name)),
            () = runtime::sleep(START_AGAIN_AFTER) => {}
        }
    }
}

fn report(error: &StartError) {
    tracing::error!(%error, again_after = ?START_AGAIN_AFTER, "the node cannot start yet");
}

/// Does nothing in a process that systemd has not started.
fn notify_systemd(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!(%error, "failed to notify systemd");
    }
}

fn stopped_while_down(signal: &str) -> ExitCode {
    tracing::info!(signal, "stopped before the node was up");
    ExitCode::SUCCESS
}

/// Tells systemd that the node is ready once its ticket file exists, which units that start after
/// it may read. A restarted node writes the file without waiting for leaders: the first node of a
/// cluster that restarts has none until the others are started.
async fn notify_when_ready(ticket_file: PathBuf) -> ! {
    loop {
        let file = ticket_file.clone();
        if runtime::spawn_blocking(move || file.exists()).await.unwrap_or(false) {
            notify_systemd(NotifyState::Ready);
            std::future::pending::<!>().await;
        }
        runtime::sleep(TICKET_CHECK_INTERVAL).await;
    }
}

async fn serve_once(node: Node, dir: &Path, signals: &mut Signals) -> ServiceEnd {
    let end = tokio::select! {
        biased;
        name = signals.next() => {
            tracing::info!(signal = name, "stopping; a second signal stops at once");
            ServiceEnd::Exit(ExitCode::SUCCESS)
        }
        never = notify_when_ready(dir.join("ticket")) => never,
        () = node.removed() => {
            tracing::warn!("this node was removed from the cluster; delete its data directory");
            ServiceEnd::Exit(ExitCode::SUCCESS)
        }
        group = node.failed() => node.lost_files().await.map_or_else(
            || {
                tracing::error!(%group, "a replica stopped unexpectedly; the node will restart");
                ServiceEnd::Failure
            },
            ServiceEnd::LostFiles,
        ),
    };
    if matches!(end, ServiceEnd::Exit(_)) {
        notify_systemd(NotifyState::Stopping);
    }
    tokio::select! {
        biased;
        () = node.shutdown() => end,
        name = signals.next() => {
            tracing::warn!(signal = name, "stopped at once");
            ServiceEnd::Exit(ExitCode::from(FAILED))
        }
    }
}
