//! The state of all subsystems, and the parts of it that the service and each task are given.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aspen_client::Client;
use aspen_core::runtime;
use aspen_sharding::placement::Zone;

use super::PeerSink;
use super::tasks::Tasks;
use crate::base::core::Core;
use crate::base::core::freshness::confirm_on_demand;
use crate::base::registry::etcd::GatewayRecord;
use crate::cluster::membership::{announce, hosting, peers, reconcile};
use crate::cluster::placement::{self, PlacementState};
use crate::cluster::resize::{self, Resizer};
use crate::cluster::upgrade::{self, UpgradeState};
use crate::disk::guard::DiskGuard;
use crate::replicas::Replicas;
use crate::replicas::health::Health;
use crate::replicas::integrity::{self, IntegrityState};
use crate::service::Service;
use crate::service::access::audit::AuditLog;
use crate::service::cross_shard::CrossShardState;
use crate::service::cross_shard::resolve_transactions::resolve_abandoned;
use crate::service::data::WritePath;
use crate::service::data::backup::BackupJobState;

/// All parts of a running node. Only its composition and its monitoring see them together.
pub(crate) struct Subsystems {
    pub(crate) core: Arc<Core>,
    pub(crate) audit: Arc<AuditLog>,
    pub(crate) backup: Arc<BackupJobState>,
    pub(crate) cross_shard: Arc<CrossShardState>,
    /// This node's etcd gateway, if it has one.
    pub(crate) gateway: Arc<OnceLock<GatewayRecord>>,
    pub(crate) guard: Arc<DiskGuard>,
    pub(crate) health: Arc<Health>,
    pub(crate) integrity: Arc<IntegrityState>,
    pub(crate) placement: Arc<PlacementState>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) resizer: Arc<Resizer>,
    pub(crate) upgrade: Arc<UpgradeState>,
    pub(super) zone: Option<Zone>,
    pub(super) disk_check_every: Duration,
}

impl Subsystems {
    pub(super) fn service(&self) -> Service {
        Service {
            core: self.core.clone(),
            audit: self.audit.clone(),
            backup: self.backup.clone(),
            guard: self.guard.clone(),
            health: self.health.clone(),
            integrity: self.integrity.clone(),
            placement: self.placement.clone(),
            resizer: self.resizer.clone(),
            upgrade: self.upgrade.clone(),
            watches: self.replicas.watches.clone(),
            writes: WritePath {
                guard: self.guard.clone(),
                contention: self.replicas.contention.clone(),
                cross_shard: self.cross_shard.clone(),
            },
            all_shards: OnceLock::new(),
            slow_log: Default::default(),
            quotas: Default::default(),
        }
    }

    pub(super) fn start_tasks(
        &self,
        tasks: &Tasks,
        client: &Client,
        sink: Option<Arc<dyn PeerSink>>,
    ) {
        let core = || self.core.clone();
        let (guard, host, every) =
            (self.guard.clone(), self.core.host.clone(), self.disk_check_every);
        tasks.start(async move {
            loop {
                runtime::sleep(guard.check(&host, every).await).await;
            }
        });

        self.upgrade.set_sink(sink.clone());
        tasks.start(peers::keep_current(core(), sink));
        tasks.start(peers::greet_all(core()));
        tasks.start(upgrade::task::run(core(), self.upgrade.clone()));
        tasks.start(confirm_on_demand(core()));
        tasks.start(announce::announce(core(), self.zone.clone()));
        tasks.start(announce::call_silent_members(core()));
        tasks.start(placement::controller::run(core(), self.placement.clone()));
        tasks.start(hosting::host(core(), self.replicas.clone(), self.gateway.clone()));
        tasks.start(reconcile::reconcile_all(core(), self.placement.clone()));

        tasks.start(resolve_abandoned(core(), self.cross_shard.clone(), client.clone()));
        tasks.start(self.cross_shard.shared_snapshots.start());

        let state = || self.integrity.clone();
        tasks.start(integrity::quarantine_damaged(core(), state(), self.replicas.clone()));
        tasks.start(integrity::repair_quarantined(core(), state()));
        tasks.start(integrity::verify_on_schedule(core(), state()));
        tasks.start(integrity::verify_doubtful(core(), state(), client.clone()));

        tasks.start(resize::coordinate(core(), self.resizer.clone(), client.clone()));
        tasks.start(resize::auto::grow(core(), self.resizer.clone()));
        tasks.start(resize::open_shards(core(), self.replicas.watches.clone()));
    }
}
