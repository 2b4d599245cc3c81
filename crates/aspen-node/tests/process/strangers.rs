//! What those cost a node who were not let in, spoken to with the QUIC library itself.

use std::process::Child;
use std::time::Duration;

use aspen_client::Ticket;
use aspen_core::runtime;
use futures_util::future::join_all;
use iroh::endpoint::presets;
use iroh::{Endpoint, EndpointAddr, EndpointId, RelayMode, TransportAddr};

use crate::cluster::{Dirs, PATIENCE, await_file};
use crate::program::node;

const STRANGERS: usize = 100;

/// What they may add to the node's memory together.
const ADDED_KIB_MAX: u64 = 25 * 1024;

/// What each tries to send on a stream.
const FLOOD_BYTES: usize = 4 * 1024 * 1024;

/// One of the fields of `/proc/PID/status`, in KiB.
fn memory_kib(node: &Child, field: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.id())).unwrap();
    let line = status.lines().find(|line| line.starts_with(field)).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

async fn endpoint() -> Endpoint {
    #[allow(deprecated, reason = "a post-quantum hello does not fit in one packet")]
    let builder = Endpoint::builder(presets::Empty)
        .crypto_provider(rustls::crypto::ring::default_provider().into())
        .relay_mode(RelayMode::Disabled);
    let builder = builder.clear_ip_transports().bind_addr("127.0.0.1:0").unwrap();
    builder.bind().await.unwrap()
}

/// Begins a hello, sends on every stream that it is given, and ends none, until it is sent away.
/// Returns `None` if that happens before the hello: a busy node lets some handshakes time out.
async fn flood(from: &Endpoint, node: EndpointAddr) -> Option<()> {
    let connection = from.connect(node, b"aspen/client/2").await.ok()?;
    let hello_len = 500_u32.to_le_bytes();
    let (mut hello, _answer) = connection.open_bi().await.ok()?;
    hello.write_all(&hello_len).await.ok()?;
    let flooding = async {
        let mut open = Vec::new();
        while let Ok((mut send, recv)) = connection.open_bi().await {
            let sent = runtime::timeout(Duration::from_millis(500), async {
                send.write_all(&vec![7; FLOOD_BYTES]).await
            });
            let _ = sent.await;
            open.push((send, recv));
        }
    };
    tokio::select! {
        _ = connection.closed() => {}
        () = flooding => {}
    }
    Some(())
}

/// One such connection took a node from 55 to 789 MiB: each of its 4,096 streams could leave 1.25
/// MB unread before anybody looked who called.
#[tokio::test(flavor = "multi_thread")]
async fn process_strangers_that_send_and_never_finish_cost_next_to_no_memory() {
    let dirs = Dirs::new();
    let mut node = node(&dirs.dir(1));
    let ticket: Ticket = await_file(&dirs.dir(1).join("ticket")).await.parse().unwrap();
    let peer = &ticket.peers[0];
    let id = EndpointId::from_bytes(peer.endpoint.as_bytes()).unwrap();
    let sockets = peer.addresses.iter().copied().map(TransportAddr::Ip);
    let address = EndpointAddr::from_parts(id, sockets);
    let before = memory_kib(&node, "VmRSS:");

    let endpoint = endpoint().await;
    let strangers = (0..STRANGERS).map(|_| flood(&endpoint, address.clone()));
    let ended = runtime::timeout(PATIENCE, join_all(strangers)).await.expect("all are sent away");
    let flooded = ended.into_iter().flatten().count();
    let added = memory_kib(&node, "VmHWM:").saturating_sub(before);
    node.kill().unwrap();
    node.wait().unwrap();
    println!("{flooded} of {STRANGERS} strangers flooded the node and took {added} KiB");
    assert!(flooded > 0, "no stranger got past the handshake");
    assert!(added <= ADDED_KIB_MAX, "{flooded} strangers took {added} KiB");
}
