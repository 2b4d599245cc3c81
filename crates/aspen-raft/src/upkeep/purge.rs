//! Purging of log entries that the durable state covers.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use aspen_core::{GroupMetrics, LogIndex, NodeId, runtime};
use aspen_storage::StateError;

use crate::group::wait_metrics;
use crate::metrics::heard;
use crate::replica::Replica;

/// How long the caller waits for a flush of the state before it goes on with other things.
const FLUSH_WAIT: Duration = Duration::from_secs(60);

/// How long the log is retained for a member that does not respond.
const ABSENCE_MAX: Duration = Duration::from_secs(600);

/// A log that could not be shortened now.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum PurgeError {
    #[error("the state was not flushed in time")]
    NotFlushed,
    #[error("the group is disputed, so its log is kept for the replicas that lag")]
    Disputed,
    #[error(transparent)]
    State(#[from] StateError),
    #[error("consensus has stopped: {0}")]
    Stopped(String),
}

/// Keeps a log that has grown too long within its bounds.
///
/// Up to twice [`RaftOptions::log_bytes_kept`] it waits for the state machine to flush on its own
/// schedule, in the large transactions that suit it; beyond that it has the state flushed.
///
/// [`RaftOptions::log_bytes_kept`]: crate::options::RaftOptions::log_bytes_kept
pub(crate) async fn keep_log_short(replica: &Replica) -> Result<(), PurgeError> {
    let len_bytes = replica.log.state().len_bytes;
    let kept = replica.options.log_bytes_kept.min(replica.vitals.space.log_bytes_max() / 8);
    let is_half_full = len_bytes > retained_bytes_max(replica) / 2;
    replica.retained_log.is_half_full.store(is_half_full, Relaxed);
    if len_bytes <= kept || replica.state.integrity().is_disputed() {
        return Ok(());
    }
    let mut target = purge_target(replica).and_then(|target| limit_to_unneeded(replica, target));
    if len_bytes <= kept.saturating_mul(2) {
        target = target.min(flushed_index(replica));
    }
    let purged = replica.log.state().purged.map(|(index, _)| index);
    let Some(target) = target.filter(|_| target > purged) else { return Ok(()) };
    cover(replica, target).await?;
    // A snapshot transfer may have begun during the flush.
    let Some(upto) = limit_to_unneeded(replica, target) else { return Ok(()) };
    debug_assert!(upto <= target, "the purge goes beyond the durable state");
    if is_over_limit(replica) {
        give_up_on_members(replica, upto);
    }
    purge(replica, upto).await
}

fn flushed_index(replica: &Replica) -> Option<LogIndex> {
    replica.state.flushed().position.map(|position| position.index)
}

/// Three quarters of what is applied; the rest saves followers that lag a little from a snapshot.
fn purge_target(replica: &Replica) -> Option<LogIndex> {
    let applied = replica.state.applied().position?.index.get();
    let first = replica.log.state().purged.map_or(0, |(index, _)| index.get() + 1);
    let count = (applied + 1).checked_sub(first)?;
    let gone = count - count / 4;
    (gone > 0).then(|| LogIndex::new(first + gone - 1))
}

/// Returns how long the log may grow for members that lag. A larger state takes longer to send, so
/// more is written meanwhile.
fn retained_bytes_max(replica: &Replica) -> u64 {
    let has_room = !replica.vitals.is_disk_full.load(Relaxed);
    let state_bytes = if has_room { replica.state.size().used_bytes } else { 0 };
    let wanted = replica.options.log_bytes_for_members().max(state_bytes);
    wanted.min(replica.vitals.space.log_bytes_max())
}

fn is_over_limit(replica: &Replica) -> bool {
    replica.log.state().len_bytes > retained_bytes_max(replica)
}

/// Returns the members that can catch up from the log, each with its last entry.
fn members_within_log(metrics: &GroupMetrics) -> impl Iterator<Item = (NodeId, LogIndex)> + '_ {
    let within = metrics.replication.iter().filter(|(_, known)| known.matched >= metrics.purged);
    within.filter_map(|(node, known)| Some((*node, known.matched?)))
}

/// Limits a purge to the entries that no member needs, while the log is within its limit.
fn limit_to_unneeded(replica: &Replica, target: LogIndex) -> Option<LogIndex> {
    if is_over_limit(replica) {
        return Some(target);
    }
    let Replica { log, state, options, retained_log, .. } = replica;
    // An absent member may never return, and a snapshot of a small state is cheaper than the log.
    let absent_bytes_max = options.log_bytes_for_members().min(state.size().used_bytes);
    let awaits_absent = log.state().len_bytes <= absent_bytes_max;
    let silence_max = if awaits_absent { ABSENCE_MAX } else { options.election_time_max() };
    let awaited = replica.with_metrics(|metrics| heard(metrics, silence_max));
    let metrics = replica.metrics();
    let members = members_within_log(&metrics).filter(|(node, _)| awaited.contains(node));
    let unneeded = Some(members.map(|(_, matched)| matched).fold(target, LogIndex::min));
    retained_log.covered_by_all(&metrics).map_or(unneeded, |covered| covered.min(unneeded))
}

/// Stops retaining the log up to `upto`. openraft postpones a purge while a follower is being sent
/// those entries, which a slow one always is, so their streams are interrupted.
fn give_up_on_members(replica: &Replica, upto: LogIndex) {
    let metrics = replica.metrics();
    let behind = members_within_log(&metrics).filter(|(_, matched)| *matched < upto);
    let mut members: BTreeSet<NodeId> = behind.map(|(node, _)| node).collect();
    *replica.retained_log.interrupted.lock() = members.iter().map(|node| (*node, upto)).collect();
    members.extend(replica.retained_log.release(upto));
    if !members.is_empty() {
        tracing::warn!(
            group = %replica.group, ?members, max = retained_bytes_max(replica),
            "members do not catch up: the log that they need is being purged, and they will be \
             sent another snapshot; reduce writes for a while, or give them a faster network or \
             disk"
        );
    }
}

/// Makes everything applied durable and purges the log up to there.
pub(crate) async fn shorten_log(replica: &Replica) -> Result<(), PurgeError> {
    match replica.state.applied().position {
        Some(_) if replica.state.integrity().is_disputed() => Err(PurgeError::Disputed),
        Some(position) => {
            cover(replica, position.index).await?;
            purge(replica, position.index).await
        }
        None => Ok(()),
    }
}

/// Returns once openraft knows that the durable state covers `upto`. Flushes it if need be.
async fn cover(replica: &Replica, upto: LogIndex) -> Result<(), PurgeError> {
    if replica.metrics().snapshot < Some(upto) {
        if flushed_index(replica) < Some(upto) {
            // Here, not in openraft, which would stop the replica after a failed flush.
            let flushed = runtime::timeout(FLUSH_WAIT, replica.state.flush()).await;
            flushed.map_err(|_| PurgeError::NotFlushed)??;
        }
        replica.raft.trigger().snapshot().await.map_err(stopped)?;
        let flushed = wait_metrics(replica, FLUSH_WAIT, |metrics| metrics.snapshot >= Some(upto));
        flushed.await.map_err(|_| PurgeError::NotFlushed)?;
    }
    // A flush into a removed file succeeds, but does not survive a crash.
    let state = replica.state.clone();
    let in_place = runtime::spawn_blocking(move || state.integrity().check_files()).await.flatten();
    in_place.map_err(|error| StateError::Io(error.to_string()))?;
    Ok(())
}

/// On a leader openraft may purge a little later: entries that a follower is being sent stay until
/// it has them or until it turns out to be unreachable.
async fn purge(replica: &Replica, upto: LogIndex) -> Result<(), PurgeError> {
    replica.retained_log.note_purge(upto);
    replica.raft.trigger().purge_log(upto.get()).await.map_err(stopped)
}

fn stopped(error: impl ToString) -> PurgeError {
    PurgeError::Stopped(error.to_string())
}
