//! Hosts on one local network, each a network namespace, inside an isolated test.

use std::path::Path;
use std::process::Command;

use crate::isolation::run;

/// Connects the hosts 1 to 3, at 10.88.0.1 to 10.88.0.3, and the test itself.
pub(crate) fn connect() {
    run("mount", "-t tmpfs aspen-test /run");
    run("ip", "link add name switch up type bridge mcast_snooping 0");
    run("ip", "addr add 10.88.0.254/16 dev switch");
    run("ip", "route add default dev switch");
    for id in 1..=3 {
        run("ip", &format!("netns add host{id}"));
        run("ip", &format!("link add name port{id} type veth peer name eth0 netns host{id}"));
        run("ip", &format!("link set port{id} master switch up"));
        run("ip", &format!("-n host{id} link set lo up"));
        run("ip", &format!("-n host{id} link set eth0 up"));
    }
    renumber(0);
}

/// Gives each host the address 10.88.`block`.ID instead of the one that it has.
pub(crate) fn renumber(block: u8) {
    assign([1, 2, 3].map(|id| format!("10.88.{block}.{id}")));
}

/// Gives the hosts these addresses instead of those that they have.
pub(crate) fn assign(addresses: [String; 3]) {
    run("ip", "neigh flush all");
    for (id, address) in (1..).zip(addresses) {
        run("ip", &format!("-n host{id} addr flush dev eth0"));
        run("ip", &format!("-n host{id} addr add {address}/16 dev eth0"));
        run("ip", &format!("-n host{id} route replace default dev eth0"));
    }
}

/// Replaces `/etc/hosts` with a file in `dir`, for the test and all hosts. `name` gives the name of
/// each host. Call it again after the addresses have changed.
pub(crate) fn publish_names(dir: &Path, name: impl Fn(u64) -> String, addresses: &[String; 3]) {
    let (file, lines) = (dir.join("hosts"), (1..).zip(addresses));
    let is_new = !file.exists();
    let lines = lines.map(|(id, address)| format!("{address} {}\n", name(id)));
    std::fs::write(&file, lines.collect::<String>()).unwrap();
    if is_new {
        run("mount", &format!("--bind {} /etc/hosts", file.display()));
    }
}

/// A program on a host.
pub(crate) fn on(id: u64, program: &Path) -> Command {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net=/run/netns/host{id}")).arg(program);
    command
}
