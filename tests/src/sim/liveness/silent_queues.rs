//! A client whose requests for turns at failed shards get no response.
//!
//! A surviving replica refuses them at once, which hides a client that would wait for a silent one.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use aspen_client::{Channel, Client};
use aspen_core::request::Request;
use aspen_core::request::contention::{EndClaim, TakeTurn};
use aspen_core::runtime::sim::sleep;
use aspen_core::{ClientRequest, ClientResponse, GroupId};
use aspen_net::{CallError, PeerAddress};
use async_trait::async_trait;

use crate::sim::cluster::SimCluster;
use crate::sim::network::ClientChannel;

struct SilentQueues {
    channel: Arc<dyn Channel>,
    failed: BTreeSet<GroupId>,
}

/// Returns an ordinary client in half of the seeds.
pub(super) fn client(cluster: &SimCluster, number: u64, failed: &BTreeSet<GroupId>) -> Client {
    if failed.is_empty() || cluster.setup.seed % 32 >= 16 {
        return cluster.client(number);
    }
    let channel = ClientChannel::new(cluster.network.clone(), number);
    let silent = SilentQueues { channel, failed: failed.clone() };
    Client::over(Arc::new(silent), cluster.ticket(), cluster.setup.client.clone())
}

#[async_trait]
impl Channel for SilentQueues {
    async fn call(
        &self,
        peer: &PeerAddress,
        request: ClientRequest,
        timeout: Duration,
    ) -> Result<ClientResponse, CallError> {
        if let ClientRequest::Encoded(content) = &request
            && [TakeTurn::SPEC.id, EndClaim::SPEC.id].contains(&content.id())
            && content.group().is_some_and(|group| self.failed.contains(&group))
        {
            sleep(timeout).await;
            return Err(CallError::Timeout);
        }
        self.channel.call(peer, request, timeout).await
    }
}
