//! A node that is open and in no cluster yet, and the parts that it is composed of.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::{GroupId, NodeRecord, Transport};
use aspen_raft::{Group, OpenError, RaftHost, RaftOptions};
use aspen_sharding::placement::Zone;
use aspen_storage::{LogError, RedbLogStore};
use parking_lot::{Mutex, RwLock};

use super::running::Running;
use super::{
    ComposedNode, DiskLimits, DiskProbe, GroupSource, IncarnationGuard, Links, Subsystems,
};
use crate::base::core::Core;
use crate::base::counters::NodeCounters;
use crate::base::group_source::open_group;
use crate::base::peers::directory::Directory;
use crate::base::peers::join::Entry;
use crate::cluster::placement::{PlacementSettings, PlacementState};
use crate::cluster::resize::Resizer;
use crate::cluster::upgrade::{self, UpgradeState};
use crate::disk::guard::DiskGuard;
use crate::replicas::Replicas;
use crate::replicas::health::Health;
use crate::replicas::integrity::{self, IntegrityState};

/// The settings of a composed node.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The settings of consensus.
    pub raft: RaftOptions,
    /// How full its disk may become.
    pub disk: DiskLimits,
    /// The time between two checks of the disk. Shorter catches a fast writer earlier; longer asks
    /// the file system less.
    pub disk_check_every: Duration,
    /// How replicas are placed while this node leads the meta group.
    pub placement: PlacementSettings,
    /// The node's zone; replicas of a shard go to different zones.
    pub zone: Option<Zone>,
}

/// The parts that a node is composed of. The caller closes them.
pub struct Parts {
    /// Its network, which also says which node it is.
    pub links: Arc<dyn Links>,
    /// The transport of the messages of consensus.
    pub transport: Arc<dyn Transport>,
    /// Its log.
    pub log: Arc<RedbLogStore>,
    /// The source of its groups.
    pub source: Arc<dyn GroupSource>,
    /// Tells how full its disk is.
    pub disk: Arc<dyn DiskProbe>,
}

/// A node with its groups open, which is in no cluster yet.
pub struct OpenNode {
    settings: Settings,
    links: Arc<dyn Links>,
    transport: Arc<dyn Transport>,
    log: Arc<RedbLogStore>,
    source: Arc<dyn GroupSource>,
    disk: Arc<dyn DiskProbe>,
    meta: Arc<Group>,
    running: Arc<Running>,
    finish_upgrade_after: Option<Duration>,
    verify_every: Option<Duration>,
    incarnation: Option<Arc<IncarnationGuard>>,
}

impl OpenNode {
    /// Opens the node's replicas: of the meta group, new or as it was left, and of every group that
    /// its log knows.
    ///
    /// # Errors
    /// See [`OpenError`]; what was opened is stopped again.
    pub async fn open(settings: Settings, parts: Parts) -> Result<Self, OpenError> {
        let Parts { links, transport, log, source, disk } = parts;
        let host = RaftHost::new(links.record().id, transport.clone(), settings.raft.clone());
        if let Some(bytes_max) = source.entry_bytes_max() {
            host.limit_entry_memory(bytes_max);
        }
        let running = Arc::new(Running::new(host));
        match open_groups(&running.host, &log, &*source).await {
            Ok(meta) => {
                let finish_upgrade_after = Some(upgrade::FINISH_AFTER_DEFAULT);
                let verify_every = Some(integrity::VERIFY_EVERY_DEFAULT);
                Ok(Self {
                    settings,
                    links,
                    transport,
                    log,
                    source,
                    disk,
                    meta,
                    running,
                    finish_upgrade_after,
                    verify_every,
                    incarnation: None,
                })
            }
            Err(error) => {
                running.stop().await;
                Err(error)
            }
        }
    }

    /// Sets how long after the last member was upgraded the cluster finishes the upgrade: 24 hours
    /// by default, never with `None`. The longest time of any member applies.
    #[must_use]
    pub fn finish_upgrade_after(self, delay: Option<Duration>) -> Self {
        Self { finish_upgrade_after: delay, ..self }
    }

    /// Sets how often the replicas of the groups that this node leads are compared: every 24 hours
    /// by default, never with `None`.
    #[must_use]
    pub fn verify_every(self, period: Option<Duration>) -> Self {
        Self { verify_every: period, ..self }
    }

    /// Sets the guard that is the node's transport. Then call [`ComposedNode::check_incarnation`]
    /// as soon as the node answers its peers.
    #[doc(hidden)]
    #[must_use]
    pub fn guarded_by(self, incarnation: Option<Arc<IncarnationGuard>>) -> Self {
        Self { incarnation, ..self }
    }

    /// Makes it a node of a cluster, for good: its log refuses any other from then on.
    ///
    /// # Errors
    /// When the log cannot be written, or belongs to another cluster or node; the node is stopped.
    pub async fn enter(self, entry: Entry) -> Result<ComposedNode, LogError> {
        let own = self.links.record();
        if let Err(error) = self.log.stamp(entry.cluster, own.id).await {
            self.stop().await;
            return Err(error);
        }
        self.links.set_peers(entry.nodes.clone());
        let running = self.running.clone();
        Ok(ComposedNode::new(self.into_subsystems(&own, entry), running))
    }

    fn into_subsystems(self, own: &NodeRecord, entry: Entry) -> Subsystems {
        let core = Arc::new(Core {
            node: own.id,
            endpoint: own.endpoint,
            cluster: entry.cluster,
            links: self.links,
            host: self.running.host.clone(),
            meta: RwLock::new((self.meta.clone(), self.meta.listen())),
            source: self.source,
            registry: Default::default(),
            counters: NodeCounters::new(&self.log),
            directory: Directory::new(entry.nodes).guarded_by(self.incarnation.clone()),
            incarnation: self.incarnation,
            refusal: Mutex::default(),
            has_left: Default::default(),
            lost_files: Default::default(),
        });
        let guard = Arc::new(DiskGuard::new(self.disk, self.settings.disk, &core.host));
        let replicas = Replicas { watches: Arc::default(), contention: Arc::default() };
        let watches = replicas.watches.clone();
        let health = Arc::new(Health { watches, certificate_problem: Mutex::default() });
        let placement = Arc::new(PlacementState::new(self.settings.placement));
        let resizer = Resizer {
            guard: guard.clone(),
            health: health.clone(),
            placement: placement.clone(),
            history: Duration::from_millis(self.settings.raft.history_ms),
            progress: Default::default(),
            notice: Default::default(),
        };
        core.host.groups().iter().for_each(|group| core.counters.proposals.begin(group.id()));
        Subsystems {
            core,
            audit: Arc::default(),
            backup: Arc::default(),
            cross_shard: Arc::default(),
            gateway: Arc::default(),
            guard,
            health,
            integrity: Arc::new(IntegrityState::new(self.transport, self.verify_every)),
            placement,
            replicas: Arc::new(replicas),
            resizer: Arc::new(resizer),
            upgrade: Arc::new(UpgradeState::new(self.finish_upgrade_after)),
            zone: self.settings.zone,
            disk_check_every: self.settings.disk_check_every,
        }
    }

    /// Stops the groups.
    pub async fn stop(self) {
        self.running.stop().await;
    }

    /// The groups and tasks, which a failed start has to stop.
    #[cfg(not(madsim))]
    pub(crate) fn running(&self) -> Arc<Running> {
        self.running.clone()
    }
}

/// Opens the groups that the log knows; answers the meta group.
async fn open_groups(
    host: &RaftHost,
    log: &RedbLogStore,
    source: &dyn GroupSource,
) -> Result<Arc<Group>, OpenError> {
    let meta = open_group(host, source, GroupId::META, 0).await?;
    let held: Vec<GroupId> = log.groups().into_iter().filter(|id| *id != GroupId::META).collect();
    for group in &held {
        if let Err(error) = open_group(host, source, *group, held.len()).await
            && host.quarantine_of(*group).is_none()
        {
            return Err(error);
        }
    }
    Ok(meta)
}
