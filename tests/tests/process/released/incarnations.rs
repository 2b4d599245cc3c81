//! The incarnations that a cluster of release 0.1.5 (149acfec) has recorded.
//!
//! `149acfec-cluster.tar.gz` has the killed nodes `1` to `3`, which listened on the ports 7401 to
//! 7403. `3-before` is a copy of node 3 from before its second start.

use std::process::Command;

use aspen_tests::program;

use super::{COOKIE, unpack};
use crate::isolation::isolated;
use crate::shell::{Daemon, aspen, eventually, output, read, wait_for_voters, with};

#[test]
fn process_a_killed_cluster_of_149acfec_refuses_only_an_old_copy() {
    let name =
        "released::incarnations::process_a_killed_cluster_of_149acfec_refuses_only_an_old_copy";
    isolated(name, async {
        let dir = tempfile::tempdir().unwrap();
        unpack("149acfec-cluster.tar.gz", dir.path());
        let ticket = read(&dir.path().join("1/ticket")).unwrap().trim().to_owned();
        let start = |id: &str, name: &str| {
            let mut node = Command::new(program("aspen-node"));
            node.args(["--id", id, "--cookie", COOKIE, "--listen", &format!("127.0.0.1:740{id}")]);
            node.arg("--dir").arg(dir.path().join(name));
            Daemon::start(&mut node, dir.path().join(name).with_extension("log"))
        };
        let _peers = [start("1", "1"), start("2", "2")];
        let copy = start("3", "3-before");
        let log = dir.path().join("3-before.log");
        eventually(|| with("knows another start of node 3", read(&log)?));
        drop(copy);

        let _original = start("3", "3");
        let run = |command| eventually(|| output(&mut aspen(&ticket, command)));
        assert_eq!(run("kv get start --raw"), "second");
        // This needs every node.
        run("cluster upgrade finish");
        wait_for_voters(&ticket, &[1, 2, 3]);
        run("cluster verify");
    });
}
