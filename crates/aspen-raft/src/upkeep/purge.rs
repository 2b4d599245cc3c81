//! Purging of log entries that the durable state covers.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use aspen_core::{LogIndex, runtime};
use aspen_storage::StateError;

use crate::group::wait_metrics;
use crate::replica::Replica;

/// How long the caller waits for a flush of the state before it goes on with other things.
const FLUSH_WAIT: Duration = Duration::from_secs(60);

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
    let (len_bytes, kept) = (replica.log.state().len_bytes, replica.options.log_bytes_kept);
    if len_bytes <= kept || replica.state.is_disputed() {
        return Ok(());
    }
    let Some(target) = purge_target(replica).and_then(|target| limit_to_unneeded(replica, target))
    else {
        return Ok(());
    };
    if len_bytes > kept.saturating_mul(2) {
        return purge(replica, target, true).await;
    }
    let flushed = replica.state.flushed().position.map(|position| position.index);
    let purged = replica.log.state().purged.map(|(index, _)| index);
    match flushed.map(|flushed| flushed.min(target)) {
        Some(upto) if Some(upto) > purged => purge(replica, upto, false).await,
        _ => Ok(()),
    }
}

/// Three quarters of what is applied; the rest saves followers that lag a little from a snapshot.
fn purge_target(replica: &Replica) -> Option<LogIndex> {
    let applied = replica.state.applied().position?.index.get();
    let first = replica.log.state().purged.map_or(0, |(index, _)| index.get() + 1);
    let count = (applied + 1).checked_sub(first)?;
    let gone = count - count / 4;
    (gone > 0).then(|| LogIndex::new(first + gone - 1))
}

/// Limits a purge to what no member needs that is catching up after a snapshot. Nothing is retained
/// for them beyond [`RaftOptions::log_bytes_for_members`].
///
/// [`RaftOptions::log_bytes_for_members`]: crate::options::RaftOptions::log_bytes_for_members
fn limit_to_unneeded(replica: &Replica, target: LogIndex) -> Option<LogIndex> {
    let (len_bytes, max) = (replica.log.state().len_bytes, replica.options.log_bytes_for_members());
    replica.retained_log.is_half_full.store(len_bytes > max / 2, Relaxed);
    let Some(covered) = replica.retained_log.covered_by_all(&replica.metrics()) else {
        return Some(target);
    };
    if len_bytes > max {
        let members = replica.retained_log.release();
        tracing::warn!(
            group = %replica.group, ?members, len_bytes, max,
            "members do not catch up: the log that they need is being purged, and they will be \
             sent another snapshot; reduce writes for a while, or give them a faster network or \
             disk"
        );
        return Some(target);
    }
    covered.map(|covered| covered.min(target))
}

/// Makes everything applied durable and purges the log up to there.
pub(crate) async fn shorten_log(replica: &Replica) -> Result<(), PurgeError> {
    match replica.state.applied().position {
        Some(_) if replica.state.is_disputed() => Err(PurgeError::Disputed),
        Some(position) => purge(replica, position.index, true).await,
        None => Ok(()),
    }
}

/// Purges the log up to `upto`, once openraft knows that the durable state covers it. With `flush`
/// the state is flushed first if need be.
///
/// On a leader openraft may purge a little later: entries that a follower is being sent stay until
/// it has them or until it turns out to be unreachable.
async fn purge(replica: &Replica, upto: LogIndex, flush: bool) -> Result<(), PurgeError> {
    if replica.metrics().snapshot < Some(upto) {
        if flush {
            // Here, not in openraft, which would stop the replica after a failed flush.
            let flushed = runtime::timeout(FLUSH_WAIT, replica.state.flush()).await;
            flushed.map_err(|_| PurgeError::NotFlushed)??;
        }
        replica.raft.trigger().snapshot().await.map_err(stopped)?;
        let flushed = wait_metrics(replica, FLUSH_WAIT, |metrics| metrics.snapshot >= Some(upto));
        flushed.await.map_err(|_| PurgeError::NotFlushed)?;
    }
    replica.raft.trigger().purge_log(upto.get()).await.map_err(stopped)
}

fn stopped(error: impl ToString) -> PurgeError {
    PurgeError::Stopped(error.to_string())
}
