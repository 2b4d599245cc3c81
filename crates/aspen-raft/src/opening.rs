//! Start of a group's replica from its stored state.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use aspen_core::{GroupId, NodeId, Transport, runtime};
use aspen_storage::{GroupLog, StateMachine};
use tokio::sync::Notify;

use crate::adapter::durability::Durability;
use crate::adapter::entry_memory::EntryMemory;
use crate::adapter::log::LogAdapter;
use crate::adapter::log_end::LogEnd;
use crate::adapter::network::PeerFactory;
use crate::adapter::state_machine::StateAdapter;
use crate::adapter::types::Raft;
use crate::error::OpenError;
use crate::group::Group;
use crate::health::vitals::Vitals;
use crate::host_metrics::HostCounters;
use crate::integrity::snapshot_files::SnapshotFiles;
use crate::leases::homes::SharedLeaseHomes;
use crate::options::RaftOptions;
use crate::peers::election_clock::LastHeard;
use crate::peers::log_conflicts::LogConflicts;
use crate::peers::shared_timer::SharedTimer;
use crate::peers::snapshot_pacing::SnapshotPacing;
use crate::peers::watch_interest::WatchInterest;
use crate::reads::sole_member::SharedIndex;
use crate::replica::Replica;
use crate::upkeep::retained_log::RetainedLog;
use crate::writes::applied_index::AppliedIndex;
use crate::writes::saturation::Saturation;

/// What to do about a replica whose log is gone.
const LOST_LOG: &str = "the log has lost its votes and entries; replace this node: remove it from \
                        the cluster and join a new one with a new id";

/// Everything that a replica is opened with.
pub(crate) struct ReplicaBuilder {
    pub(crate) group: GroupId,
    pub(crate) node: NodeId,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) options: Arc<RaftOptions>,
    pub(crate) timer: SharedTimer,
    pub(crate) lease_homes: SharedLeaseHomes,
    pub(crate) pacing: SnapshotPacing,
    pub(crate) entry_memory: EntryMemory,
    pub(crate) counters: Arc<HostCounters>,
    pub(crate) vitals: Arc<Vitals>,
    pub(crate) saturation: Arc<Saturation>,
    pub(crate) log: Arc<dyn GroupLog>,
    pub(crate) state: Arc<dyn StateMachine>,
}

impl ReplicaBuilder {
    /// Opens the replica and starts its tasks.
    pub(crate) async fn open(self) -> Result<Arc<Group>, OpenError> {
        self.check_vote()?;
        let applied = Arc::new(AppliedIndex::default());
        let durability = Arc::new(Durability::default());
        let log_end = Arc::new(LogEnd::new(self.group));
        let watch_interest = Arc::<WatchInterest>::default();
        let retained_log = Arc::<RetainedLog>::default();
        let log_conflicts = Arc::<LogConflicts>::default();
        let peers = PeerFactory {
            node: self.node,
            group: self.group,
            transport: self.transport.clone(),
            options: self.options.clone(),
            watch_interest: watch_interest.clone(),
            retained_log: retained_log.clone(),
            pacing: self.pacing.clone(),
            log_conflicts: log_conflicts.clone(),
            log_end: log_end.clone(),
            acks_by_follower: Arc::default(),
            counters: self.counters.clone(),
            standing: Arc::default(),
        };
        let standing = peers.standing.clone();
        let shared_index = Arc::<SharedIndex>::default();
        let state = StateAdapter::new(self.state.clone(), applied.clone(), self.log.clone())
            .with_counters(self.counters.clone())
            .with_durability(durability.clone())
            .with_vitals(self.vitals.clone(), self.group);
        let (digests, meter, backlog) = (state.digests(), state.meter(), state.backlog());
        let raft = self.build(state, shared_index.clone(), durability.clone(), peers).await?;
        let replica = Arc::new(Replica {
            group: self.group,
            node: self.node,
            raft,
            unsaved_upkeep: Default::default(),
            log: self.log,
            state: self.state,
            applied,
            apply_meter: meter,
            apply_backlog: backlog,
            lag: Arc::default(),
            throttle: Default::default(),
            shared_index,
            fastest_followers: Default::default(),
            durability,
            log_end,
            transport: self.transport,
            options: self.options,
            lease_homes: self.lease_homes,
            counters: self.counters,
            vitals: self.vitals,
            saturation: self.saturation,
            standing,
            led_term: AtomicU64::new(0),
            heard: LastHeard::default(),
            watch_interest,
            retained_log,
            log_conflicts,
            digests,
            snapshot_files: SnapshotFiles::default(),
            leader_commit_end: AtomicU64::new(0),
            lock_contended: Notify::new(),
            prepare_gate: Default::default(),
            leader_changes: Default::default(),
            keeps_history: AtomicBool::new(false),
            stopping: AtomicBool::new(false),
        });
        start(replica, self.timer).await
    }

    /// A replica saves a vote before it applies anything. One that has applied entries and has none
    /// has lost its log, and could vote a second time in a term.
    fn check_vote(&self) -> Result<(), OpenError> {
        match self.log.vote().is_none() && self.state.applied().position.is_some() {
            true => Err(storage_error(self.group, LOST_LOG)),
            false => Ok(()),
        }
    }

    async fn build(
        &self,
        state: StateAdapter,
        shared_index: Arc<SharedIndex>,
        durability: Arc<Durability>,
        peers: PeerFactory,
    ) -> Result<Raft, OpenError> {
        let config = self.options.to_config(&self.group.to_string()).validate();
        let config = config.map_err(|error| storage_error(self.group, error))?;
        let log = LogAdapter::new(self.log.clone(), self.options.entry_cache_bytes);
        let log = log.with_durability(durability).with_shared_index(shared_index);
        let log =
            log.with_end(peers.log_end.clone()).of_node(self.node, self.options.overlap_syncs);
        let log = log.with_acks(peers.acks_by_follower.clone()).with_backlog(state.backlog());
        let log = log.within(&self.entry_memory);
        let holds_off = self.options.silent_start && !runtime::planted("no-silence");
        let log = if holds_off { log } else { log.without_vote_holdoff() };
        let node = self.node.get();
        let raft = Raft::build(node, Arc::new(config), peers, log, state).await;
        raft.map_err(|error| storage_error(self.group, error))
    }
}

/// Starts consensus and the group's tasks.
async fn start(replica: Arc<Replica>, timer: SharedTimer) -> Result<Arc<Group>, OpenError> {
    let raft = &replica.raft;
    raft.runtime_config().elect(false);
    raft.run();
    let node = replica.node.get();
    let voters = raft.with_raft_state(|state| {
        state.membership_state.effective().voter_ids().collect::<Vec<u64>>()
    });
    let voters = voters.await.map_err(|error| storage_error(replica.group, error))?;
    if voters == [node] {
        // Nobody else could lead: waiting for an election timeout would only delay the start.
        let elected = raft.trigger().elect(false).await;
        elected.map_err(|error| storage_error(replica.group, error))?;
    }
    raft.runtime_config().elect(true);
    let group = Arc::new(Group::new(replica));
    runtime::spawn(crate::upkeep::maintenance::run(Arc::downgrade(&group), timer));
    Ok(group)
}

fn storage_error(group: GroupId, error: impl ToString) -> OpenError {
    OpenError::Storage { group, detail: error.to_string() }
}
