//! Home shards of leases, asked through the node's own client.

use std::sync::Arc;
use std::time::Duration;

use aspen_client::{Client, ShardClient};
use aspen_core::{
    ClientRequest, ClientResponse, GroupId, LeaseId, LeaseRequest, LeaseResponse, Leases,
    ReadError, Revision, runtime,
};
use aspen_raft::LeaseHomes;
use async_trait::async_trait;
use futures_util::future::{BoxFuture, join_all};

use crate::base::core::Core;
use crate::base::peers::remote;

/// How long a home may take to answer. Meanwhile its shard lets other leases wait.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// The homes of leases by the topology that this node knows.
pub(crate) struct ShardLeaseHomes {
    core: Arc<Core>,
    client: Client,
}

impl ShardLeaseHomes {
    pub(crate) fn new(core: &Arc<Core>, client: Client) -> Arc<Self> {
        Arc::new(Self { core: core.clone(), client })
    }

    /// The group of a lease's home.
    fn home(&self, lease: LeaseId) -> Option<GroupId> {
        let topology = self.core.topology()?;
        let shard = topology.router().shard_for_lease(lease);
        topology.placement(shard).map(|placement| placement.group)
    }

    /// Asks the other replicas of the home, because this node may be cut off from its leader.
    async fn has_ended(&self, lease: LeaseId) -> bool {
        let (Some(group), Some(topology)) = (self.home(lease), self.core.topology()) else {
            return false;
        };
        let home = topology.shards().iter().filter(|shard| shard.group == group);
        let others = home.flat_map(|home| &home.replicas).filter(|node| **node != self.core.node);
        let request = LeaseRequest::TimeToLive { lease, with_keys: false };
        let request = ClientRequest::Lease { group, request };
        let calls: Vec<_> =
            others.map(|node| remote::ask(&self.core, *node, request.clone())).collect();
        let ended = ClientResponse::Lease(Ok(LeaseResponse::TimeToLive(None)));
        join_all(calls).await.contains(&Some(ended))
    }

    async fn ask<T>(
        &self,
        lease: LeaseId,
        question: impl FnOnce(&ShardClient) -> BoxFuture<'_, Result<Option<T>, ReadError>>,
    ) -> Result<Option<T>, String> {
        let asking = async {
            let sharded = self.client.sharded().await?;
            match sharded.shard(sharded.router().shard_for_lease(lease)) {
                Some(home) => question(home).await,
                None => Ok(None),
            }
        };
        let timeout = ANSWER_TIMEOUT + self.core.slow_disk_allowance();
        let answer = runtime::timeout(timeout, asking).await;
        answer.map_err(|_| "no answer in time".to_owned())?.map_err(|error| error.to_string())
    }
}

#[async_trait]
impl LeaseHomes for ShardLeaseHomes {
    fn is_home(&self, group: GroupId, lease: LeaseId) -> Option<bool> {
        match group {
            GroupId::META | GroupId::ETCD => Some(true),
            _ => self.home(lease).map(|home| home == group),
        }
    }

    fn is_upgrade_finished(&self) -> bool {
        self.core.registry().enabled.has_this_release()
    }

    fn has_moved(&self, group: GroupId) -> bool {
        self.core.registry().moved(group).is_some()
    }

    async fn remaining(&self, lease: LeaseId) -> Result<Option<Duration>, String> {
        match self.ask(lease, |home| home.time_to_live(lease, false)).await {
            Ok(status) => Ok(status.map(|status| Duration::from_millis(status.remaining_ms))),
            Err(_) if self.has_ended(lease).await => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn last_ttl_ms(&self, lease: LeaseId) -> Result<Option<u64>, String> {
        let ttls = self.ask(lease, |home| home.granted_ttls(vec![lease], Revision::ZERO)).await?;
        Ok(ttls.and_then(|ttls| ttls.first().copied().flatten()))
    }
}
