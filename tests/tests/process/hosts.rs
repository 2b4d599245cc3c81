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
    for id in 1..=3 {
        run("ip", &format!("-n host{id} addr flush dev eth0"));
        run("ip", &format!("-n host{id} addr add 10.88.{block}.{id}/16 dev eth0"));
        run("ip", &format!("-n host{id} route replace default dev eth0"));
    }
}

/// A program on a host.
pub(crate) fn on(id: u64, program: &Path) -> Command {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net=/run/netns/host{id}")).arg(program);
    command
}
