//! Three nodes and a client, each behind its own NAT, and the relay of the networking guide.
//!
//! The test's namespace is the Internet, and runs `iroh-relay`. No route leads out of it.

use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use aspen_tests::program;
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use crate::hosts;
use crate::isolation::{isolated, run};
use crate::shell::{Daemon, are_installed, eventually, output, read, with};

const GUIDE: &str = include_str!("../../../docs/guide/networking.md");
const RELAY: &str = "198.51.100.254";

/// The client's host.
const CLIENT: u64 = 4;

/// Long enough for iroh's pauses between attempts to reach their maximum.
const OUTAGE: Duration = Duration::from_secs(45);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Nat {
    /// Keeps a socket's port for all destinations, and admits only replies.
    Home,
    /// Picks another port for each destination.
    Symmetric,
    TcpOnly,
}

/// Adds a host behind a router. All hosts have the same private address, as at home.
fn add_site(id: u64, nat: Nat) {
    for command in [
        format!("netns add router{id}"),
        format!("netns add host{id}"),
        format!("link add name port{id} type veth peer name wan netns router{id}"),
        format!("link set port{id} master internet up"),
        format!("-n router{id} link add name lan up type veth peer name eth0 netns host{id}"),
        format!("-n router{id} link set wan up"),
        format!("-n router{id} addr add 198.51.100.{id}/24 dev wan"),
        format!("-n router{id} addr add 192.168.1.1/24 dev lan"),
        format!("netns exec router{id} sysctl -q net.ipv4.ip_forward=1"),
        format!("-n host{id} link set lo up"),
        format!("-n host{id} link set eth0 up"),
        format!("-n host{id} addr add 192.168.1.2/24 dev eth0"),
        format!("-n host{id} route add default via 192.168.1.1"),
    ] {
        run("ip", &command);
    }
    let ports = if nat == Nat::Symmetric { "fully-random" } else { "" };
    let filter = if nat == Nat::TcpOnly { "ip protocol udp drop;" } else { "" };
    let rules = format!(
        "table ip site {{
            chain outbound {{ type nat hook postrouting priority 100; masquerade {ports}; }}
            chain inbound {{ type filter hook input priority 0; policy drop; }}
            chain transit {{ type filter hook forward priority 0; {filter} }}
        }}"
    );
    let router = format!("router{id}");
    output(Command::new("ip").args(["netns", "exec", &router, "nft", &rules])).unwrap();
}

fn start_relay(dir: &Path) -> Daemon {
    let mut relay = Command::new("iroh-relay");
    relay.current_dir(dir).args(["--config-path", "relay.toml"]);
    Daemon::start(&mut relay, dir.join("relay.log"))
}

struct Sites {
    nodes: Vec<Daemon>,
    relay: Option<Daemon>,
    dir: TempDir,
}

impl Sites {
    /// Returns once the nodes have formed a cluster, and the client has written to it.
    fn start(nat: Nat) -> Self {
        run("mount", "-t tmpfs aspen-test /run");
        run("ip", "link add name internet up type bridge");
        run("ip", &format!("addr add {RELAY}/24 dev internet"));
        (1..=CLIENT).for_each(|id| add_site(id, nat));

        let dir = tempfile::tempdir().unwrap();
        let write = |name, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
        let names = [RELAY, "127.0.0.1"].map(str::to_owned);
        let certified = rcgen::generate_simple_self_signed(names).unwrap();
        write("relay.crt", &certified.cert.pem());
        write("relay.key", &certified.signing_key.serialize_pem());
        write(
            "relay.toml",
            GUIDE.split("```").find_map(|block| block.strip_prefix("toml")).unwrap(),
        );

        let mut sites = Self { nodes: Vec::new(), relay: Some(start_relay(dir.path())), dir };
        sites.start_node(1, "--bootstrap");
        let join = format!("--join {}", eventually(|| read(&sites.dir.path().join("1/ticket"))));
        sites.start_node(2, &join);
        sites.start_node(3, &join);
        sites.wait_for("cluster status --json", |status| {
            let groups = status["groups"].as_array().unwrap();
            groups.iter().all(|group| group["voters"] == json!([1, 2, 3]))
        });
        eventually(|| output(&mut sites.aspen("kv set key formed")));
        sites
    }

    fn on(&self, id: u64, name: &str) -> Command {
        let mut command = hosts::on(id, &program(name));
        command.env("SSL_CERT_FILE", self.dir.path().join("relay.crt"));
        command
    }

    fn start_node(&mut self, id: u64, role: &str) {
        let flags = format!("--listen [::]:7400 --reach relay --relay-url https://{RELAY} {role}");
        self.nodes.push(Daemon::node(self.on(id, "aspen-node"), self.dir.path(), id, &flags));
    }

    fn aspen(&self, arguments: &str) -> Command {
        let mut command = self.on(CLIENT, "aspen");
        command.arg("--ticket-file").arg(self.dir.path().join("1/ticket"));
        command.args(arguments.split(' '));
        command
    }

    /// Repeats a command until its JSON is accepted, whatever its exit code.
    fn wait_for(&self, arguments: &str, accepts: impl Fn(&Json) -> bool) {
        eventually(|| {
            let done = self.aspen(arguments).output().unwrap();
            serde_json::from_slice(&done.stdout).ok().filter(&accepts).ok_or(format!("{done:?}"))
        });
    }

    /// Waits until the client and the nodes all use this kind of path.
    fn wait_for_paths(&self, path: &str) {
        self.wait_for("doctor --json", |report| {
            let count = |list: &str, field: &str, value: &str| {
                report[list]
                    .as_array()
                    .into_iter()
                    .flatten()
                    .filter(|row| row[field] == value)
                    .count()
            };
            let relayed_nodes = if path == "relay" { 3 } else { 0 };
            count("routes", "path", path) == 3
                && count("findings", "check", "relayed") == relayed_nodes
        });
    }

    /// Starts a client that keeps running, and waits until it receives changes.
    fn start_watch(&self) -> Daemon {
        let changes = self.dir.path().join("changes");
        let mut watch = self.aspen("watch key --timeout 5m");
        watch.stdout(File::create(&changes).unwrap());
        let watch = Daemon::start(&mut watch, self.dir.path().join("watch.log"));
        eventually(|| {
            output(&mut self.aspen("kv set key watched"))?;
            with("watched", read(&changes)?)
        });
        watch
    }

    fn wait_for_change(&self, value: &str) {
        eventually(|| with(value, read(&self.dir.path().join("changes"))?));
    }
}

fn behind(nat: Nat, name: &str, test: impl FnOnce(Sites)) {
    if are_installed(&["iroh-relay", "nft", "socat"]) {
        isolated(name, async { test(Sites::start(nat)) });
    }
}

#[test]
#[ignore = "needs iroh-relay and nft"]
fn process_direct_paths_cross_home_nats_and_outlast_the_relay() {
    let name = "nat::process_direct_paths_cross_home_nats_and_outlast_the_relay";
    behind(Nat::Home, name, |mut sites| {
        sites.wait_for_paths("direct");
        sites.relay = None;
        std::thread::sleep(OUTAGE);
        // A new client needs the relay, unless it is on a node's own network.
        let mut local = sites.on(1, "aspen");
        local.arg("--ticket-file").arg(sites.dir.path().join("1/ticket"));
        let nodes = output(local.args(["node", "list"])).unwrap();
        assert_eq!(nodes.matches("online").count(), 3, "{nodes}");
        sites.relay = Some(start_relay(sites.dir.path()));
        output(&mut sites.aspen("kv set key recovered --timeout 10s")).unwrap();
        sites.wait_for_paths("direct");
    });
}

#[test]
#[ignore = "needs iroh-relay and nft"]
fn process_symmetric_nats_use_the_relay_and_recover_with_it() {
    let name = "nat::process_symmetric_nats_use_the_relay_and_recover_with_it";
    behind(Nat::Symmetric, name, |mut sites| {
        sites.wait_for_paths("relay");
        let _watch = sites.start_watch();
        sites.relay = None;
        std::thread::sleep(OUTAGE);
        let error = output(&mut sites.aspen("kv get key --timeout 3s")).unwrap_err();
        with(&format!("no connection to the relay https://{RELAY}"), error).unwrap();

        sites.relay = Some(start_relay(sites.dir.path()));
        let returned = std::time::Instant::now();
        output(&mut sites.aspen("kv set key recovered --timeout 10s")).unwrap();
        sites.wait_for_change("recovered");
        eprintln!("a write reached the watch {:?} after the relay's return", returned.elapsed());
        // Meanwhile, every process moves from its standby endpoint back to its main one.
        while returned.elapsed() < OUTAGE {
            output(&mut sites.aspen("kv set key again")).unwrap();
            std::thread::sleep(Duration::from_millis(500));
        }
        output(&mut sites.aspen("kv set key settled")).unwrap();
        sites.wait_for_change("settled");
    });
}

#[test]
#[ignore = "needs iroh-relay, nft and socat"]
fn process_tcp_is_enough_even_through_a_tunnel() {
    behind(Nat::TcpOnly, "nat::process_tcp_is_enough_even_through_a_tunnel", |sites| {
        sites.wait_for_paths("relay");
        // Like `ssh -L`, whose server cannot run in a user namespace.
        run("ip", "addr add 198.51.100.253/24 dev internet");
        run("ip", &format!("-n host{CLIENT} route add blackhole {RELAY}"));
        let mut tunnel = hosts::on(CLIENT, Path::new("socat"));
        tunnel.args(["TCP-LISTEN:8443,bind=127.0.0.1,fork", "TCP:198.51.100.253:443"]);
        let _tunnel = Daemon::start(&mut tunnel, sites.dir.path().join("tunnel.log"));
        output(&mut sites.aspen("kv get key --timeout 3s")).unwrap_err();
        eventually(|| output(&mut sites.aspen("kv set key x --relay-url https://127.0.0.1:8443")));
    });
}
