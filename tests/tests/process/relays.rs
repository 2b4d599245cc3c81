//! Nodes without a direct path, connected through relay servers, each with its own.
//!
//! One node listens only on IPv4 and the other only on IPv6, so that they cannot reach each other
//! directly.

use std::net::{Ipv4Addr, TcpListener};
use std::process::Command;

use aspen_client::{PeerAddress, Ticket};
use aspen_tests::{ProcessCluster, program};
use iroh_relay::server::{CertConfig, RelayConfig, Server, ServerConfig, TlsConfig};

use crate::shell::{self, Daemon, eventually, output, read};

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
    let silent = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let gone_url = format!("http://{}", silent.local_addr().unwrap());
    for id in cluster.ids() {
        let url = relays[usize::try_from(id).unwrap() - 1].1.as_str();
        let ticket = std::fs::read_to_string(cluster.node_directory(id).join("ticket")).unwrap();
        let ticket = only_through_relay(&ticket);
        aspen(&ticket, &["kv", "set", "relayed", &id.to_string()]);
        // `--relay-url` replaces a relay that is gone, but does not hide one that works.
        let gone = without_addresses(&ticket.peers[0]).with_relay(&gone_url);
        aspen(&Ticket { peers: vec![gone], ..ticket.clone() }, &["ticket", "--relay-url", url]);
        let (_, other_url) = relays.iter().find(|(_, other)| other != url).unwrap();
        aspen(&ticket, &["ticket", "--relay-url", other_url]);
        // A ticket of a version that does not name relays.
        let unaware = Ticket { peers: vec![without_addresses(&ticket.peers[0])], ..ticket };
        let read = aspen(&unaware, &["kv", "get", "relayed", "--relay-url", url]);
        assert_eq!(read.trim(), id.to_string());
    }
}

/// Earlier releases put such a URL into tickets and the registry as it was given.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_a_relay_url_may_have_the_path_of_the_endpoint() {
    let (_server, url) = relay().await;
    let (dir, endpoint) = (tempfile::tempdir().unwrap(), format!("{url}/relay"));
    let flags = format!("--bootstrap --listen 127.0.0.1:0 --reach relay --relay-url {endpoint}");
    let _node = Daemon::node(Command::new(program("aspen-node")), dir.path(), 1, &flags);
    let ticket = only_through_relay(&eventually(|| read(&dir.path().join("1/ticket"))));
    let stored = without_addresses(&ticket.peers[0]).with_relay(&endpoint);
    for ticket in [Ticket { peers: vec![stored], ..ticket.clone() }, ticket] {
        eventually(|| output(&mut shell::aspen(&ticket.to_string(), "kv set relayed yes")));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_a_relay_may_have_a_certificate_of_a_private_ca() {
    let dir = tempfile::tempdir().unwrap();
    let certified = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let ca_file = dir.path().join("ca.pem");
    std::fs::write(&ca_file, certified.cert.pem()).unwrap();
    #[allow(deprecated, reason = "the other provider needs aws-lc, a large C build")]
    let provider = rustls::crypto::ring::default_provider().into();
    let tls = rustls::ServerConfig::builder_with_provider(provider);
    let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let key = certified.signing_key.serialize_der().try_into().unwrap();
    let server_config = tls.with_single_cert(vec![certified.cert.der().clone()], key).unwrap();
    let mut relay = RelayConfig::new((Ipv4Addr::LOCALHOST, 0));
    relay.tls =
        Some(TlsConfig::new((Ipv4Addr::LOCALHOST, 0), CertConfig::Manual { server_config }));
    let mut config = ServerConfig::default();
    config.relay = Some(relay);
    let server = Server::spawn(config).await.unwrap();

    let mut node = Command::new(program("aspen-node"));
    node.env("SSL_CERT_FILE", &ca_file);
    let flags =
        format!("--bootstrap --reach relay --relay-url https://{}", server.https_addr().unwrap());
    let _node = Daemon::node(node, dir.path(), 1, &flags);
    let ticket = only_through_relay(&eventually(|| read(&dir.path().join("1/ticket")))).to_string();
    let set = || shell::aspen(&ticket, "kv set relayed yes --timeout 3s");
    eventually(|| output(set().env("SSL_CERT_FILE", &ca_file)));
    let refusal = || output(&mut set()).expect_err("an unknown authority was trusted");
    eventually(|| shell::with("its certificate is not trusted", refusal()));
    let _distrustful = Daemon::node(Command::new(program("aspen-node")), dir.path(), 2, &flags);
    eventually(|| shell::with("cannot connect to the relay", read(&dir.path().join("2.log"))?));
}
