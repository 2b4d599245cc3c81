//! Servers of etcd's protocol on loopback, and calls to them.

use std::io::Write;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use aspen_core::{GroupId, GroupMetrics};
use aspen_etcd::import::{RemoteError, RemoteEtcd};
use aspen_etcd::proto::{
    Empty, KeyValue, PutRequest, PutResponse, RangeRequest, RangeResponse, WatchCreateRequest,
    WatchRequest, WatchResponse,
};
use aspen_tests::ProcessCluster;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt};
use serde_json::Value as Json;

use crate::ports::free_address;
use crate::shell::{Daemon, eventually, with};

pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
pub(super) struct Endpoint(pub(super) u16);

pub(super) fn free_ports<const N: usize>() -> [u16; N] {
    [(); N].map(|()| free_address().port())
}

/// Starts nodes that all have a gateway, and waits until the keyspace has its voters.
pub(super) async fn cluster<const N: usize>(flags: &str) -> (ProcessCluster, [Endpoint; N]) {
    let (endpoints, flags) = (free_ports().map(Endpoint), flags.to_owned());
    let flags = move |id| endpoints[id as usize - 1].flags(&flags);
    let cluster = ProcessCluster::start_with(N as u64, flags).await;
    endpoints.iter().for_each(|endpoint| endpoint.wait_until_healthy());
    keyspace(&cluster, |metrics| metrics.voters.len() == N.min(3)).await;
    (cluster, endpoints)
}

/// Waits until the keyspace's leader reports something.
pub(super) async fn keyspace(
    cluster: &ProcessCluster,
    holds: impl Fn(&GroupMetrics) -> bool,
) -> GroupMetrics {
    let is_it =
        |it: &GroupMetrics| it.group == GroupId::ETCD && it.leader == Some(it.node) && holds(it);
    let found = cluster.wait_for(|status| {
        let mut groups = status.groups.iter().map(|group| group.metrics.clone());
        groups.find(is_it).ok_or_else(|| format!("{:?}", status.groups))
    });
    found.await
}

pub(super) fn real_etcd(dir: &Path) -> (Daemon, Endpoint) {
    let [client, peer] = free_ports().map(Endpoint);
    let flags = format!(
        "--data-dir etcd --listen-client-urls {client} --advertise-client-urls {client} \
         --listen-peer-urls {peer} --initial-advertise-peer-urls {peer} \
         --initial-cluster default={peer} --log-level error"
    );
    let mut etcd = Command::new("etcd");
    let daemon = Daemon::start(etcd.current_dir(dir).args(flags.split(' ')), dir.join("etcd.log"));
    client.wait_until_healthy();
    (daemon, client)
}

impl std::fmt::Display for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "http://127.0.0.1:{}", self.0)
    }
}

impl Endpoint {
    pub(super) fn flags(self, more: &str) -> Vec<String> {
        let flags = format!("--etcd-listen-client-urls {self} {more}");
        flags.split_whitespace().map(str::to_owned).collect()
    }

    /// Sends a request, such as `GET /health`. Returns the status and the body.
    pub(super) fn http(self, request: &str, body: &str) -> std::io::Result<(u16, String)> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.0))?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        let len = body.len();
        let request = format!("{request} HTTP/1.0\r\nContent-Length: {len}\r\n\r\n{body}");
        stream.write_all(request.as_bytes())?;
        let response = std::io::read_to_string(stream)?;
        let (head, body) =
            response.split_once("\r\n\r\n").ok_or(std::io::ErrorKind::InvalidData)?;
        Ok((head[9..12].parse().unwrap(), body.to_owned()))
    }

    pub(super) fn post(self, path: &str, body: impl ToString) -> (u16, Json) {
        let (status, body) = self.http(&format!("POST /v3/{path}"), &body.to_string()).unwrap();
        (status, serde_json::from_str(&body).unwrap())
    }

    #[track_caller]
    pub(super) fn ok(self, path: &str, body: Json) -> Json {
        let (status, response) = self.post(path, body);
        assert_eq!(status, 200, "{response}");
        response
    }

    pub(super) fn wait_until_healthy(self) {
        let health = || self.http("GET /health", "").map_err(|error| error.to_string());
        eventually(|| with(r#""health":"true""#, health()?.1));
    }

    pub(super) async fn grpc(self) -> RemoteEtcd {
        RemoteEtcd::connect(&self.to_string(), None, None).await.unwrap()
    }

    /// Returns the revision of the put.
    pub(super) async fn put(
        self,
        key: &'static str,
        value: impl Into<Bytes>,
        lease: i64,
    ) -> Result<i64, RemoteError> {
        let put = PutRequest { key: key.into(), value: value.into(), lease, ..Default::default() };
        let put: PutResponse = self.grpc().await.unary("/etcdserverpb.KV/Put", put).await?;
        Ok(put.header.unwrap().revision)
    }

    pub(super) async fn all_keys(self) -> Vec<KeyValue> {
        let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
        let found = self.grpc().await.unary::<RangeResponse>("/etcdserverpb.KV/Range", all).await;
        found.unwrap().kvs
    }

    /// Opens a watch, and keeps asking for its progress if `asks`.
    pub(super) async fn watch(self, create: WatchCreateRequest, asks: bool) -> Watch {
        let create = WatchRequest { create_request: Some(create), ..Default::default() };
        let asks = stream::repeat(()).take(if asks { usize::MAX } else { 0 }).then(async |()| {
            tokio::time::sleep(Duration::from_millis(10)).await;
            WatchRequest { progress_request: Some(Empty {}), ..Default::default() }
        });
        let requests = stream::iter([create]).chain(asks).boxed();
        Watch(self.grpc().await.call("/etcdserverpb.Watch/Watch", requests).await.unwrap())
    }

    /// Opens a watch on all keys, and waits until it is created.
    pub(super) async fn watch_all(self, start_revision: i64) -> Watch {
        let all = WatchCreateRequest { range_end: "\0".into(), ..Default::default() };
        let mut watch = self.watch(WatchCreateRequest { start_revision, ..all }, false).await;
        assert!(watch.next().await.created);
        watch
    }
}

pub(super) struct Watch(pub(super) BoxStream<'static, Result<WatchResponse, RemoteError>>);

impl Watch {
    pub(super) async fn next(&mut self) -> WatchResponse {
        tokio::time::timeout(TIMEOUT, self.0.next()).await.unwrap().unwrap().unwrap()
    }

    /// Returns the revision of the first event in the next message.
    pub(super) async fn next_revision(&mut self) -> i64 {
        self.next().await.events[0].kv.as_ref().unwrap().mod_revision
    }
}
