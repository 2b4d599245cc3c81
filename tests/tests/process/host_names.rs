//! Nodes that are addressed only by name, and the resolvers that Aspen asks.

use std::net::UdpSocket;
use std::path::Path;
use std::process::Command;

use aspen_client::Ticket;
use aspen_tests::program;

use crate::hosts;
use crate::isolation::{isolated, run};
use crate::shell::{Daemon, PATIENCE, aspen, eventually, output, read, wait_for_voters, with};

/// Moves the hosts to 10.88.0.N, and updates their names.
pub(crate) fn move_hosts(dir: &Path, to: [u8; 3]) {
    let addresses = to.map(|last| format!("10.88.0.{last}"));
    hosts::publish_names(dir, |id| format!("node{id}"), &addresses);
    hosts::assign(addresses);
}

#[test]
fn process_nodes_addressed_by_name_recover_after_their_addresses_change() {
    let name = "host_names::process_nodes_addressed_by_name_recover_after_their_addresses_change";
    isolated(name, async {
        hosts::connect();
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        move_hosts(dir, [1, 2, 3]);
        let start = |id, flags: &str| {
            let flags =
                format!("--reach lan --listen 0.0.0.0:7400 --advertise node{id}:7400 {flags}");
            Daemon::node(hosts::on(id, &program("aspen-node")), dir, id, &flags)
        };
        let first = start(1, "--bootstrap");
        let key = first.peer().split('@').nth(1).unwrap().to_owned();
        let second = start(2, &format!("--peer 1@{key}@node1:7400"));
        let default_ticket = || read(&dir.join("1/ticket"));
        let by_name = || eventually(|| output(&mut aspen(&default_ticket()?, "ticket --names")));
        let third = start(3, &format!("--join {}", by_name()));
        wait_for_voters(&by_name(), &[1, 2, 3]);
        let ticket = by_name();
        let peers = |ticket: &str| ticket.parse::<Ticket>().unwrap().peers;
        assert!(peers(&ticket).iter().all(|peer| peer.sockets().count() == 0));
        assert!(peers(&default_ticket().unwrap()).iter().all(|peer| peer.names().is_empty()));
        let check = |value: &str, addresses: [u8; 3]| {
            eventually(|| output(&mut aspen(&ticket, &format!("kv set moved {value}"))));
            // Nodes also publish their new addresses, for tickets and versions without names.
            for (id, last) in (1..).zip(addresses) {
                let both = format!(r#"["10.88.0.{last}:7400","node{id}:7400"]"#);
                eventually(|| with(&both, output(&mut aspen(&ticket, "node list --json"))?));
            }
            let read = eventually(|| output(&mut aspen(&default_ticket()?, "kv get moved")));
            assert_eq!(read.trim(), value);
        };

        move_hosts(dir, [11, 12, 13]);
        check("while-running", [11, 12, 13]);

        // Each node gets the address that another one had.
        drop((first, second, third));
        move_hosts(dir, [12, 13, 11]);
        let _nodes = [1, 2, 3].map(|id| start(id, ""));
        check("while-stopped", [12, 13, 11]);
    });
}

/// iroh falls back to public resolvers by default. Here their addresses are the test's own, in a
/// network that reaches nothing else.
#[test]
fn process_names_go_only_to_the_configured_resolver() {
    isolated("host_names::process_names_go_only_to_the_configured_resolver", async {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("resolv.conf");
        std::fs::write(&file, "nameserver 127.0.0.1\n").unwrap();
        run("mount", &format!("--bind {} /etc/resolv.conf", file.display()));
        run("ip", "route add local default dev lo");
        let configured = UdpSocket::bind("127.0.0.1:53").unwrap();
        let public = ["1.1.1.1:53", "8.8.8.8:53"].map(|address| UdpSocket::bind(address).unwrap());
        let flags = "--bootstrap --reach relay --relay-url https://relay.example.org";
        let _node = Daemon::node(Command::new(program("aspen-node")), dir.path(), 1, flags);
        configured.set_read_timeout(Some(PATIENCE)).unwrap();
        let mut query = [0; 512];
        // Several lookups in a row, so that any fallback of the first has been sent.
        for _ in 0..12 {
            let (len, from) = configured.recv_from(&mut query).unwrap();
            // A response with the code SERVFAIL.
            (query[2], query[3]) = (0x81, 0x82);
            configured.send_to(&query[..len], from).unwrap();
        }
        for resolver in public {
            resolver.set_nonblocking(true).unwrap();
            assert!(resolver.recv(&mut query).is_err(), "{resolver:?} was asked");
        }
    });
}
