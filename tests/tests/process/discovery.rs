//! Nodes that find each other without a ticket, also after all of them have moved.

use aspen_tests::program;

use crate::hosts;
use crate::isolation::{isolated, run};
use crate::shell::{Daemon, aspen, eventually, output, read, wait_for_voters, with};

#[test]
fn process_nodes_and_clients_find_each_other_by_the_cookie() {
    isolated("discovery::process_nodes_and_clients_find_each_other_by_the_cookie", async {
        hosts::connect();
        let dir = tempfile::tempdir().unwrap();
        let start = |id| {
            let flags = format!("--discover lan --bootstrap={}", id == 1);
            Daemon::node(hosts::on(id, &program("aspen-node")), dir.path(), id, &flags)
        };
        let found = |cookie, command: &str| {
            output(
                aspen("", &format!("--discover lan --timeout 4s {command}"))
                    .env("ASPEN_COOKIE", cookie),
            )
        };
        let nodes = [3, 2, 1].map(start);
        wait_for_voters(&eventually(|| found("secret", "ticket")), &[1, 2, 3]);
        eventually(|| found("secret", "kv set greeting hello"));
        with("no node with this cookie", found("another", "kv get greeting").unwrap_err()).unwrap();

        drop(nodes);
        hosts::renumber(1);
        let _nodes = [1, 2, 3].map(start);
        assert_eq!(eventually(|| found("secret", "kv get greeting")), "hello\n");
        eventually(|| {
            (1..=3).try_fold(found("secret", "node list")?, |list, id| {
                with(&format!("10.88.1.{id}:"), list)
            })
        });
    });
}

#[test]
fn process_peers_are_given_by_hand() {
    isolated("discovery::process_peers_are_given_by_hand", async {
        hosts::connect();
        let dir = tempfile::tempdir().unwrap();
        let start = |id, flags: &str| {
            let flags = format!("--reach lan --listen 0.0.0.0:7400 {flags}");
            Daemon::node(hosts::on(id, &program("aspen-node")), dir.path(), id, &flags)
        };
        let ticket = || eventually(|| read(&dir.path().join("1/ticket")));
        let run = |command: &str| output(&mut aspen(&ticket(), command));
        let first = start(1, "--bootstrap");
        let second = start(2, &format!("--peer {}", first.peer()));
        wait_for_voters(&ticket(), &[1, 2]);
        run("kv set greeting hello").unwrap();

        drop((first, second));
        hosts::renumber(1);
        let (first, second) = (start(1, ""), start(2, ""));
        let wrong = first.peer().replacen('1', "2", 1);
        with("no_majority", run("doctor --json").unwrap_err()).unwrap();
        with("has the key", run(&format!("cluster connect --peer {wrong}")).unwrap_err()).unwrap();
        run(&format!("cluster connect --peer {}", second.peer())).unwrap();
        assert_eq!(eventually(|| run("kv get greeting")), "hello\n");

        drop((first, second));
        hosts::renumber(2);
        let first = start(1, "");
        let _second = start(2, &format!("--peer {}", first.peer()));
        assert_eq!(eventually(|| run("kv get greeting")), "hello\n");
    });
}

#[test]
fn process_discovery_waits_for_a_network_and_needs_no_default_route() {
    isolated(
        "discovery::process_discovery_waits_for_a_network_and_needs_no_default_route",
        async {
            hosts::connect();
            let dir = tempfile::tempdir().unwrap();
            let start = |id| {
                run("ip", &format!("-n host{id} link set eth0 down"));
                let flags = format!("--discover lan --bootstrap={}", id == 1);
                let node =
                    Daemon::node(hosts::on(id, &program("aspen-node")), dir.path(), id, &flags);
                eventually(|| {
                    with("supports multicast", read(&dir.path().join(format!("{id}.log")))?)
                });
                node
            };
            let _nodes = [1, 2].map(start);
            // The first host's default route leads to another network, and the second has none.
            run("ip", "-n host1 link add name wan up type veth peer name modem");
            run("ip", "-n host1 link set modem up");
            run("ip", "-n host1 addr add 10.99.0.1/24 dev wan");
            run("ip", "-n host1 route add default dev wan");
            run("ip", "-n host1 link set eth0 up");
            run("ip", "-n host2 link set eth0 up");
            wait_for_voters(&eventually(|| read(&dir.path().join("2/ticket"))), &[1, 2]);
        },
    );
}
