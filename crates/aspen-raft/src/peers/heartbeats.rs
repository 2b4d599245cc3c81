//! Heartbeats of all groups that a node leads, sent together.
//!
//! A heartbeat is a few bytes; what it costs is the message. openraft's own heartbeats run on a
//! timer per group, so a node with many groups would send them one by one all the time. Sent
//! together, those for the same node share a message, and so do the answers. Groups that are
//! written to are left out.

use std::sync::Weak;
use std::time::Duration;

use aspen_core::runtime;
use futures_util::future::join_all;

use crate::host::RaftHost;
use crate::metrics::is_heard_by_all;
use crate::peers::election_clock::tick_if_needed;
use crate::peers::shared_timer::SharedTimer;
use crate::replica::Replica;

/// Sends heartbeats for every group that this node leads, pauses the election clocks that need not
/// tick, and counts changes of leader, until the host is dropped.
pub(crate) async fn run(host: Weak<RaftHost>, timer: SharedTimer, interval: Duration) {
    loop {
        runtime::sleep_until(timer.next_tick(interval)).await;
        let Some(host) = host.upgrade() else { return };
        let groups = host.groups();
        for group in &groups {
            tick_if_needed(&group.replica);
            group.replica.observe_leader();
            group.leases.tick();
        }
        let due = groups.into_iter().filter(|group| needs_heartbeat(&group.replica, interval));
        let heartbeats = due.map(|group| async move {
            // A group that has stopped needs none.
            let _ = group.replica.raft.trigger().heartbeat().await;
        });
        // A group that is stuck must not hold up the others' heartbeats.
        let _ = runtime::timeout(interval / 2, join_all(heartbeats)).await;
    }
}

/// Whether this replica leads, and some follower's last answer could be older than a lease before
/// the next heartbeat is answered, which may take half an interval. Entries do the same as a
/// heartbeat, so a group that is written to needs none.
fn needs_heartbeat(replica: &Replica, interval: Duration) -> bool {
    let fresh = replica.options.lease().saturating_sub(interval * 3 / 2).min(interval);
    replica.is_leader() && !replica.with_metrics(|metrics| is_heard_by_all(metrics, fresh))
}
