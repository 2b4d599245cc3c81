//! A node on the loopback interface, and a client that calls it with a ticket.
//!
//! `cargo run -p aspen-net --example node_and_client`

use std::sync::Arc;
use std::time::Duration;

use aspen_core::{
    Caller, ClientRequest, ClientResponse, ClusterId, GroupId, JoinReply, JoinRequest, Key,
    KeyValueStore, MemoryStore, NodeId, PeerHandler, PeerRejection, PeerRequest, ReadError,
    ReadRequest, RequestHandler, Rights, Value,
};
use aspen_net::{
    ClientNet, ClientNetOptions, Cookie, NetTimings, NodeNet, NodeNetOptions, PeerAddress,
    SecretKey, Ticket,
};
use bytes::Bytes;

/// Answers clients' reads from memory.
struct Handler(MemoryStore);

#[async_trait::async_trait]
impl RequestHandler for Handler {
    /// Concurrent requests of a client arrive together.
    async fn handle(&self, _: Caller, requests: Vec<ClientRequest>) -> Vec<ClientResponse> {
        let mut responses = Vec::new();
        for request in requests {
            responses.push(ClientResponse::Read(match request {
                ClientRequest::Read { request, .. } => self.0.read(request).await,
                _ => Err(ReadError::Unavailable("only reads are answered".to_owned())),
            }));
        }
        responses
    }

    async fn join(&self, _: JoinRequest) -> JoinReply {
        JoinReply::Refused("the cluster has one node".to_owned())
    }
}

/// Messages between nodes are opaque bytes. This handler returns them.
#[async_trait::async_trait]
impl PeerHandler for Handler {
    async fn handle(&self, _: NodeId, request: PeerRequest) -> Result<Bytes, PeerRejection> {
        Ok(request.payload)
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (key, value) = (Key::try_from("greeting")?, Value::try_from("hello")?);
    let handler = Arc::new(Handler(MemoryStore::new()));
    handler.0.set(key.clone(), value.clone()).await?;

    // Long enough for a busy machine.
    let timings =
        NetTimings { idle_timeout_ms: 10_000, connect_timeout_ms: 10_000, ..NetTimings::default() };
    let cookie = Cookie::new("the cluster's secret")?;
    let options = NodeNetOptions::new(NodeId::new(1), SecretKey::generate(), cookie);
    let node = NodeNet::bind(NodeNetOptions { timings: timings.clone(), ..options }).await?;
    let cluster = ClusterId::new([1; 16]);
    node.set_cluster(cluster);
    node.serve(handler.clone(), handler);

    let peer = PeerAddress::from(&node.record());
    let grant = Some(node.issue_grant(Rights::Read, None)?);
    let ticket = Ticket { cluster, peers: vec![peer.clone()], grant };
    let client =
        ClientNet::bind(&ticket, ClientNetOptions { timings, ..Default::default() }).await?;
    let request = ClientRequest::Read { group: GroupId::META, request: ReadRequest::one(key) };
    let response = client.call(&peer, request, Duration::from_secs(30)).await?;
    let ClientResponse::Read(reply) = response else { return Err("a wrong response".into()) };
    assert_eq!(reply?.values.remove(0).map(|entry| entry.value), Some(value));
    println!("the node has answered over QUIC");
    client.close().await;
    node.close().await;
    Ok(())
}
