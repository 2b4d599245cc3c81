//! Lookup of members through their operations listeners.
//!
//! The answers are not authenticated; the join handshake verifies that a member has the cookie.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use aspen_core::{NodeRecord, runtime};
use aspen_net::PeerAddress;
use futures_util::future::join_all;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, lookup_host};

use crate::process::config::list_items;

/// The timeout for resolving a name, and for one request.
const STEP_TIMEOUT: Duration = Duration::from_secs(2);

/// How many addresses of one name are asked.
const ADDRESSES_MAX: usize = 32;

/// How much of a response is read.
const RESPONSE_BYTES_MAX: u64 = 16 * 1024;

/// Returns the members that answer. A node starts its listener only once it is a member.
pub(super) async fn find_members(seeds: &str) -> Vec<PeerAddress> {
    let resolving = list_items(seeds).map(|seed| attempt(seed.to_owned(), resolve(seed)));
    let addresses = join_all(resolving).await.into_iter().flatten().flatten();
    let asking: Vec<_> = addresses.map(|it| attempt(it.to_string(), ask(it))).collect();
    join_all(asking).await.into_iter().flatten().collect()
}

async fn attempt<T>(seed: String, step: impl Future<Output = io::Result<T>>) -> Option<T> {
    let outcome = runtime::timeout(STEP_TIMEOUT, step).await;
    let outcome = outcome.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    outcome.inspect_err(|error| tracing::info!(seed, %error, "no member at this seed")).ok()
}

async fn resolve(seed: &str) -> io::Result<Vec<SocketAddr>> {
    Ok(lookup_host(seed).await?.take(ADDRESSES_MAX).collect())
}

async fn ask(address: SocketAddr) -> io::Result<PeerAddress> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(format!("GET /peer HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes()).await?;
    let mut response = String::new();
    stream.take(RESPONSE_BYTES_MAX).read_to_string(&mut response).await?;
    let body = response.split_once("\r\n\r\n").map_or("", |(_, body)| body.trim());
    let not_aspen = |_| io::Error::other("this is not the `ops_listen` address of a node");
    Ok(PeerAddress::from(&body.parse::<NodeRecord>().map_err(not_aspen)?))
}
