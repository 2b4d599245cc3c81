//! A composed node that belongs to a cluster.

use std::sync::{Arc, Weak};
use std::time::Duration;

use aspen_client::{Client, ClientOptions};
use aspen_core::runtime::{self, Elapsed};
use aspen_core::{
    ClusterId, ControlError, KeyValueStore, NodeId, NodeRecord, PeerHandler, RequestHandler,
    Rights, ShardMap,
};
use aspen_net::{ClusterUnknown, PeerAddress, Ticket};
use aspen_raft::{Group, LeaseHomes};

use super::lease_homes::ShardLeaseHomes;
use super::local_channel::LocalChannel;
use super::running::Running;
use super::{Founding, JoinFailure, PeerSink, Subsystems, bootstrap};
use crate::base::core::Core;
use crate::base::incarnation::GuardedHandler;
use crate::service::Service;
use crate::service::cross_shard::all_shards_sql::AllShardsSql;

/// How often [`ComposedNode::wait_until_serving`] checks.
const CHECK_EVERY: Duration = Duration::from_millis(20);

/// How long it waits for the deletion of expired keys.
const OVERDUE_KEYS_TIMEOUT: Duration = Duration::from_secs(10);

/// A node of a cluster, put together from parts. Cloning gives another handle of the same node.
#[derive(Clone)]
pub struct ComposedNode {
    parts: Arc<Subsystems>,
    service: Arc<Service>,
    running: Arc<Running>,
    client: Arc<Client>,
    /// The host asks it for as long as the node exists.
    _lease_homes: Arc<ShardLeaseHomes>,
    /// The service asks it for as long as the node exists.
    all_shards_sql: Arc<AllShardsSql>,
}

impl ComposedNode {
    pub(super) fn new(parts: Subsystems, running: Arc<Running>) -> Self {
        let core = &parts.core;
        let service = Arc::new(parts.service());
        let client = client(core, &service);
        let lease_homes = ShardLeaseHomes::new(core, client.clone());
        core.host.set_lease_homes(Arc::downgrade(&lease_homes) as Weak<dyn LeaseHomes>);
        let all_shards_sql = AllShardsSql::new(client.clone());
        service.set_all_shards(Arc::downgrade(&all_shards_sql));
        let client = Arc::new(client);
        core.host.yield_to(Arc::downgrade(&client) as Weak<dyn aspen_core::KeyValueStore>);
        parts.cross_shard.shared_snapshots.client.get_or_init(|| Arc::downgrade(&client));
        Self {
            parts: Arc::new(parts),
            service,
            running,
            client,
            _lease_homes: lease_homes,
            all_shards_sql,
        }
    }

    /// Its id.
    pub fn id(&self) -> NodeId {
        self.parts.core.node
    }

    /// Its cluster.
    pub fn cluster(&self) -> ClusterId {
        self.parts.core.cluster
    }

    /// How others reach it.
    pub fn record(&self) -> NodeRecord {
        self.parts.core.record()
    }

    /// Answers clients and joining nodes.
    pub fn requests(&self) -> Arc<dyn RequestHandler> {
        self.service.clone()
    }

    /// Answers peers.
    pub fn peers(&self) -> Arc<dyn PeerHandler> {
        let handler = self.parts.core.host.clone();
        match self.parts.core.incarnation.clone() {
            Some(guard) => Arc::new(GuardedHandler { guard, handler }),
            None => handler,
        }
    }

    /// Asks the peers whether a copy of this node's directory has taken its place.
    ///
    /// # Errors
    /// If one says so. The node must be stopped.
    #[doc(hidden)]
    pub async fn check_incarnation(&self) -> Result<(), JoinFailure> {
        let Some(guard) = &self.parts.core.incarnation else { return Ok(()) };
        guard.check(self.parts.core.other_nodes()).await;
        guard.refusal().map_or(Ok(()), |reason| Err(JoinFailure::Refused(reason.clone())))
    }

    /// Waits until the node has been removed from the cluster, and has left all of its groups.
    pub async fn removed(&self) {
        let _ = self.parts.core.has_left.subscribe().wait_for(|has_left| *has_left).await;
    }

    /// Its groups, by id.
    pub fn groups(&self) -> Vec<Arc<Group>> {
        self.parts.core.host.groups()
    }

    /// Where the shards are, as far as this node knows.
    pub fn shards(&self) -> Option<ShardMap> {
        self.parts.core.topology().map(|topology| ShardMap::from(&*topology))
    }

    /// The cluster's store, used in process: what this node leads is served without the network,
    /// and the rest through the node's own connections.
    pub fn store(&self) -> Arc<dyn KeyValueStore> {
        self.client.clone()
    }

    /// The same as a client, which can also change the cluster.
    pub fn client(&self) -> Client {
        Client::clone(&self.client)
    }

    /// A ticket that names every node now known, with a grant of `rights` that does not expire.
    ///
    /// # Errors
    /// As [`super::Links::issue_grant`].
    pub fn ticket(&self, rights: Rights) -> Result<Ticket, ClusterUnknown> {
        self.parts.core.ticket(rights, None)
    }

    /// Makes this node the first member of the groups of a new cluster. A call that was
    /// interrupted, by a crash for instance, can be repeated; the number of shards stays that of
    /// the first call. Once a call has succeeded, never call it again, not even after a restart: a
    /// group found empty then would be started a second time, beside the real one.
    ///
    /// # Errors
    /// See [`ControlError`].
    pub async fn found(&self, founding: &Founding) -> Result<(), ControlError> {
        bootstrap::bootstrap(&self.parts.core, founding).await
    }

    /// Starts the background tasks. Without a `sink`, what the node learns of its peers is lost
    /// with the process.
    pub fn start_tasks(&self, sink: Option<Arc<dyn PeerSink>>) {
        self.parts.start_tasks(&self.running.tasks, &self.client, sink);
    }

    /// Starts the node's etcd gateway, without a listener. Call it once, before
    /// [`ComposedNode::start_tasks`]. etcd's member list shows `name` and `urls`.
    #[cfg(feature = "etcd")]
    pub fn start_etcd_gateway(
        &self,
        name: Option<String>,
        urls: Vec<String>,
        mut options: aspen_etcd::GatewayOptions,
    ) -> Arc<aspen_etcd::Gateway> {
        use crate::base::registry::etcd::GatewayRecord;
        use crate::service::etcd_backend::{NodeBackend, default_name};

        let name = name.unwrap_or_else(|| default_name(self.id()));
        let Subsystems { core, audit, guard, gateway: record, .. } = &*self.parts;
        record.get_or_init(|| GatewayRecord { name, urls });
        // As in etcd, the shortest TTL grows with the time that a failover takes.
        let failover_s = core.host.options().election_ms_max.div_ceil(1_500);
        options.min_lease_ttl_s =
            options.min_lease_ttl_s.max(failover_s.try_into().unwrap_or(u32::MAX));
        let backend = NodeBackend::new(
            core.clone(),
            audit.clone(),
            guard.clone(),
            record.clone(),
            self.client(),
        );
        let gateway = aspen_etcd::Gateway::new(backend.clone(), options);
        self.running.tasks.start(backend.run());
        self.running.tasks.start(gateway.clone().run());
        gateway
    }

    /// Whether every group that this node is to hold is here, has a leader and has this node as a
    /// member.
    pub fn serves(&self) -> bool {
        self.parts.core.serves()
    }

    /// Waits until this node is a member of its groups and each of them has a leader. A single node
    /// also deletes the keys that expired while it was stopped.
    ///
    /// # Errors
    /// When that takes longer than `timeout`.
    pub async fn wait_until_serving(&self, timeout: Duration) -> Result<(), Elapsed> {
        runtime::timeout(timeout, async {
            while !self.serves() {
                runtime::sleep(CHECK_EVERY).await;
            }
        })
        .await?;
        let deleted = async {
            for group in self.groups() {
                group.overdue_keys_deleted().await;
            }
        };
        // The node serves even if a lock or a full disk holds the deletions back.
        let _ = runtime::timeout(timeout.min(OVERDUE_KEYS_TIMEOUT), deleted).await;
        Ok(())
    }

    /// Stops in order: its own clients, its tasks, then its groups, which refuse new writes and
    /// give those under way time to finish. Acknowledged writes are durable without it.
    pub async fn stop(&self) {
        self.close_client().await;
        self.parts.replicas.watches.close();
        self.running.stop().await;
    }

    pub(crate) async fn close_client(&self) {
        self.all_shards_sql.stop();
        self.parts.cross_shard.shared_snapshots.stop().await;
        self.client.close().await;
    }

    /// Starts a task that ends with the node.
    #[cfg(not(madsim))]
    pub(crate) fn start_task(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.running.tasks.start(task);
    }

    /// The state that its services share.
    #[cfg(not(madsim))]
    pub(crate) fn core(&self) -> &Arc<Core> {
        &self.parts.core
    }

    #[cfg(not(madsim))]
    pub(crate) fn parts(&self) -> &Arc<Subsystems> {
        &self.parts
    }
}

impl std::fmt::Debug for ComposedNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Core { node, cluster, .. } = &*self.parts.core;
        f.debug_struct("ComposedNode")
            .field("id", node)
            .field("cluster", cluster)
            .finish_non_exhaustive()
    }
}

fn client(core: &Arc<Core>, service: &Arc<Service>) -> Client {
    let own = PeerAddress::from(&core.record());
    let ticket = Ticket { cluster: core.cluster, peers: vec![own], grant: None };
    let channel = Arc::new(LocalChannel::new(core.clone(), service.clone()));
    Client::over(channel, ticket, ClientOptions::default())
}
