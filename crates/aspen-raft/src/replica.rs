//! State that all parts of a group's replica share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use aspen_core::request::health::Ailment;
use aspen_core::upkeep::UpkeepRecord;
use aspen_core::{
    GroupId, GroupMetrics, GroupRole, NodeId, NodeRecord, NotLeader, ReadError, Transport, runtime,
};
use aspen_storage::{GroupLog, StateMachine};
use futures_util::FutureExt;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant, RaftMetrics};
use tokio::sync::Notify;

use crate::adapter::apply_backlog::ApplyBacklog;
use crate::adapter::durability::Durability;
use crate::adapter::log_end::LogEnd;
use crate::adapter::types::{Member, Raft, TypeConfig};
use crate::flow::apply_meter::ApplyMeter;
use crate::flow::lag::Lag;
use crate::flow::throttle::WriteThrottle;
use crate::health::standing::Standing;
use crate::health::vitals::{Io, Vitals};
use crate::host_metrics::HostCounters;
use crate::integrity::digest_round::DigestRounds;
use crate::integrity::snapshot_files::SnapshotFiles;
use crate::leases::homes::{LeaseHomes, SharedLeaseHomes};
use crate::metrics::{group_metrics, is_sole_voter, role};
use crate::options::RaftOptions;
use crate::peers::election_clock::LastHeard;
use crate::peers::log_conflicts::LogConflicts;
use crate::peers::message_checks::KnownCommit;
use crate::peers::watch_interest::WatchInterest;
use crate::reads::leadership::FastestFollowers;
use crate::reads::prepare_gate::PrepareGate;
use crate::reads::sole_member::SharedIndex;
use crate::upkeep::retained_log::RetainedLog;
use crate::writes::applied_index::AppliedIndex;
use crate::writes::saturation::Saturation;

/// The apply lag from which a replica would make a poor leader.
const FAR_BEHIND: Duration = Duration::from_secs(1);

/// One replica of one group: its consensus, log and state.
pub(crate) struct Replica {
    pub(crate) group: GroupId,
    pub(crate) node: NodeId,
    pub(crate) raft: Raft,
    pub(crate) log: Arc<dyn GroupLog>,
    pub(crate) state: Arc<dyn StateMachine>,
    pub(crate) applied: Arc<AppliedIndex>,
    pub(crate) apply_meter: Arc<ApplyMeter>,
    pub(crate) apply_backlog: Arc<ApplyBacklog>,
    pub(crate) lag: Arc<parking_lot::Mutex<Lag>>,
    pub(crate) throttle: WriteThrottle,
    pub(crate) shared_index: Arc<SharedIndex>,
    pub(crate) fastest_followers: FastestFollowers,
    pub(crate) durability: Arc<Durability>,
    pub(crate) log_end: Arc<LogEnd>,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) options: Arc<RaftOptions>,
    pub(crate) lease_homes: SharedLeaseHomes,
    pub(crate) counters: Arc<HostCounters>,
    pub(crate) vitals: Arc<Vitals>,
    pub(crate) saturation: Arc<Saturation>,
    pub(crate) standing: Arc<Standing>,
    /// The last term in which [`Replica::observe_leader`] has seen a leader; 0 for none.
    pub(crate) led_term: AtomicU64,
    pub(crate) heard: LastHeard,
    pub(crate) watch_interest: Arc<WatchInterest>,
    pub(crate) retained_log: Arc<RetainedLog>,
    pub(crate) log_conflicts: Arc<LogConflicts>,
    pub(crate) digests: Arc<DigestRounds>,
    /// For a state machine that stores none.
    pub(crate) unsaved_upkeep: UpkeepRecord,
    pub(crate) snapshot_files: SnapshotFiles,
    /// The index after the last committed entry that the leader has reported; this replica may lack
    /// some of them.
    pub(crate) leader_commit_end: AtomicU64,
    /// Notified when a request meets a transaction lock: a deferred finish is proposed at once.
    pub(crate) lock_contended: Notify,
    pub(crate) prepare_gate: PrepareGate,
    /// History is not compacted by its age.
    pub(crate) keeps_history: AtomicBool,
    pub(crate) leader_changes: AtomicU64,
    pub(crate) stopping: AtomicBool,
}

impl Replica {
    pub(crate) fn homes(&self) -> Option<Arc<dyn LeaseHomes>> {
        self.lease_homes.get()?.upgrade()
    }

    pub(crate) fn is_upgrade_finished(&self) -> bool {
        self.homes().is_some_and(|homes| homes.is_upgrade_finished())
    }

    pub(crate) fn upkeep(&self) -> &UpkeepRecord {
        self.state.files().upkeep().unwrap_or(&self.unsaved_upkeep)
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.raft.is_leader() && self.successor().is_none()
    }

    /// The node to which this replica has handed over, while consensus still has it as the leader.
    fn successor(&self) -> Option<u64> {
        let led_term = |metrics: &RaftMetrics<TypeConfig>| {
            metrics.state.is_leader().then_some(metrics.current_term)
        };
        self.standing.successor_in(|| self.with_metrics(led_term))
    }

    /// Fails if this replica's storage has stalled and it does not lead, so that its clients go
    /// elsewhere. A leader keeps trying until it has handed over.
    pub(crate) fn check_storage(&self) -> Result<(), ReadError> {
        let detail = match self.vitals.blocking(self.group, self.vitals.stall_time) {
            Some(pending) if !self.is_leader() => pending.ailment().detail,
            _ => return Ok(()),
        };
        Err(ReadError::Unavailable(format!("node {}: {detail}", self.node)))
    }

    /// Returns how long the oldest entry that another leader has committed has waited for `apply`.
    pub(crate) fn apply_lag(&self) -> Duration {
        self.lag.lock().of_apply(self.applied.end(), runtime::now())
    }

    /// Returns how long this replica has lacked a committed entry, in its log or in its state.
    pub(crate) fn read_lag(&self) -> Duration {
        let log_lag = self.lag.lock().of_log(runtime::now());
        log_lag.max(self.apply_lag())
    }

    /// Returns whether this replica, as a new leader, would keep clients waiting for its backlog.
    pub(crate) fn is_far_behind(&self) -> bool {
        self.apply_lag() >= FAR_BEHIND
    }

    /// Describes an apply lag that is as long as a stall, unless a stall explains it.
    pub(crate) fn lag_ailment(&self) -> Option<Ailment> {
        let (lag, stall_time) = (self.apply_lag(), self.vitals.stall_time);
        (lag >= stall_time && self.vitals.blocking(self.group, stall_time).is_none()).then(|| {
            let detail = format!("it is {} ms behind in applying {}", lag.as_millis(), self.group);
            Ailment::new(Ailment::APPLY_LAG, false, detail)
        })
    }

    /// Runs a read of the state that should be short, so that the node notices if it hangs.
    pub(crate) fn timed_read<T>(&self, read: impl Future<Output = T>) -> impl Future<Output = T> {
        self.vitals.time(Io::Read, self.group, read)
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// Whether consensus has stopped here, on request or by a failure.
    pub(crate) fn has_stopped(&self) -> bool {
        self.with_metrics(|metrics| role(metrics) == GroupRole::Stopped) || self.has_panicked()
    }

    /// Whether openraft's task has panicked: its metrics then keep their last values.
    fn has_panicked(&self) -> bool {
        let mut metrics = self.raft.metrics();
        drop(metrics.borrow_and_update());
        matches!(metrics.changed().now_or_never(), Some(Err(_)))
    }

    /// Reads openraft's metrics without copying them.
    pub(crate) fn with_metrics<T>(&self, look: impl FnOnce(&RaftMetrics<TypeConfig>) -> T) -> T {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        look(&metrics)
    }

    pub(crate) fn metrics(&self) -> GroupMetrics {
        let revision = self.state.revision();
        let metrics = self.with_metrics(|metrics| group_metrics(self.group, revision, metrics));
        if self.has_panicked() {
            GroupMetrics { role: GroupRole::Stopped, leader: None, ..metrics }
        } else if self.successor().is_some() {
            GroupMetrics { role: GroupRole::Follower, leader: None, ..metrics }
        } else {
            metrics
        }
    }

    /// Whether a proposal could be committed: within the given time a majority has answered this
    /// replica, if it leads, or else it has heard from its leader.
    pub(crate) fn hears_majority(&self, within: Duration) -> bool {
        if !self.is_leader() {
            return self.heard.is_within(within);
        }
        self.with_metrics(|metrics| {
            is_sole_voter(metrics)
                || metrics.last_quorum_acked.is_some_and(|at| at.elapsed() <= within)
        })
    }

    /// The vote and the commit that peers' messages are checked against; either may have advanced
    /// since.
    pub(crate) fn known_commit(&self) -> KnownCommit {
        self.with_metrics(|metrics| KnownCommit {
            vote: metrics.vote,
            committed: metrics.local_committed,
        })
    }

    pub(crate) fn leader(&self) -> Option<NodeId> {
        let leader = self.with_metrics(|metrics| metrics.current_leader.map(NodeId::new));
        leader.filter(|_| self.successor().is_none())
    }

    /// Counts a change of leader since the last call. The first leader after the replica was opened
    /// is no change.
    pub(crate) fn observe_leader(&self) {
        let term = self.with_metrics(|it| it.current_leader.map(|_| it.current_term));
        let Some(term) = term else { return };
        let before = self.led_term.swap(term, Ordering::Relaxed);
        if before != 0 && before != term {
            self.counters.count_leader_change();
            self.leader_changes.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The records of the members that `wanted` selects, by id.
    pub(crate) fn members(&self, wanted: impl Fn(NodeId) -> bool) -> Vec<NodeRecord> {
        self.with_metrics(|metrics| {
            let nodes = metrics.membership_config.membership().nodes();
            let wanted = nodes.filter(|(id, _)| wanted(NodeId::new(**id)));
            wanted.map(|(_, member)| member.0.clone()).collect()
        })
    }

    /// The error of a replica that does not lead: the leader, and its address.
    pub(crate) fn not_leader(&self) -> NotLeader {
        let successor = self.successor();
        self.with_metrics(|metrics| {
            let membership = metrics.membership_config.membership();
            let leader = successor.or(metrics.current_leader);
            self.redirect(leader, leader.and_then(|id| membership.get_node(&id)))
        })
    }

    /// The error that redirects to a node.
    pub(crate) fn redirect(&self, leader: Option<u64>, member: Option<&Member>) -> NotLeader {
        // A replica that just lost or has not yet won leadership would point to itself.
        let leader = leader.filter(|id| *id != self.node.get());
        let address = leader.and(member).map(|Member(at)| (at.endpoint, at.addresses.clone()));
        NotLeader { group: self.group, leader: leader.map(NodeId::new), address }
    }
}
