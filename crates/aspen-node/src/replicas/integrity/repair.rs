//! Quarantine of damaged replicas, and their rebuild from a peer's snapshot.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aspen_core::request::integrity::Quarantine;
use aspen_core::{GroupId, NodeId, Transport, runtime};
use aspen_raft::SnapshotFetch;
use aspen_storage::GroupLog;
use aspen_storage::state::{self, StateRebuild, stored_position};

use super::IntegrityState;
use crate::base::core::Core;
use crate::base::group_source::{GroupSource, open_group};
use crate::base::registry::GroupEra;
use crate::replicas::Replicas;

/// How often to look for damaged states. Until then they refuse requests themselves.
const CHECK_EVERY: Duration = Duration::from_millis(250);

/// The pause after a rebuild has failed.
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// The pause between two readings of a damaged state, in multiples of the time that one takes.
const RECHECK_PAUSES: u32 = 20;

pub(crate) const NO_OTHER_REPLICA: &str = "there is no other replica; its files are kept, so \
    restore a backup into a new cluster (see \"Damaged files\" in docs/recovery.md)";

/// With a rebuilt state, a replica that has forgotten its vote could vote twice in a term.
const LOST_LOG: &str = "its log has no vote either; replace this node: remove it from the cluster \
                        and join a new one with a new id";

/// A rebuild would replace one side of the dispute with the other, and so end it unnoticed.
const DISPUTED: &str = "its group is disputed, so it may be the only correct replica and its files \
    are kept; to rebuild it anyway, stop the node and move the group's directory away (see \
    \"Disputed groups\" in docs/recovery.md)";

/// Closes replicas whose state is damaged, until it is dropped.
pub(crate) async fn quarantine_damaged(
    core: Arc<Core>,
    integrity: Arc<IntegrityState>,
    replicas: Arc<Replicas>,
) {
    loop {
        runtime::sleep(CHECK_EVERY).await;
        for replica in core.host.groups() {
            let (group, Some(reason)) = (replica.id(), replica.state().integrity().damage()) else {
                continue;
            };
            let _closing = integrity.closing.lock().await;
            tracing::error!(%group, reason, "a damaged replica is quarantined");
            core.host.quarantine(Quarantine { group, reason, blocked_by: None });
            replicas.close(&core, group).await;
            core.source.close(group).await;
        }
    }
}

/// Rebuilds and opens quarantined replicas, one at a time, until it is dropped.
pub(crate) async fn repair_quarantined(core: Arc<Core>, integrity: Arc<IntegrityState>) {
    loop {
        let mut pause = CHECK_EVERY * 2;
        let quarantined = {
            let _closed = integrity.closing.lock().await;
            core.host.quarantined()
        };
        for quarantine in quarantined {
            let Err(error) = repair(&core, &integrity, quarantine.group).await else { continue };
            let blocked_by = Some(error.to_string());
            if blocked_by != quarantine.blocked_by {
                let group = quarantine.group;
                tracing::error!(%group, %error, "a damaged replica cannot be rebuilt yet");
            }
            core.host.quarantine(Quarantine { blocked_by, ..quarantine });
            pause = RETRY_AFTER;
        }
        runtime::sleep(pause).await;
    }
}

async fn repair(core: &Core, integrity: &IntegrityState, group: GroupId) -> io::Result<()> {
    let registry = core.registry();
    if registry.era_of(group) == GroupEra::Forgotten {
        core.source.remove(group).await;
        core.host.end_quarantine(group);
        return Ok(());
    }
    let mut sources: Vec<NodeId> = match registry.placements().find(|it| it.group == group) {
        Some(placement) => placement.replicas.clone(),
        None => core.directory.all().into_iter().map(|record| record.id).collect(),
    };
    sources.retain(|node| *node != core.node);
    sources.sort_by_key(|node| !core.links.peer_online(*node));
    rebuild_on(Some((core, integrity)), &*core.source, &integrity.transport, group, &sources)
        .await?;
    let shards = registry.placements().filter(|it| it.replicas.contains(&core.node)).count();
    let opened =
        open_group(&core.host, &*core.source, group, shards).await.map_err(io::Error::other)?;
    if group == GroupId::META {
        *core.meta.write() = (opened.clone(), opened.listen());
    }
    opened.keep_history(registry.keeps_history());
    integrity.repairs.fetch_add(1, Ordering::Relaxed);
    Ok(())
}

/// Replaces the state of a closed replica with a snapshot from the first of `nodes` that provides
/// one. A running node does this itself; call it if the meta group is damaged before
/// [`OpenNode::open`](crate::compose::OpenNode::open), once the transport can reach the peers.
///
/// # Errors
/// Says why no node provided a snapshot, or why it could not be installed. The damaged files stay.
pub async fn rebuild_state(
    source: &dyn GroupSource,
    transport: &Arc<dyn Transport>,
    group: GroupId,
    nodes: &[NodeId],
) -> io::Result<()> {
    rebuild_on(None, source, transport, group, nodes).await
}

/// Returns whether a state that was marked as damaged reads correctly now, and can be opened.
pub(crate) async fn clear_passed_damage(dir: PathBuf, group: GroupId, log: &dyn GroupLog) -> bool {
    let purged = log.state().purged.map(|(index, _)| index);
    let clear = move || state::clear_passed_damage(&dir, group, purged);
    matches!(runtime::spawn_blocking(clear).await, Ok(Ok(true)))
}

/// With a `core`, the download yields to clients and reports its progress.
async fn rebuild_on(
    running: Option<(&Core, &IntegrityState)>,
    source: &dyn GroupSource,
    transport: &Arc<dyn Transport>,
    group: GroupId,
    nodes: &[NodeId],
) -> io::Result<()> {
    let Err(error) = download(running, source, transport, group, nodes).await else {
        return Ok(());
    };
    if error.to_string() == DISPUTED {
        return Err(error);
    }
    // The error advises a restore, so the damage must be certain.
    let last = running.and_then(|(_, integrity)| integrity.rechecks.lock().get(&group).copied());
    let is_due = last.is_none_or(|(ended, took)| runtime::elapsed(ended) >= RECHECK_PAUSES * took);
    let Some((log, dir)) = source.files(group).await.filter(|_| is_due) else { return Err(error) };
    let began = runtime::now();
    let is_intact = clear_passed_damage(dir, group, &*log).await;
    if let Some((_, integrity)) = running {
        integrity.rechecks.lock().insert(group, (runtime::now(), runtime::elapsed(began)));
    }
    if is_intact { Ok(()) } else { Err(error) }
}

async fn download(
    running: Option<(&Core, &IntegrityState)>,
    source: &dyn GroupSource,
    transport: &Arc<dyn Transport>,
    group: GroupId,
    nodes: &[NodeId],
) -> io::Result<()> {
    if nodes.is_empty() {
        return Err(io::Error::other(NO_OTHER_REPLICA));
    }
    let files = source.files(group).await;
    let (log, dir) = files.ok_or_else(|| io::Error::other("this node cannot rebuild a state"))?;
    if log.vote().is_none() {
        return Err(io::Error::other(LOST_LOG));
    }
    let begin =
        move || StateRebuild::begin(&dir, group).map(|begun| (begun, has_data(&dir, group)));
    let (rebuild, has_data) = runtime::spawn_blocking(begin).await??;
    if rebuild.is_disputed() {
        return Err(io::Error::other(DISPUTED));
    }
    let fetch = SnapshotFetch::new(transport.clone(), group, log, rebuild.snapshot_path());
    let fetch = Arc::new(
        running.iter().map(|(core, _)| &*core.host).fold(fetch, SnapshotFetch::paced_like),
    );
    if let Some((_, integrity)) = running {
        *integrity.fetch.lock() = Arc::downgrade(&fetch);
    }
    let (mut failures, mut is_disputed) = (Vec::new(), false);
    for node in nodes {
        match fetch_undisputed(&fetch, *node, has_data).await {
            Err(error) => failures.push(format!("from node {node}: {error}")),
            Ok(false) => is_disputed = true,
            Ok(true) => {
                runtime::spawn_background(move || rebuild.install()).await??;
                tracing::info!(%group, from = %node, "a damaged replica is rebuilt");
                return Ok(());
            }
        }
    }
    if is_disputed {
        return Err(io::Error::other(DISPUTED));
    }
    Err(io::Error::other(format!(
        "no replica provides a snapshot ({}); start or reconnect a node that has a sound one, or \
         restore a backup into a new cluster if all are damaged",
        failures.join("; ")
    )))
}

/// False for a state that an operator has moved away, to choose the other side of a dispute.
fn has_data(dir: &Path, group: GroupId) -> bool {
    let position = stored_position(dir, group).map(|stored| stored?.applied.position);
    !matches!(position, Ok(None))
}

/// Downloads a snapshot. Returns `false` if it would replace data during a dispute.
async fn fetch_undisputed(fetch: &SnapshotFetch, node: NodeId, has_data: bool) -> io::Result<bool> {
    if has_data && fetch.is_disputed_on(node).await? {
        return Ok(false);
    }
    fetch.from_node(node).await?;
    Ok(!(has_data && fetch.is_disputed_on(node).await?))
}
