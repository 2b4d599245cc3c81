//! Reads: retries, and the choice of the node.

use std::time::Duration;

use aspen_core::{
    Consistency, KeyRange, KeyValueStore, LeaseId, Leases, Projection, ReadError, ReadRequest,
    Revision, ScanRequest, SqlError, SqlQuery, SqlRequest, runtime,
};

use super::fake::{FakeCluster, key, value};
use crate::ClientOptions;

fn read(consistency: Consistency) -> ReadRequest {
    ReadRequest { keys: vec![key("k")], consistency }
}

#[tokio::test(start_paused = true)]
async fn a_linearizable_read_finds_the_leader_by_its_hint() {
    let cluster = FakeCluster::three();
    cluster.script.lock().leader = Some(3);
    let client = cluster.client(&[1]);
    client.set(key("k"), value("v")).await.unwrap();
    assert_eq!(client.get(key("k")).await.unwrap().unwrap().value, value("v"));
    assert_eq!(*cluster.data_calls().last().unwrap(), 3);
}

#[tokio::test(start_paused = true)]
async fn stale_reads_are_spread_and_survive_dead_nodes() {
    let cluster = FakeCluster::three();
    let client = cluster.client(&[1, 2, 3]);
    for _ in 0..6 {
        client.read(read(Consistency::Stale)).await.unwrap();
    }
    let asked: std::collections::BTreeSet<_> = cluster.data_calls().into_iter().collect();
    assert_eq!(asked, [1, 2, 3].into());
    cluster.script.lock().down = [1, 2].into();
    for _ in 0..6 {
        client.read(read(Consistency::Stale)).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn reads_leave_a_slow_replica_unless_all_are_slow() {
    let cluster = FakeCluster::three();
    let client = cluster.client(&[1, 2, 3]);
    client.set(key("k"), value("v")).await.unwrap();
    client.status().await.unwrap();
    let calls_of_six_reads = async |slow: &[u8]| {
        cluster.script.lock().slow = slow.iter().copied().collect();
        cluster.script.lock().calls.clear();
        for _ in 0..6 {
            client.read(read(Consistency::Stale)).await.unwrap();
        }
        cluster.data_calls()
    };
    let calls = calls_of_six_reads(&[2]).await;
    assert_eq!((calls.len(), calls.iter().filter(|node| **node == 2).count()), (7, 1));
    calls_of_six_reads(&[1, 2, 3]).await;
    assert_eq!(calls_of_six_reads(&[1, 2, 3]).await.len(), 6);
}

#[tokio::test(start_paused = true)]
async fn a_past_revision_that_a_follower_lacks_is_read_at_the_leader() {
    let cluster = FakeCluster::three();
    let client = cluster.client(&[1, 2, 3]);
    client.set(key("k"), value("v")).await.unwrap();
    cluster.script.lock().lagging = [(2, 0), (3, 0)].into();
    for _ in 0..4 {
        let reply = client.read(read(Consistency::AtRevision(Revision::new(1)))).await.unwrap();
        assert!(reply.values[0].is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn a_revision_that_no_node_has_is_an_error() {
    let cluster = FakeCluster::three();
    let client = cluster.client(&[1, 2, 3]);
    let error = client.read(read(Consistency::AtRevision(Revision::new(9)))).await.unwrap_err();
    assert!(matches!(error, ReadError::FutureRevision { .. }), "{error:?}");
}

#[tokio::test(start_paused = true)]
async fn a_read_without_a_leader_ends_at_its_deadline() {
    let cluster = FakeCluster::three();
    cluster.script.lock().leader = None;
    let options = ClientOptions { request_timeout_ms: 400, ..ClientOptions::default() };
    let client = cluster.client_with(&[1, 2, 3], options);
    let error = client.get(key("k")).await.unwrap_err();
    assert!(matches!(&error, ReadError::Timeout(text) if text.contains("not the leader")));
}

#[tokio::test(start_paused = true)]
async fn scans_are_validated_locally_and_answered() {
    let cluster = FakeCluster::three();
    let client = cluster.client(&[1]);
    let invalid = ScanRequest { limit: 0, ..ScanRequest::new(KeyRange::all()) };
    assert!(matches!(client.scan(invalid).await, Err(ReadError::Invalid(_))));
    assert!(cluster.script.lock().calls.is_empty());
    client.set(key("k"), value("v")).await.unwrap();
    assert_eq!(client.scan(ScanRequest::new(KeyRange::all())).await.unwrap().count, 1);
}

#[tokio::test(start_paused = true)]
async fn sql_follows_the_leader_and_is_validated_locally() {
    let cluster = FakeCluster::three();
    cluster.script.lock().leader = Some(2);
    let client = cluster.client(&[1]);
    let endless = SqlRequest { timeout_ms: 60_000, ..SqlRequest::new("SELECT 1") };
    let error = client.sql(endless).await.unwrap_err();
    assert!(matches!(error, SqlError::Read(ReadError::Invalid(_))), "{error}");
    assert!(cluster.script.lock().calls.is_empty());
    assert_eq!(client.sql(SqlRequest::new("SELECT 1")).await.unwrap().columns, ["n"]);
}

#[tokio::test(start_paused = true)]
async fn any_node_answers_sql_over_several_shards() {
    let cluster = FakeCluster::three();
    cluster.script.lock().further_shards = 3;
    cluster.script.lock().down = [1, 3].into();
    let client = cluster.client(&[1, 2, 3]);
    assert_eq!(client.sql(SqlRequest::new("SELECT 1")).await.unwrap().columns, ["n"]);
}

/// A count of ten million keys takes a busy node longer than any other read may take.
#[tokio::test(start_paused = true)]
async fn a_long_count_is_waited_for_past_the_deadline_of_reads() {
    let cluster = FakeCluster::three();
    let client = cluster.client(&[1]);
    client.set(key("k"), value("v")).await.unwrap();
    let count =
        ScanRequest { projection: Projection::CountOnly, ..ScanRequest::new(KeyRange::all()) };
    cluster.script.lock().count_takes = Duration::from_secs(30);
    assert_eq!(client.scan(count.clone()).await.unwrap().count, 1);
    cluster.script.lock().count_takes = Duration::from_secs(300);
    assert!(matches!(client.scan(count).await, Err(ReadError::Timeout(_))));
}

#[tokio::test(start_paused = true)]
async fn a_keep_alive_does_not_wait_for_reads() {
    let cluster = FakeCluster::three();
    let options = ClientOptions { reads_in_flight_max: 1, ..ClientOptions::default() };
    let client = cluster.client_with(&[1], options);
    cluster.script.lock().count_takes = Duration::from_secs(30);
    let count =
        ScanRequest { projection: Projection::CountOnly, ..ScanRequest::new(KeyRange::all()) };
    let others = async {
        runtime::sleep(Duration::from_secs(1)).await;
        assert_eq!(client.keep_alive(vec![LeaseId::new(1)]).await, Ok(vec![None]));
        assert!(matches!(client.get(key("k")).await, Err(ReadError::Overloaded(_))));
    };
    futures_util::future::join(client.scan(count), others).await.0.unwrap();
}
