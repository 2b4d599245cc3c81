//! Local networks as they are: IPv6, Docker's bridge, firewalls, and addresses that move.

use std::path::Path;

use aspen_client::{Client, ClientOptions};
use aspen_core::{Key, KeyValueStore, Value};
use aspen_tests::program;

use crate::hosts;
use crate::isolation::{isolated, run};
use crate::shell::{Daemon, aspen, eventually, output, read, wait_for_voters, with};

const PACKAGED_SETTINGS: &str = include_str!("../../../packaging/debian/node.toml");

fn node(dir: &Path, id: u64, flags: &str) -> Daemon {
    Daemon::node(hosts::on(id, &program("aspen-node")), dir, id, &format!("--reach lan {flags}"))
}

/// Starts a node on each host, and returns them with the first one's ticket.
pub(crate) fn three(dir: &Path, flags: impl Fn(u64) -> String) -> ([Daemon; 3], String) {
    let start = |id, role: &str| node(dir, id, &format!("--listen [::]:7400 {role} {}", flags(id)));
    let first = start(1, "--bootstrap");
    let ticket = eventually(|| read(&dir.join("1/ticket")));
    let join = format!("--join {ticket}");
    let nodes = [first, start(2, &join), start(3, &join)];
    wait_for_voters(&ticket, &[1, 2, 3]);
    (nodes, ticket)
}

#[test]
#[ignore = "starts five clusters"]
fn process_the_packaged_address_serves_every_family() {
    isolated("networks::process_the_packaged_address_serves_every_family", async {
        hosts::connect();
        run("ip", "addr add fd88::254/64 dev switch nodad");
        run("ip", "netns exec host1 sysctl -q net.ipv6.conf.all.disable_ipv6=1");
        run("ip", "-n host2 -4 addr flush dev eth0");
        run("ip", "-n host2 addr add fd88::2/64 dev eth0 nodad");
        run("ip", "-n host3 addr add fd88::3/64 dev eth0 nodad");
        let packaged = PACKAGED_SETTINGS.lines().find_map(|line| line.strip_prefix("listen = "));
        let packaged = packaged.unwrap().trim_matches('"');
        for (id, listen, address) in [
            (1, packaged, "10.88.0.1:7400"),
            (2, packaged, "[fd88::2]:7400"),
            (3, packaged, "10.88.0.3:7400"),
            (2, "0.0.0.0:7400 --advertise [fd88::2]:7400", "[fd88::2]:7400"),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let node = node(dir.path(), id, &format!("--bootstrap --listen {listen}"));
            with(address, node.peer()).unwrap();
            let ticket = eventually(|| read(&dir.path().join(format!("{id}/ticket"))));
            eventually(|| output(&mut aspen(&ticket, "kv set key value")));
        }
        let dir = tempfile::tempdir().unwrap();
        let _deaf = node(dir.path(), 2, "--bootstrap --listen 0.0.0.0:7400");
        eventually(|| with("other machines cannot reach", read(&dir.path().join("2.log"))?));
    });
}

#[test]
#[ignore = "waits for timeouts"]
fn process_doctor_shows_the_routes_from_its_machine() {
    isolated("networks::process_doctor_shows_the_routes_from_its_machine", async {
        hosts::connect();
        for id in 1..=3 {
            // The address of Docker's bridge.
            run("ip", &format!("-n host{id} addr add 172.17.0.1/32 dev eth0"));
        }
        run("ip", "route add blackhole 172.17.0.1");
        let dir = tempfile::tempdir().unwrap();
        let (_nodes, ticket) = three(dir.path(), |_| String::new());
        let mut doctor = hosts::on(2, &program("aspen"));
        let report = output(doctor.env("ASPEN_TICKET", &ticket).arg("doctor"));
        let report = report.unwrap_or_else(|warned| warned);
        for id in [1, 3] {
            with(&format!("node {id}: reached directly at 10.88.0.{id}:7400"), report.clone())
                .unwrap();
        }

        run("ip", "route add blackhole 10.88.0.3");
        let report = output(&mut aspen(&ticket, "doctor")).unwrap_err();
        for part in ["node 3 is running, but this machine cannot reach it", "10.88.0.3:7400", "UDP"]
        {
            with(part, report.clone()).unwrap();
        }
    });
}

#[test]
#[ignore = "depends on timing"]
fn process_a_running_client_follows_nodes_that_swap_addresses() {
    isolated("networks::process_a_running_client_follows_nodes_that_swap_addresses", async {
        hosts::connect();
        let dir = tempfile::tempdir().unwrap();
        let move_hosts = |to| crate::host_names::move_hosts(dir.path(), to);
        move_hosts([1, 2, 3]);
        let (_nodes, ticket) = three(dir.path(), |id| format!("--advertise node{id}:7400"));
        let options = ClientOptions { request_timeout_ms: 5_000, ..ClientOptions::default() };
        let client = Client::connect_with(ticket.trim().parse().unwrap(), options).await.unwrap();
        client.status().await.unwrap();
        for addresses in [[2, 3, 1], [3, 1, 2]] {
            move_hosts(addresses);
            let written = client.set(Key::try_from("key").unwrap(), Value::new(vec![1]).unwrap());
            written.await.unwrap();
        }
    });
}
