//! A follower's side of flow control: it reports how fast it can apply, and bounds its backlog.
//!
//! A follower that keeps up sends nothing. Neither does one that is sick or still catching up, so
//! its leader never waits for it.

use std::time::Duration;

use aspen_core::{Lane, NodeId, PeerRejection, PeerRequest, runtime};

use crate::options::UNAPPLIED_ENTRIES_MAX;
use crate::peers::message::{self, MessageKind};
use crate::replica::Replica;

/// The apply lag at which a follower settles if it is the slowest replica.
const TARGET_LAG: Duration = Duration::from_millis(250);

/// The smallest share of its speed that a follower asks for. The rest works off its backlog.
const SPEED_SHARE_MIN: f64 = 0.7;

/// How many unapplied entries a follower accepts while its storage has stalled.
const STALLED_ENTRIES_MAX: u64 = 2_048;

/// Waits briefly for room for more entries. If there is none, the leader keeps them.
pub(crate) async fn admit(replica: &Replica) -> Result<(), PeerRejection> {
    if !is_backlog_full(replica) {
        return Ok(());
    }
    let room = async {
        loop {
            let next = replica.applied.end();
            if !is_backlog_full(replica) {
                return;
            }
            replica.applied.wait_for(next).await;
        }
    };
    let waited = runtime::timeout(replica.options.append_timeout() / 4, room).await;
    waited.map_err(|_| PeerRejection::Unavailable("its apply backlog is full".to_owned()))
}

fn is_backlog_full(replica: &Replica) -> bool {
    if !replica.is_far_behind() {
        return false;
    }
    let (log, end) = (replica.log.state(), replica.log_end.get());
    let stored = end.saturating_sub(log.purged.map_or(0, |(index, _)| index.get() + 1));
    let unapplied = end.saturating_sub(replica.applied.end());
    let estimated_bytes = (log.len_bytes / stored.max(1)).saturating_mul(unapplied);
    unapplied > UNAPPLIED_ENTRIES_MAX
        || estimated_bytes > replica.options.log_bytes_for_members()
        || (unapplied > STALLED_ENTRIES_MAX && replica.check_storage().is_err())
}

/// Records an append from the current leader. `matched_end` is `None` after a conflict.
pub(crate) fn appended(
    replica: &Replica,
    leader: NodeId,
    commit_end: u64,
    matched_end: Option<u64>,
) {
    let report = {
        let (mut lag, now) = (replica.lag.lock(), runtime::now());
        lag.observe_log(replica.log_end.get(), commit_end, now);
        if let Some(matched_end) = matched_end {
            lag.commit(commit_end.min(matched_end), now);
        }
        lag.take_report(replica.applied.end(), now)
    };
    if let Some(lag) = report
        && let Some(speed) = replica.apply_meter.speed()
        && !replica.vitals.is_ailing()
    {
        // Aims to reach the target in a second.
        let share = 1.0 + TARGET_LAG.as_secs_f64() - lag.as_secs_f64();
        report_rate(replica, leader, (speed * share.max(SPEED_SHARE_MIN)) as u64);
    }
}

fn report_rate(replica: &Replica, leader: NodeId, bytes_per_s: u64) {
    let Ok(payload) = message::encode(&bytes_per_s) else { return };
    let request = PeerRequest { group: replica.group, kind: MessageKind::ApplyRate as u8, payload };
    let (transport, timeout) = (replica.transport.clone(), replica.options.vote_timeout());
    // If this is lost, the next report follows soon.
    runtime::spawn(async move { transport.call(leader, Lane::Consensus, request, timeout).await });
}
