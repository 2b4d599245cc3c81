//! Disk space as consensus sees it: this node's, and which of its peers have run out.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use aspen_core::NodeId;
use aspen_core::runtime::{self, Instant};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::standing::silent_members;
use super::survey::{self, Survey};
use crate::reads::leadership::is_quorum;
use crate::replica::Replica;

/// How often a node whose disk is full tells its leaders, and how long they believe it.
const REPORT_EVERY: Duration = Duration::from_secs(1);
const REPORT_LASTS: Duration = Duration::from_secs(4);

/// With less room, leases do not expire: their keys' deletions would take the last of it.
const EXPIRY_ROOM_BYTES: u64 = if cfg!(madsim) { 128 << 10 } else { 12 << 20 };

/// With less room, a second of fast writes could make the logs outgrow their share of it.
const TIGHT_ROOM_BYTES: u64 = 2 << 30;

pub(crate) struct SpaceReports {
    /// This node's free bytes.
    room_bytes: AtomicU64,
    /// Notified by each measurement that finds little room.
    pub(crate) tight: Notify,
    /// The peers whose disks are full, and when they last said so.
    full_peers: Mutex<BTreeMap<NodeId, Instant>>,
    reported: Mutex<Option<Instant>>,
}

impl Default for SpaceReports {
    fn default() -> Self {
        let (tight, full_peers, reported) = Default::default();
        Self { room_bytes: u64::MAX.into(), tight, full_peers, reported }
    }
}

impl SpaceReports {
    pub(crate) fn set_room(&self, bytes: u64) {
        self.room_bytes.store(bytes, Relaxed);
        if bytes < TIGHT_ROOM_BYTES {
            self.tight.notify_waiters();
        }
    }

    /// Returns the room that one group's log may take.
    pub(crate) fn log_bytes_max(&self) -> u64 {
        self.room_bytes.load(Relaxed) / 8
    }

    pub(crate) fn has_room_for_expiry(&self) -> bool {
        self.room_bytes.load(Relaxed) >= EXPIRY_ROOM_BYTES
    }

    pub(super) fn note_peer(&self, node: NodeId, is_full: bool) {
        let mut peers = self.full_peers.lock();
        if is_full {
            peers.insert(node, runtime::now())
        } else {
            peers.remove(&node)
        };
    }

    fn full_peers(&self) -> BTreeSet<NodeId> {
        let mut peers = self.full_peers.lock();
        peers.retain(|_, at| runtime::elapsed(*at) < REPORT_LASTS);
        peers.keys().copied().collect()
    }
}

/// Has the leaders of a node whose disk is full survey it, which is how they learn of that.
pub(super) fn report_if_full(replicas: &[Arc<Replica>]) {
    let Some(vitals) = replicas.first().map(|replica| &replica.vitals) else { return };
    let mut reported = vitals.space.reported.lock();
    let is_due = reported.is_none_or(|at| runtime::elapsed(at) >= REPORT_EVERY);
    if !is_due || !vitals.is_disk_full.load(Relaxed) {
        return;
    }
    *reported = Some(runtime::now());
    let followers = replicas.iter().filter(|replica| !replica.is_leader());
    let by_leader: BTreeMap<_, _> =
        followers.filter_map(|replica| Some((replica.leader()?, replica.clone()))).collect();
    for (leader, replica) in by_leader {
        let survey = Survey { nodes: [replica.node].into(), syncs: false };
        runtime::spawn(async move { survey::ask(&replica, &[leader].into(), &survey).await });
    }
}

/// Returns a follower whose disk is full, if a leader has no quorum without such followers. More
/// puts would then stop them, and with them the deletes that could make room.
pub(crate) fn needed_full_follower(replica: &Replica) -> Option<NodeId> {
    let full = replica.vitals.space.full_peers();
    if full.is_empty() || !replica.is_leader() {
        return None;
    }
    let lost = &full | &silent_members(replica);
    replica.with_metrics(|metrics| {
        let configs = metrics.membership_config.membership().get_joint_config();
        let voters = configs.iter().flatten().copied();
        let others = voters.clone().filter(|voter| !lost.contains(&NodeId::new(*voter))).collect();
        let is_needed = !is_quorum(configs, &others);
        voters.map(NodeId::new).find(|voter| is_needed && full.contains(voter))
    })
}
