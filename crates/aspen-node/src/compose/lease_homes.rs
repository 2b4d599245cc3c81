//! Home shards of leases, asked through the node's own client.

use std::sync::Arc;
use std::time::Duration;

use aspen_client::{Client, ShardClient};
use aspen_core::{GroupId, LeaseId, Leases, ReadError, Revision, runtime};
use aspen_raft::LeaseHomes;
use async_trait::async_trait;
use futures_util::future::BoxFuture;

use crate::core::Core;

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
        let answer = runtime::timeout(ANSWER_TIMEOUT, asking).await;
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

    async fn remaining(&self, lease: LeaseId) -> Result<Option<Duration>, String> {
        let status = self.ask(lease, |home| home.time_to_live(lease, false)).await?;
        Ok(status.map(|status| Duration::from_millis(status.remaining_ms)))
    }

    async fn last_ttl_ms(&self, lease: LeaseId) -> Result<Option<u64>, String> {
        let ttls = self.ask(lease, |home| home.granted_ttls(vec![lease], Revision::ZERO)).await?;
        Ok(ttls.and_then(|ttls| ttls.first().copied().flatten()))
    }
}
