//! Queries that a node answers through its own client.

use aspen_core::{
    Caller, ClientRequest, ClientResponse, EndpointKey, ReadError, Rights, SqlError, SqlRequest,
};

use crate::sharding::{machines, start, stop};

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_node_sends_a_query_elsewhere() {
    let dir = tempfile::tempdir().unwrap();
    let running = start(&machines::<1>(&dir), 2).await;
    let node = running[0].node.clone();
    stop(running).await;
    let caller =
        Caller { endpoint: EndpointKey::new([99; 32]), rights: Rights::Read, expires_ms: None };
    let request = ClientRequest::SqlAllShards { request: SqlRequest::new("SELECT * FROM kv") };
    let response = node.requests().handle(caller, vec![request]).await.pop().unwrap();
    let ClientResponse::Sql(Err(SqlError::Read(error))) = response else { panic!("{response:?}") };
    assert_eq!(error, ReadError::Unavailable("the node is stopping".to_owned()));
}
