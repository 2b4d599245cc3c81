//! Start of a node in stages, and its stop in the opposite order.

mod cluster;
#[cfg(feature = "discovery")]
mod discovery;
#[cfg(feature = "etcd")]
mod etcd;
mod ignored_settings;
mod incarnation;
mod init;
pub(crate) mod lost_files;
mod memory;
mod network;
mod peer_files;
mod restricted;
mod seeds;
pub(crate) mod storage;
mod ticket_file;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aspen_core::{ClusterId, GroupId, NodeId, Transport, runtime};
use aspen_net::NodeNet;
use aspen_sharding::placement::Zone;
use aspen_storage::{RedbLogStore, StateError};
use futures_util::future::BoxFuture;

use self::memory::NodeMemory;
use self::peer_files::PeerFiles;
use self::storage::Storage;
use super::config::Config;
use super::error::StartError;
use super::{backup_job, monitoring as ops, recovery};
use crate::base::peers::join::{join_backoff, succeeds};
use crate::cluster::membership::peers::save_ticket;
use crate::compose::{
    self, ComposedNode, DiskLimits, DiskProbe, GroupSource, Links, OpenNode, PeerSink,
    PlacementSettings, Running, Settings,
};
use crate::disk::data_dir::{DataDir, DataDirError, Stage};
use crate::disk::guard::FileSystemProbe;

pub use init::init_cluster;
pub use restricted::Firewall;
pub(crate) use restricted::{NetworkMode, RestrictedNet};

/// The pause between two attempts to rebuild the meta group's state.
const REPAIR_AGAIN_AFTER: Duration = Duration::from_millis(500);

/// How long a closed endpoint may take to release its port.
const REBIND_TIMEOUT: Duration = Duration::from_secs(10);

/// The node's links to its peers, and the transport of consensus.
type Network = (Arc<dyn Links>, Arc<dyn Transport>);

/// What has been started so far. Whatever the stage, [`Started::stop`] closes exactly that, so a
/// failure half way leaves nothing open.
pub(crate) struct Started {
    config: Config,
    network: NetworkMode,
    dir: DataDir,
    storage: Option<Arc<Storage>>,
    net: Option<Arc<NodeNet>>,
    filtered: Option<Arc<RestrictedNet>>,
    running: Option<Arc<Running>>,
    backup: Option<backup_job::BackupJobHandle>,
    #[cfg(feature = "etcd")]
    etcd: Option<Arc<aspen_etcd::server::Server>>,
}

impl Started {
    /// Checks the configuration and takes the data directory.
    pub(crate) async fn prepare(
        mut config: Config,
        network: NetworkMode,
        resumes: Option<ClusterId>,
    ) -> Result<Self, StartError> {
        if matches!(network, NetworkMode::Offline | NetworkMode::Private) {
            network::prepare_offline(&mut config)?;
        }
        for warning in config.validate()? {
            tracing::warn!("{warning}");
        }
        config.raft_options().validate()?;
        let (path, node) = (config.dir.clone(), NodeId::new(config.id));
        let replace_lost = config.replace_lost;
        let dir = runtime::spawn_blocking(move || {
            resumes.map_or(Ok(()), |cluster| DataDir::require_member(&path, cluster))?;
            let mut dir = match DataDir::open(&path, node) {
                Err(DataDirError::OtherNode { found, .. })
                    if replace_lost && succeeds(found, node) =>
                {
                    DataDir::open(&path, found)
                }
                opened => opened,
            }?;
            dir.require_baseline().map(|()| dir)
        });
        let dir = dir.await??;
        config.id = dir.identity().node.get();
        if dir.identity().stage == Stage::Recovering {
            return Err(recovery::interrupted(dir.path()).into());
        }
        Ok(Self {
            config,
            network,
            dir,
            storage: None,
            net: None,
            filtered: None,
            running: None,
            backup: None,
            #[cfg(feature = "etcd")]
            etcd: None,
        })
    }

    /// Brings everything else up, in order.
    pub(crate) async fn bring_up(
        &mut self,
        probe: Option<Arc<dyn DiskProbe>>,
    ) -> Result<ComposedNode, StartError> {
        #[cfg(feature = "etcd")]
        let etcd = etcd::EtcdListeners::bind(
            &self.config,
            self.dir.path(),
            self.config.bootstrap && self.dir.identity().cluster.is_none(),
        )
        .await?;
        let backup_to = backup_job::destination(&self.config).await?;
        let memory = NodeMemory::new(self.config.memory_bytes_max, self.config.head_bytes_max);
        let storage = Storage::open(&self.dir, memory).await?;
        let storage = self.storage.insert(Arc::new(storage)).clone();
        let log = storage.log();
        let is_back = self.dir.identity().cluster.is_some();
        let (links, transport) = match self.config.replace_lost && !is_back {
            true => self.enter_and_open_network(&log).await?,
            false => self.open_network().await?,
        };
        let (node, was_repaired) =
            self.open_node(storage, (links.clone(), transport), probe).await?;
        // After everything that takes time: once a node is admitted, its peers try to reach it.
        let entry = cluster::enter(&self.config, &mut self.dir, &log, &*links).await?;
        self.net.iter().for_each(|net| net.set_cluster(entry.cluster));
        let node = node.enter(entry).await?;
        node.parts().integrity.repairs.fetch_add(was_repaired.into(), Ordering::Relaxed);
        self.require_own_key(&node).await?;
        self.net.iter().for_each(|net| net.serve(node.peers(), node.requests()));
        node.check_incarnation().await?;
        node.core().directory.add_contacts(cluster::configured_peers(&self.config).await?);
        self.found(&node).await?;
        let files = Arc::new(PeerFiles::new(&self.dir));
        // An offline node has neither peers nor a ticket, but must shut out older versions too.
        node.parts().upgrade.set_sink(Some(files.clone()));
        let files = self.net.as_ref().map(|_| files);
        if let Some(files) = files.as_deref().filter(|_| is_back) {
            // At once: when all nodes have new addresses, others find this one by its ticket.
            save_ticket(node.core(), files).await;
        }
        let monitor = Arc::new(ops::Monitor::new(node.parts().clone(), log, !is_back));
        #[cfg(feature = "etcd")]
        if let Some(listeners) = etcd {
            self.etcd = Some(listeners.serve(&node, &monitor));
        }
        node.start_tasks(files.map(|files| files as Arc<dyn PeerSink>));
        self.backup = backup_to.map(|to| backup_job::start(&node, &to, &self.config));
        node.start_task(ignored_settings::warn(node.core().clone(), self.config.clone()));
        #[cfg(feature = "discovery")]
        self.net.iter().for_each(|net| discovery::announce(&self.config, net.clone(), &node));
        self.start_ops(&node, monitor).await?;
        Ok(node)
    }

    /// Opens the node's replicas. Also returns whether that of the meta group had to be rebuilt.
    async fn open_node(
        &mut self,
        storage: Arc<Storage>,
        (links, transport): Network,
        probe: Option<Arc<dyn DiskProbe>>,
    ) -> Result<(OpenNode, bool), StartError> {
        let guard = match self.network {
            NetworkMode::Offline | NetworkMode::Private => None,
            _ => Some(incarnation::begin(&self.dir, links.record(), transport.clone()).await?),
        };
        let transport = guard.clone().map_or(transport, |guard| guard);
        let was_repaired = self.repair_meta(&storage, &*links, &transport).await?;
        let disk = probe.unwrap_or_else(|| Arc::new(FileSystemProbe::new(self.dir.path())));
        let parts = compose::Parts { links, transport, log: storage.log(), source: storage, disk };
        let node = OpenNode::open(settings(&self.config), parts).await?;
        let unless_zero = |ms| (ms > 0).then(|| Duration::from_millis(ms));
        let node = node
            .guarded_by(guard)
            .finish_upgrade_after(unless_zero(self.config.upgrade_finish_after_ms))
            .verify_every(unless_zero(self.config.verify_every_ms));
        self.running = Some(node.running());
        Ok((node, was_repaired))
    }

    /// Enters the cluster first, because the id that it assigns is part of the endpoint.
    async fn enter_and_open_network(&mut self, log: &RedbLogStore) -> Result<Network, StartError> {
        let network = self.open_network().await?;
        cluster::enter(&self.config, &mut self.dir, log, &*network.0).await?;
        let id = self.dir.identity().node.get();
        if id == self.config.id {
            return Ok(network);
        }
        tracing::warn!(id, configured = self.config.id, "this node replaces a lost one");
        self.config.id = id;
        drop(network);
        self.close_network().await;
        let (mut backoff, deadline) = (join_backoff(), runtime::now() + REBIND_TIMEOUT);
        loop {
            match self.open_network().await {
                Err(StartError::Bind(_)) if backoff.wait(deadline).await => {}
                opened => return opened,
            }
        }
    }

    async fn open_network(&mut self) -> Result<Network, StartError> {
        if matches!(self.network, NetworkMode::Offline) {
            let net = network::offline(&self.dir).await?;
            return Ok((net.clone(), net));
        }
        if matches!(self.network, NetworkMode::Private) {
            let net = self.net.insert(network::private(&self.config, &self.dir).await?).clone();
            // The firewall blocks nothing; it frees the port while clients of the node still exist.
            let net = self.filtered.insert(RestrictedNet::filtered(net, Firewall::default()));
            return Ok((net.clone(), net.clone()));
        }
        let net = self.net.insert(network::bind(&self.config, &self.dir).await?).clone();
        #[cfg(feature = "discovery")]
        discovery::start_lookups(&self.config, net.clone()).await?;
        if let NetworkMode::Filtered(firewall) = &self.network {
            let net = self.filtered.insert(RestrictedNet::filtered(net, firewall.clone())).clone();
            return Ok((net.clone(), net));
        }
        Ok((net.clone(), net.transport()))
    }

    /// Rebuilds a damaged replica of the meta group, without which the node cannot start. Returns
    /// whether it was damaged.
    async fn repair_meta(
        &mut self,
        storage: &Storage,
        links: &dyn Links,
        transport: &Arc<dyn Transport>,
    ) -> Result<bool, StartError> {
        let group = GroupId::META;
        let Some(reason) = storage.damage(group) else { return Ok(false) };
        tracing::error!(%group, reason, "a damaged replica is quarantined");
        let log = storage.log();
        let entry = cluster::enter(&self.config, &mut self.dir, &log, links).await?;
        self.net.iter().for_each(|net| net.set_cluster(entry.cluster));
        let nodes = entry.nodes.iter().map(|record| record.id);
        let others: Vec<NodeId> = nodes.filter(|node| *node != self.dir.identity().node).collect();
        links.set_peers(entry.nodes);
        let deadline = runtime::now() + Duration::from_millis(self.config.join_timeout_ms);
        while let Err(error) = compose::rebuild_state(storage, transport, group, &others).await {
            if runtime::now() >= deadline {
                let error = StateError::Corrupt(format!("{reason}; it cannot be rebuilt: {error}"));
                return Err(StartError::State { group, error });
            }
            runtime::sleep(REPAIR_AGAIN_AFTER).await;
        }
        Ok(true)
    }

    /// A damaged or recreated key may be valid, but the other members would reject it.
    async fn require_own_key(&self, node: &ComposedNode) -> Result<(), DataDirError> {
        let (registry, own) = (node.core().current_registry().await, node.record());
        let known = registry.nodes.get(&own.id).filter(|_| registry.nodes.len() > 1);
        if known.is_none_or(|known| known.endpoint == own.endpoint) {
            return Ok(());
        }
        let detail = format!("it is not the key that the cluster knows for node {}", own.id);
        Err(DataDirError::Damaged { path: self.dir.secret_key_file(), detail })
    }

    /// The first node of a new cluster is its first member.
    async fn found(&mut self, node: &ComposedNode) -> Result<(), StartError> {
        if self.dir.identity().stage != Stage::Founding {
            return Ok(());
        }
        node.found(&self.config.founding()?).await?;
        Ok(self.dir.enter(node.cluster(), Stage::Member)?)
    }

    async fn start_ops(
        &self,
        node: &ComposedNode,
        monitor: Arc<ops::Monitor>,
    ) -> Result<(), StartError> {
        let Some(address) = self.config.ops_listen else { return Ok(()) };
        let listener = network::listen_tcp(address).await;
        let listener =
            listener.map_err(|error| StartError::Ops { address, detail: error.to_string() })?;
        let route = move |path: String| -> BoxFuture<'static, _> {
            let monitor = monitor.clone();
            Box::pin(async move { monitor.answer(&path).await })
        };
        node.start_task(ops::serve(listener, Arc::new(route)));
        Ok(())
    }

    /// Waits until a replica has stopped because of a failure; returns its group.
    pub(crate) async fn failed(&self) -> GroupId {
        match &self.running {
            Some(running) => running.host.failed().await,
            None => std::future::pending().await,
        }
    }

    /// Lets the calls of etcd's clients finish, within a third of the time for the whole stop.
    #[cfg(feature = "etcd")]
    pub(crate) async fn drain_gateway(&mut self) {
        let Some(server) = self.etcd.take() else { return };
        let (began, limit) = (runtime::now(), Duration::from_millis(self.config.drain_ms / 3));
        if runtime::timeout(limit, server.drain()).await.is_err() {
            tracing::warn!(?limit, "closing the connections of etcd clients that have not left");
        }
        self.config.drain_ms -= runtime::elapsed(began).min(limit).as_millis() as u64;
    }

    /// Lets a continuous backup catch up, within a third of the time that is left for the stop.
    pub(crate) async fn flush_backup(&mut self) {
        let Some(job) = self.backup.take() else { return };
        let (began, limit) = (runtime::now(), Duration::from_millis(self.config.drain_ms / 3));
        backup_job::flush(&job, limit).await;
        self.config.drain_ms -= runtime::elapsed(began).min(limit).as_millis() as u64;
    }

    /// Stops everything that was started, in the opposite order, within the configured time.
    /// Nothing acknowledged is lost when that is too short: the node recovers as from a crash.
    pub(crate) async fn stop(mut self) {
        let limit = Duration::from_millis(self.config.drain_ms);
        if runtime::timeout(limit, self.stop_in_order()).await.is_err() {
            tracing::warn!(
                drain_ms = self.config.drain_ms,
                "stopped before all tasks had finished"
            );
        }
    }

    async fn stop_in_order(&mut self) {
        if let Some(running) = self.running.take() {
            running.stop().await;
        }
        self.close_network().await;
        if let Some(storage) = self.storage.take() {
            storage.close().await;
        }
    }

    async fn close_network(&mut self) {
        if let Some(filtered) = self.filtered.take() {
            filtered.disconnect();
        }
        if let Some(net) = self.net.take() {
            net.close().await;
        }
    }
}

pub(crate) fn settings(config: &Config) -> Settings {
    Settings {
        raft: config.raft_options(),
        disk: DiskLimits {
            warn_percent: config.disk_warn_percent,
            refuse_percent: config.disk_refuse_percent,
        },
        disk_check_every: Duration::from_millis(config.disk_check_ms),
        placement: PlacementSettings {
            moves_at_once: config.moves_at_once,
            replace_after: Duration::from_millis(config.replace_after_ms),
        },
        zone: config.zone.as_deref().map(Zone::new),
    }
}
