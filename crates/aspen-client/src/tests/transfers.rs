//! Requests that a slow link delays are not sent twice.

use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::progress::Progress;
use aspen_core::{
    ClientRequest, ClientResponse, KeyRange, KeyValueStore, NodeId, ScanRequest, Term, codec,
    runtime,
};
use aspen_net::{CallError, PeerAddress};
use async_trait::async_trait;

use super::fake::{FakeCluster, endpoint, key, ticket, value};
use crate::{Channel, Client, ClientOptions};

/// Node 1 takes 50 steps of 100 ms for a scan, while the others say that node 2 leads.
struct SlowFollower {
    cluster: Arc<FakeCluster>,
    steps_with_progress: u32,
}

#[async_trait]
impl Channel for SlowFollower {
    async fn call(
        &self,
        peer: &PeerAddress,
        request: ClientRequest,
        timeout: Duration,
    ) -> Result<ClientResponse, CallError> {
        if matches!(request, ClientRequest::Encoded(_)) {
            let leader = codec::encode(&Some((Term::new(2), NodeId::new(2)))).unwrap();
            return Ok(ClientResponse::Encoded(Ok(leader)));
        }
        if matches!(request, ClientRequest::Scan { .. }) && peer.endpoint == endpoint(1) {
            self.cluster.script.lock().leader = Some(2);
            for step in 0..50 {
                runtime::sleep(Duration::from_millis(100)).await;
                if step < self.steps_with_progress {
                    Progress::current().unwrap().advance();
                }
            }
        }
        self.cluster.call(peer, request, timeout).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_scan_stays_with_a_follower_only_while_its_answer_arrives() {
    for (steps_with_progress, answering_node) in [(50, 1), (5, 2), (0, 2)] {
        let cluster = FakeCluster::three();
        let channel = Arc::new(SlowFollower { cluster: cluster.clone(), steps_with_progress });
        let client = Client::over(channel, ticket(&[1]), ClientOptions::default());
        client.scan(ScanRequest::new(KeyRange::all())).await.unwrap();
        assert_eq!(cluster.data_calls(), [answering_node], "{steps_with_progress} steps");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_small_write_is_repeated_while_the_leader_replicates_it() {
    for (bytes, is_repeated) in [(10, true), (5_000, false)] {
        let cluster = FakeCluster::three();
        let client = cluster.client(&[1]);
        client.set(key("k"), value("v")).await.unwrap();
        cluster.script.lock().calls.clear();
        cluster.gate.forget_permits(usize::MAX);
        let replication = async {
            runtime::sleep(Duration::from_secs(8)).await;
            cluster.gate.add_permits(1_000);
        };
        let write = client.set(key("k"), value(&"v".repeat(bytes)));
        tokio::join!(write, replication).0.unwrap();
        assert_eq!(cluster.stamps().len() > 1, is_repeated, "{bytes} bytes");
    }
}
