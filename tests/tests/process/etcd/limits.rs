//! Each limit of a gateway is filled: further use is refused, other calls work, and it recovers.

use std::io::{Read, Write};
use std::net::TcpStream;

use aspen_etcd::proto::{
    PutRequest, RangeRequest, RangeResponse, WatchCreateRequest, WatchRequest, WatchResponse,
};
use futures_util::stream::{self, FuturesUnordered, StreamExt};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::json;

use super::endpoint::{Endpoint, TIMEOUT, cluster};
use super::stalled_client::StalledClient;
use crate::shell::{eventually, with};

/// Gives the gateway the most memory that it ever uses.
const LARGE_BUDGET: &str = "--memory-bytes-max 1073741824";
const WATCH: &str = "/etcdserverpb.Watch/Watch";
const RANGE: &str = "/etcdserverpb.KV/Range";
const TOO_MANY: &str = "etcdserver: too many requests";

/// Sends a request, and returns the open connection with the start of the response.
fn begin(endpoint: Endpoint, request: &str, body: &str) -> Result<(TcpStream, String), String> {
    let mut stream = TcpStream::connect(("127.0.0.1", endpoint.0)).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let request = format!("{request} HTTP/1.1\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    let mut status = [0; 12];
    let sent = stream.write_all(request.as_bytes());
    sent.and_then(|()| stream.read_exact(&mut status)).map_err(|error| error.to_string())?;
    Ok((stream, String::from_utf8_lossy(&status[9..]).into_owned()))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "opens 10,000 connections"]
async fn process_connections_beyond_the_limit_are_closed() {
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files }).unwrap();
    let (_cluster, [endpoint]) = cluster("").await;
    let connect = || begin(endpoint, "GET /version", "");
    let mut open: Vec<_> = (0..10_100).map_while(|_| connect().ok()).collect();
    assert_eq!(open.len(), 10_000);
    open.pop();
    eventually(|| with("200", connect()?.1));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "opens 30,000 calls, and waits until a third of them time out"]
async fn process_streams_and_stalled_calls_have_separate_limits() {
    let (_cluster, [endpoint]) = cluster("").await;
    let grpc = endpoint.grpc().await;
    let watch = |_| grpc.call::<WatchResponse>(WATCH, stream::pending::<WatchRequest>());
    let streams: Vec<_> =
        stream::iter(0..20_000).map(watch).buffered(100).map(Result::unwrap).collect().await;
    assert_eq!(watch(0).await.err().unwrap().message, TOO_MANY);
    endpoint.put("a", "v", 0).await.unwrap();
    drop(streams);

    let put = |_| grpc.call::<()>("/etcdserverpb.KV/Put", stream::pending::<PutRequest>());
    let stalled: FuturesUnordered<_> = (0..10_100).map(put).collect();
    let codes: Vec<_> = stalled.map(|call| call.err().unwrap().code).collect().await;
    let [timed_out, refused] = [4, 8].map(|code| codes.iter().filter(|it| **it == code).count());
    assert_eq!((timed_out, refused), (10_000, 100));
    endpoint.put("a", "v", 0).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn process_watches_beyond_their_memory_limit_are_canceled() {
    let (_cluster, [endpoint]) = cluster("").await;
    let create = WatchCreateRequest { key: vec![1; 8_000].into(), ..Default::default() };
    let request = WatchRequest { create_request: Some(create.clone()), ..Default::default() };
    let cancel = WatchRequest { cancel_request: Some(Default::default()), ..Default::default() };
    let requests =
        stream::repeat(request.clone()).take(9_000).chain(stream::iter([cancel, request]));
    let mut watch = endpoint.grpc().await.call::<WatchResponse>(WATCH, requests).await.unwrap();
    let responses: Vec<_> = watch.by_ref().take(9_002).map(Result::unwrap).collect().await;
    assert!(
        !responses[4_000].canceled && responses[8_999].cancel_reason.contains("too many watches")
    );
    assert!(responses[9_001].created && !responses[9_001].canceled);
    assert!(endpoint.watch(create, false).await.next().await.canceled);
    endpoint.put("a", "v", 0).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "fills a gigabyte of memory"]
async fn process_unread_responses_count_against_the_memory_limit() {
    let (_cluster, [endpoint]) = cluster(LARGE_BUDGET).await;
    for key in 0..32 {
        let put = PutRequest {
            key: vec![key].into(),
            value: vec![1; 1 << 20].into(),
            ..Default::default()
        };
        endpoint.grpc().await.unary::<()>("/etcdserverpb.KV/Put", put).await.unwrap();
    }
    let all = json!({"key": "AA==", "range_end": "AA=="}).to_string();
    let by_json = || begin(endpoint, "POST /v3/kv/range", &all).unwrap();
    let _unread_json = [by_json(), by_json(), by_json()];
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    let mut unread = Vec::new();
    for _ in 0..40 {
        let (grpc, request) = (endpoint.grpc().await, stream::iter([all.clone()]));
        match grpc.call::<RangeResponse>(RANGE, request).await {
            Ok(response) => unread.push(response),
            Err(error) => {
                assert_eq!(error.message, TOO_MANY);
                break;
            }
        }
    }
    // The three in base64 take as much as four of these.
    assert!((25..=28).contains(&unread.len()), "{}", unread.len());
    endpoint.put("small", "v", 0).await.unwrap();
    // The gateway disconnects the clients that do not read.
    eventually(|| with("200", by_json().1));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "fills a gigabyte of memory"]
async fn process_small_unread_responses_are_bounded_and_do_not_end_other_watches() {
    let (_cluster, [endpoint]) = cluster(LARGE_BUDGET).await;
    endpoint.put("small", vec![1; 30_000], 0).await.unwrap();
    let revision = endpoint.put("large", vec![1; 1 << 20], 0).await.unwrap();
    let (mut client, get) = (
        StalledClient::connect(endpoint),
        RangeRequest { key: "small".into(), ..Default::default() },
    );
    let accepted = (0..400).take_while(|_| client.are_accepted(RANGE, &get, 100)).count() * 100;
    assert!((30_000..36_000).contains(&accepted), "{accepted}");
    endpoint.put("other", "v", 0).await.unwrap();
    assert_eq!(endpoint.watch_all(revision).await.next_revision().await, revision);
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_burst_of_small_messages_keeps_its_connection() {
    let (_cluster, [endpoint]) = cluster("").await;
    let mut client = StalledClient::connect(endpoint);
    let create = WatchRequest { create_request: Some(Default::default()), ..Default::default() };
    client.stream(WATCH, &create, 9_000);
    assert!(client.are_accepted(RANGE, &RangeRequest { key: "a".into(), ..Default::default() }, 1));
}
