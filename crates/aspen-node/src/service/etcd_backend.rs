//! This node as the backend of an etcd gateway.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aspen_client::{Client, ShardClient};
use aspen_core::etcd::EtcdCommand;
use aspen_core::request::etcd::{DefragmentEtcd, SwapEtcdAuth};
use aspen_core::{
    ControlRequest, ErrorKind, GroupId, Key, KeyRange, KeyValue, KeyValueStore, LeaseGrant,
    LeaseId, Leases, LogIndex, NodeId, Pins, ReadError, Reply, Revision, ScanPage, ScanRequest,
    WatchEvent, WatchPosition, WriteError, runtime,
};
use aspen_etcd::proto::{AlarmMember, Member, StatusResponse};
use aspen_etcd::{AuthAge, Backend, Code, Error, ReplicaState, StoredAuth};
use aspen_raft::Group;
use aspen_storage::{ChangesRequest, StateError};
use async_trait::async_trait;
use bytes::Bytes;

use super::access::audit::AuditLog;
use crate::base::core::Core;
use crate::base::core::freshness::{CURRENT_FOR, TRUSTED_FOR};
use crate::base::counters::foreground::Served;
use crate::base::peers::remote::write_registry;
use crate::base::registry::etcd::{GatewayRecord, set_alarm};
use crate::disk::guard::{DiskGuard, DiskLevel};
use crate::replicas::health::is_stall;
use crate::service::data::checks;

/// How soon a new or rebuilt replica is noticed.
const REPLICA_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The lag at which reads are turned away. Not all clients retry, so it is far above the lag that
/// flow control allows.
const GATEWAY_LAG_MAX: Duration = Duration::from_secs(2);

/// The most changes, and bytes of them, in one read of the history.
const CHANGES_MAX: usize = 4_096;
const CHANGES_BYTES_MAX: usize = 512 * 1024;

pub(crate) struct NodeBackend {
    core: Arc<Core>,
    audit: Arc<AuditLog>,
    guard: Arc<DiskGuard>,
    gateway: Arc<OnceLock<GatewayRecord>>,
    client: Client,
    keyspace: ShardClient,
}

impl NodeBackend {
    pub(crate) fn new(
        core: Arc<Core>,
        audit: Arc<AuditLog>,
        guard: Arc<DiskGuard>,
        gateway: Arc<OnceLock<GatewayRecord>>,
        client: Client,
    ) -> Arc<Self> {
        Arc::new(Self {
            core,
            audit,
            guard,
            gateway,
            keyspace: client.etcd_keyspace_unchecked(),
            client,
        })
    }

    /// Creates the keyspace, and then keeps the replica informed of commits at once.
    pub(crate) async fn run(self: Arc<Self>) {
        while self.core.current_registry().await.etcd.topology.is_none() {
            if let Err(error) = self.client.create_etcd_keyspace().await {
                tracing::debug!(%error, "the etcd keyspace is not created yet");
            }
            runtime::sleep(REPLICA_CHECK_INTERVAL).await;
        }
        loop {
            let _listener = self.replica().map(|group| group.listen());
            runtime::sleep(REPLICA_CHECK_INTERVAL).await;
        }
    }

    /// Returns the members of which any minority may fail. Gateways need the meta group too, so a
    /// new node does not count while that group is still smaller.
    fn voters(&self) -> BTreeSet<NodeId> {
        let [keyspace, meta] = [GroupId::ETCD, GroupId::META].map(|id| {
            self.core.host.group(id).map(|group| group.settled_voters()).unwrap_or_default()
        });
        if meta.len() < keyspace.len() { &keyspace & &meta } else { keyspace }
    }

    fn replica(&self) -> Result<Arc<Group>, ReadError> {
        checks::etcd_replica(&self.core)
    }
}

#[async_trait]
impl Backend for NodeBackend {
    fn ids(&self) -> (u64, u64) {
        let cluster = u128::from_be_bytes(*self.core.cluster.as_bytes());
        ((cluster >> 64) as u64, self.core.node.get())
    }

    fn state(&self) -> Result<ReplicaState, ReadError> {
        let group = self.replica()?;
        // In this order: a load raises both, and must not look like an open keyspace.
        let revision = group.state().revision();
        let horizon = group.state().horizon().min(revision);
        Ok(ReplicaState { revision, horizon, term: group.term() })
    }

    fn has_leader(&self) -> bool {
        self.replica().is_ok_and(|group| group.hears_majority())
    }

    async fn catch_up(&self) -> Result<(), ReadError> {
        let began = runtime::now();
        self.replica()?.read_revision().await?;
        self.core.counters.foreground.record(self.core.endpoint, Served::READ, began);
        Ok(())
    }

    async fn is_outpaced(&self) -> bool {
        let lags = || self.replica().is_ok_and(|group| group.lags_by(GATEWAY_LAG_MAX));
        if !lags() || self.core.registry().etcd.gateways.len() < 2 {
            return false;
        }
        // A large delete delays all replicas alike, and then waiting here is as good.
        let Ok(probe) = Key::new(Bytes::from_static(b"health")) else { return false };
        let read = runtime::timeout(GATEWAY_LAG_MAX / 2, self.keyspace.get(probe)).await;
        matches!(read, Ok(Ok(_))) && lags()
    }

    async fn reach(&self, revision: Revision) {
        loop {
            let reaching = async {
                let mut revisions = self.replica().ok()?.state().revisions();
                revisions.wait_for(|reached| *reached >= revision).await.ok().map(drop)
            };
            match runtime::timeout(REPLICA_CHECK_INTERVAL, reaching).await {
                Ok(Some(())) => return,
                Ok(None) => runtime::sleep(REPLICA_CHECK_INTERVAL).await,
                Err(_) => {}
            }
        }
    }

    async fn read(&self, keys: Vec<(Key, Revision)>) -> Result<Vec<Option<KeyValue>>, ReadError> {
        let requests = keys.into_iter().map(|(key, at)| (vec![key], Some(at))).collect();
        let replies = self.replica()?.state().read(requests).await;
        replies.into_iter().map(|reply| Ok(reply?.values.pop().flatten())).collect()
    }

    async fn scan(&self, request: ScanRequest, at: Revision) -> Result<ScanPage, ReadError> {
        Ok(self.replica()?.state().scan(request, Some(at)).await?)
    }

    async fn changes(
        &self,
        range: KeyRange,
        after: WatchPosition,
        until: Revision,
    ) -> Result<(Vec<WatchEvent>, WatchPosition), ReadError> {
        let (visits_max, bytes_max) = (CHANGES_MAX, CHANGES_BYTES_MAX);
        let request = ChangesRequest { range, after, until, visits_max, bytes_max };
        let state = self.replica()?.state().clone();
        // A replica that lags applies a compaction together with the changes before it.
        let found = match state.changes(request.clone()).await {
            Err(error @ StateError::Compacted { .. }) => {
                state.compacted_changes(&request).ok_or(error)
            }
            found => found,
        }?;
        Ok((found.changes.into_iter().map(Into::into).collect(), found.through))
    }

    async fn propose(&self, command: EtcdCommand) -> Result<Reply, WriteError> {
        self.keyspace.propose_etcd(command).await
    }

    async fn defragment(&self, revision: Revision) -> Result<(), Error> {
        let done = self.client.request(&DefragmentEtcd(revision)).await;
        done.map_err(|error| Error::new(Code::Unavailable, error))
    }

    fn leases(&self) -> &dyn Leases {
        &self.keyspace
    }

    async fn pin(&self, lease: LeaseId) -> Result<Revision, WriteError> {
        self.keyspace.pin(lease, None).await
    }

    async fn granted_leases(&self) -> Result<Vec<LeaseGrant>, ReadError> {
        let leases = self.replica()?.state().leases().all().await?.into_iter();
        Ok(leases.map(|(lease, terms)| LeaseGrant { lease, ttl_ms: terms.ttl_ms }).collect())
    }

    fn members(&self) -> Vec<Member> {
        let (registry, voters) = (self.core.registry(), self.voters());
        let mut nodes: BTreeSet<NodeId> = registry.etcd.gateways.keys().copied().collect();
        nodes.insert(self.core.node);
        nodes.extend(self.replica().map(|group| group.metrics().voters).unwrap_or_default());
        let member = |node: NodeId| {
            let addresses = registry.nodes.get(&node)?.addresses.iter().take(1);
            let own = self.gateway.get().filter(|_| node == self.core.node);
            let gateway = own.or(registry.etcd.gateways.get(&node));
            Some(Member {
                id: node.get(),
                name: gateway.map_or_else(|| default_name(node), |it| it.name.clone()),
                peer_urls: addresses.map(|address| format!("quic://{address}")).collect(),
                client_urls: gateway.map(|gateway| gateway.urls.clone()).unwrap_or_default(),
                is_learner: !voters.contains(&node),
            })
        };
        nodes.into_iter().filter_map(member).collect()
    }

    async fn status(&self) -> StatusResponse {
        let mut status = StatusResponse::default();
        let size = self.replica().map(|group| group.state().size()).unwrap_or_default();
        status.db_size = size.total_bytes.cast_signed();
        status.db_size_in_use = size.used_bytes.cast_signed();
        if let Some(usage) = self.guard.usage().await {
            status.db_size_quota = status.db_size + self.guard.room_bytes(&usage).cast_signed();
        }
        if let Ok(group) = self.replica() {
            let metrics = group.metrics();
            status.leader =
                metrics.leader.filter(|_| group.hears_majority()).map_or(0, NodeId::get);
            status.is_learner = !self.voters().contains(&self.core.node);
            status.raft_term = metrics.term.get();
            status.raft_index = metrics.committed.map_or(0, LogIndex::get);
            status.raft_applied_index = metrics.applied.map_or(0, LogIndex::get);
        }
        status.errors.extend(self.stall());
        status
    }

    fn stall(&self) -> Option<String> {
        self.core.host.ailments().into_iter().find(is_stall).map(|ailment| ailment.detail)
    }

    async fn refresh_cluster(&self) -> Result<(), ReadError> {
        self.core.confirmed_registry().await.map(drop)
    }

    fn alarms(&self) -> Vec<AlarmMember> {
        let alarm = |&(member_id, alarm)| AlarmMember { member_id, alarm };
        self.core.registry.known.read().etcd.alarms.iter().map(alarm).collect()
    }

    fn aged_revision(&self, interval: Duration, age: Duration) -> Option<Revision> {
        let group = self.replica().ok()?;
        group.upkeep().aged_revision(group.state().revision(), interval, age)
    }

    fn is_disk_full(&self) -> bool {
        self.guard.level() == DiskLevel::Full
    }

    async fn set_alarm(&self, alarm: &AlarmMember, is_raised: bool) -> Result<(), WriteError> {
        write_registry(&self.core, set_alarm((alarm.member_id, alarm.alarm), is_raised)).await
    }

    async fn auth(&self, age: AuthAge) -> Result<StoredAuth, ReadError> {
        let registry = match age {
            AuthAge::Current => self.core.trusted_registry(CURRENT_FOR).await?,
            AuthAge::Recent => self.core.trusted_registry(TRUSTED_FOR).await?,
            AuthAge::Any => self.core.applied_registry().await,
        };
        let (encoded, token_key) = (registry.etcd.auth.clone(), registry.etcd.auth_key);
        Ok(StoredAuth { revision: registry.revision, encoded, token_key })
    }

    async fn swap_auth(&self, expected: Bytes, new: Bytes) -> Result<bool, Error> {
        let swap = SwapEtcdAuth { expected, new };
        match self.client.request(&swap).await {
            Ok(stored) => Ok(stored == swap.new),
            Err(error) if error.may_have_happened() => Err(Error::TIMED_OUT),
            Err(error) if error.kind() == ErrorKind::Invalid => {
                Err(Error::new(Code::InvalidArgument, error))
            }
            Err(error) => Err(Error::new(Code::Unavailable, error)),
        }
    }

    fn audit(&self, who: &str, what: &str, denial: Option<&Error>) {
        match denial {
            Some(error) => self.audit.denied(who, format_args!("{what}: {error}")),
            None => self.audit.action(who, what),
        }
    }

    async fn leased(&self, lease: LeaseId) -> Result<Vec<Key>, ReadError> {
        let leased = self.replica()?.state().leases().leased(lease, usize::MAX).await?;
        Ok(leased.map(|leased| leased.keys).unwrap_or_default())
    }

    async fn move_leader(&self, member: u64) -> Result<(), Error> {
        let (group, to) = (GroupId::ETCD, NodeId::new(member));
        if self.replica()?.leader() != Some(self.core.node) {
            return Err(Error::NOT_LEADER);
        }
        if !self.replica()?.metrics().voters.contains(&to) {
            return Err(Error::BAD_TRANSFEREE);
        }
        let moved = self.client.control(ControlRequest::TransferLeader { group, to }).await;
        moved.map(drop).map_err(|error| Error::new(Code::Unavailable, error))
    }
}

pub(crate) fn default_name(node: NodeId) -> String {
    format!("aspen-{node}")
}
