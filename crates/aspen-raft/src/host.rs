//! Host of a node's replicas, one per group.

#[cfg(all(test, not(madsim)))]
pub(crate) mod tests;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use aspen_core::request::health::Ailment;
use aspen_core::request::integrity::Quarantine;
use aspen_core::{
    GroupId, KeyValueStore, NodeId, PeerHandler, PeerRejection, PeerRequest, Transport, runtime,
};
use aspen_storage::state::DiskAccount;
use aspen_storage::{GroupLog, StateMachine};
use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use parking_lot::RwLock;

use crate::adapter::entry_memory::EntryMemory;
use crate::error::OpenError;
use crate::group::Group;
use crate::health::timed_log::TimedLog;
use crate::health::vitals::Vitals;
use crate::health::watchdog;
use crate::host_metrics::{HostCounters, HostMetrics};
use crate::leases::homes::{LeaseHomes, SharedLeaseHomes};
use crate::opening::ReplicaBuilder;
use crate::options::RaftOptions;
use crate::peers::heartbeats;
use crate::peers::shared_timer::SharedTimer;
use crate::peers::snapshot_pacing::SnapshotPacing;
use crate::writes::saturation::{self, Saturation};

/// How often a host checks whether a group has failed.
const LOOK_FOR_FAILURES: Duration = Duration::from_secs(1);

/// How long writes in flight may take to finish at shutdown.
const SHUTDOWN_WAIT: Duration = Duration::from_secs(30);

/// Hosts the replicas of one node, each group apart from the others: one that fails stops alone.
pub struct RaftHost {
    node: NodeId,
    transport: Arc<dyn Transport>,
    options: Arc<RaftOptions>,
    timer: SharedTimer,
    lease_homes: SharedLeaseHomes,
    pub(crate) pacing: SnapshotPacing,
    entry_memory: EntryMemory,
    disk_account: Arc<DiskAccount>,
    counters: Arc<HostCounters>,
    pub(crate) vitals: Arc<Vitals>,
    pub(crate) saturation: Arc<Saturation>,
    /// The open ones, by id.
    groups: RwLock<BTreeMap<GroupId, Arc<Group>>>,
    /// Replicas that are closed because their state is damaged.
    quarantined: RwLock<BTreeMap<GroupId, Quarantine>>,
    /// Held while a group opens, so that it opens once.
    opening: tokio::sync::Mutex<()>,
    stopping: AtomicBool,
}

impl RaftHost {
    /// A host without groups. Call it inside the runtime, where it starts tasks.
    pub fn new(node: NodeId, transport: Arc<dyn Transport>, options: RaftOptions) -> Arc<Self> {
        let host = Arc::new(Self {
            node,
            transport,
            vitals: Vitals::new(&options),
            saturation: Arc::default(),
            options: Arc::new(options),
            timer: SharedTimer::start(),
            lease_homes: SharedLeaseHomes::default(),
            pacing: SnapshotPacing::default(),
            entry_memory: EntryMemory::default(),
            disk_account: Arc::default(),
            counters: Arc::default(),
            groups: RwLock::default(),
            quarantined: RwLock::default(),
            opening: tokio::sync::Mutex::default(),
            stopping: AtomicBool::new(false),
        });
        let interval = host.options.heartbeat();
        runtime::spawn(heartbeats::run(Arc::downgrade(&host), host.timer, interval));
        runtime::spawn(watchdog::time_wake_ups(Arc::downgrade(&host), host.timer, interval));
        runtime::spawn(watchdog::run(Arc::downgrade(&host), host.timer, interval));
        runtime::spawn(watchdog::watch_majorities(Arc::downgrade(&host), host.timer, interval));
        runtime::spawn(saturation::measure(Arc::downgrade(&host), host.timer, interval));
        host
    }

    /// Opens this node's replica of a group: new, or as it was left.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open_group(
        &self,
        group: GroupId,
        log: Arc<dyn GroupLog>,
        state: Arc<dyn StateMachine>,
    ) -> BoxFuture<'_, Result<Arc<Group>, OpenError>> {
        Box::pin(self.open(group, log, state))
    }

    async fn open(
        &self,
        group: GroupId,
        log: Arc<dyn GroupLog>,
        state: Arc<dyn StateMachine>,
    ) -> Result<Arc<Group>, OpenError> {
        self.options.validate()?;
        let _alone = self.opening.lock().await;
        if self.stopping.load(Ordering::Acquire) {
            return Err(OpenError::Stopping);
        }
        if self.group(group).is_some() {
            return Err(OpenError::AlreadyOpen(group));
        }
        state.files().join_account(&self.disk_account);
        let (transport, options) = (self.transport.clone(), self.options.clone());
        let builder = ReplicaBuilder {
            group,
            node: self.node,
            transport,
            options,
            timer: self.timer,
            lease_homes: self.lease_homes.clone(),
            pacing: self.pacing.clone(),
            entry_memory: self.entry_memory.clone(),
            counters: self.counters.clone(),
            vitals: self.vitals.clone(),
            saturation: self.saturation.clone(),
            log: Arc::new(TimedLog { log, group, vitals: self.vitals.clone() }),
            state,
        };
        let opened = builder.open().await?;
        self.groups.write().insert(group, opened.clone());
        self.end_quarantine(group);
        Ok(opened)
    }

    /// Limits the log entries that all groups together cache or read ahead, in bytes. By default,
    /// only each group has a limit.
    #[doc(hidden)]
    pub fn limit_entry_memory(&self, bytes_max: usize) {
        self.entry_memory.set_limit(bytes_max);
    }

    /// Makes snapshot transfers yield to a store's clients. Only the first call has an effect.
    #[doc(hidden)]
    pub fn yield_to(&self, store: Weak<dyn KeyValueStore>) {
        let _ = self.pacing.0.set(store);
    }

    /// Says where leases end whose keys are in several groups. Without it, each group ends its own;
    /// once `homes` is dropped, none ends any. Further calls change nothing.
    #[doc(hidden)]
    pub fn set_lease_homes(&self, homes: Weak<dyn LeaseHomes>) {
        let _ = self.lease_homes.set(homes);
    }

    /// The node whose replicas these are.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Returns the options of its groups.
    pub fn options(&self) -> &RaftOptions {
        &self.options
    }

    /// An open group.
    pub fn group(&self, id: GroupId) -> Option<Arc<Group>> {
        self.groups.read().get(&id).cloned()
    }

    /// All open groups, by id.
    pub fn groups(&self) -> Vec<Arc<Group>> {
        self.groups.read().values().cloned().collect()
    }

    /// Records that a replica is damaged, or updates the record. It lasts until the group is opened
    /// again. The caller closes the group.
    #[doc(hidden)]
    pub fn quarantine(&self, quarantine: Quarantine) {
        self.quarantined.write().insert(quarantine.group, quarantine);
    }

    /// Forgets the quarantine of a replica that is not needed any more.
    #[doc(hidden)]
    pub fn end_quarantine(&self, group: GroupId) {
        self.quarantined.write().remove(&group);
    }

    /// Returns the quarantine of a replica, if it is damaged.
    pub fn quarantine_of(&self, group: GroupId) -> Option<Quarantine> {
        self.quarantined.read().get(&group).cloned()
    }

    /// Returns the damaged replicas, by group.
    pub fn quarantined(&self) -> Vec<Quarantine> {
        self.quarantined.read().values().cloned().collect()
    }

    /// Returns what is wrong with this node's storage or scheduling. It never waits for the disk.
    pub fn ailments(&self) -> Vec<Ailment> {
        let mut ailments = self.vitals.ailments();
        let groups = self.groups();
        ailments.extend(groups.iter().find_map(|group| group.replica.lag_ailment()));
        ailments.extend(groups.iter().find_map(|group| group.snapshots.ailment(group.id())));
        ailments.extend(self.counters.slowdowns.ailment());
        ailments
    }

    /// Returns how long this node's syncs take or its timers are late, if it has been slow a while.
    pub fn slowness(&self) -> Option<std::time::Duration> {
        self.vitals.slowness()
    }

    /// Returns how long a log entry waits for the CPU. It is zero unless the node is short of CPU
    /// time.
    #[doc(hidden)]
    pub fn write_pacing(&self) -> Duration {
        self.saturation.shortage().map_or(Duration::ZERO, |it| it.entry_wait)
    }

    /// Says whether the disk is too full for puts. If so, nodes with room get the leadership.
    pub fn set_disk_full(&self, is_full: bool) {
        self.vitals.is_disk_full.store(is_full, Ordering::Relaxed);
    }

    /// Returns the account of disk space that the states of all groups share.
    #[doc(hidden)]
    pub fn disk_account(&self) -> Arc<DiskAccount> {
        self.disk_account.clone()
    }

    /// Says how much disk space is free. Logs are kept shorter as it runs out.
    #[doc(hidden)]
    pub fn set_disk_room(&self, bytes: u64) {
        self.vitals.space.set_room(bytes);
    }

    /// What its replicas have done, those of all groups together.
    pub fn host_metrics(&self) -> HostMetrics {
        self.counters.snapshot()
    }

    /// Waits until a group has stopped because its log, its state machine or consensus failed;
    /// returns its id. It serves again once it is closed and opened again. A replica whose state is
    /// damaged does not count, because opening it again would not help.
    pub async fn failed(&self) -> GroupId {
        loop {
            let groups = self.groups();
            let mut sound =
                groups.iter().filter(|group| group.state().integrity().damage().is_none());
            let stopped = sound.find(|group| group.replica.has_stopped());
            if let Some(group) = stopped {
                return group.id();
            }
            runtime::sleep(LOOK_FOR_FAILURES).await;
        }
    }

    /// Stops one group and forgets it: a replica that was removed from its group, or that failed.
    /// Its log and state machine stay open: whoever opened them closes them.
    pub fn close_group(&self, id: GroupId) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let _alone = self.opening.lock().await;
            let group = self.groups.write().remove(&id);
            if let Some(group) = group {
                group.stop(SHUTDOWN_WAIT).await;
            }
        })
    }

    /// Refuses new writes, waits up to 30 s for those in flight, and stops every group. The logs
    /// and state machines stay open: whoever opened them closes them.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.stopping.store(true, Ordering::Release);
            let _alone = self.opening.lock().await;
            let groups = std::mem::take(&mut *self.groups.write());
            join_all(groups.values().map(|group| group.stop(SHUTDOWN_WAIT))).await;
        })
    }
}

impl std::fmt::Debug for RaftHost {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RaftHost").field("node", &self.node).finish_non_exhaustive()
    }
}

#[async_trait]
impl PeerHandler for RaftHost {
    async fn handle(&self, from: NodeId, request: PeerRequest) -> Result<Bytes, PeerRejection> {
        let Some(group) = self.group(request.group) else {
            let quarantine = self.quarantine_of(request.group);
            let quarantine = quarantine.ok_or(PeerRejection::NoSuchGroup(request.group))?;
            return crate::peers::requests::handle_quarantined(quarantine.reason, &request);
        };
        crate::peers::requests::handle(&group, from, request).await
    }
}
