//! Nodes without a direct path, connected through relay servers, each with its own.
//!
//! One node listens only on IPv4 and the other only on IPv6, so that they cannot reach each other
//! directly.

use std::net::Ipv4Addr;
use std::process::Command;

use aspen_client::{PeerAddress, Ticket};
use aspen_tests::{ProcessCluster, program};
use iroh_relay::server::{RelayConfig, Server, ServerConfig};

pub(crate) async fn relay() -> (Server, String) {
    let mut config = ServerConfig::default();
    config.relay = Some(RelayConfig::new((Ipv4Addr::LOCALHOST, 0)));
    let server = Server::spawn(config).await.unwrap();
    let url = format!("http://{}", server.http_addr().unwrap());
    (server, url)
}

fn without_addresses(peer: &PeerAddress) -> PeerAddress {
    PeerAddress { addresses: Vec::new(), ..peer.clone() }
}

/// The ticket of a node, without its sockets.
fn only_through_relay(ticket: &str) -> Ticket {
    let ticket: Ticket = ticket.parse().unwrap();
    let peer = &ticket.peers[0];
    let relayed = without_addresses(peer).with_relay(&peer.relay().unwrap());
    Ticket { peers: vec![relayed], ..ticket }
}

fn aspen(ticket: &Ticket, arguments: &[&str]) -> String {
    let mut command = Command::new(program("aspen"));
    let output = command.args(arguments).args(["--ticket", &ticket.to_string()]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_nodes_and_commands_meet_through_the_relays_of_others() {
    let relays = [relay().await, relay().await];
    let urls = relays.each_ref().map(|(_, url)| url.clone());
    let cluster = ProcessCluster::start_with(2, move |id| {
        let (listen, url) = match id {
            1 => ("127.0.0.1:0", &urls[0]),
            _ => ("[::1]:0", &urls[1]),
        };
        ["--listen", listen, "--reach", "relay", "--relay-url", url].map(str::to_owned).into()
    })
    .await;
    for id in cluster.ids() {
        let url = relays[usize::try_from(id).unwrap() - 1].1.as_str();
        let ticket = std::fs::read_to_string(cluster.node_directory(id).join("ticket")).unwrap();
        let ticket = only_through_relay(&ticket);
        aspen(&ticket, &["kv", "set", "relayed", &id.to_string()]);
        // A ticket of a version that does not name relays.
        let unaware = Ticket { peers: vec![without_addresses(&ticket.peers[0])], ..ticket };
        let read = aspen(&unaware, &["kv", "get", "relayed", "--relay-url", url]);
        assert_eq!(read.trim(), id.to_string());
    }
}
