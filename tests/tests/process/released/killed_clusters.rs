//! Clusters of earlier releases that were killed under load, and now replay their logs.
//!
//! Each `COMMIT-killed.tar.xz` has the nodes `1` to `3` of two shards, which listened on the ports
//! 7401 to 7403, and the number of `acknowledged` keys `load/N`. Each of three rounds made a put
//! with an unknown lease, a put with a TTL, a failed comparison and a cross-shard transaction. From
//! 0.1.4 on, it also made puts in the etcd keyspace and compared the replicas. The last round came
//! after a snapshot, just before the kill. In the archive of 0.1.0, `3-differs` is node 3 with a
//! wrong value of `load/00001`.

use std::process::Command;

use aspen_core::capability::Capabilities;
use aspen_tests::program;
use serde_json::{Value as Json, json};

use super::{COOKIE, unpack};
use crate::isolation::isolated;
use crate::shell::{Daemon, aspen, eventually, output, read, wait_for_voters};

fn replicas_agree_and_have_everything(commit: &str, third: &str) {
    let dir = tempfile::tempdir().unwrap();
    unpack(&format!("{commit}-killed.tar.xz"), dir.path());
    let text = |name| read(&dir.path().join(name)).unwrap().trim().to_owned();
    let (ticket, acknowledged) = (text("1/ticket"), text("acknowledged").parse().unwrap());
    let _nodes = [("1", "1"), ("2", "2"), ("3", third)].map(|(id, name)| {
        let mut node = Command::new(program("aspen-node"));
        node.args(["--id", id, "--cookie", COOKIE, "--listen", &format!("127.0.0.1:740{id}")]);
        node.arg("--dir").arg(dir.path().join(name));
        Daemon::start(&mut node, dir.path().join(id).with_extension("log"))
    });
    wait_for_voters(&ticket, &[1, 2, 3]);
    let run = |command: &str| eventually(|| output(&mut aspen(&ticket, command)));
    let keys = run("kv scan --keys-only");
    let rounds = (1..=3).flat_map(|it| ["expiring/", "c", "d"].map(|key| format!("{key}{it}")));
    for key in (1..=acknowledged).map(|it: u32| format!("load/{it:05}")).chain(rounds) {
        assert!(keys.lines().any(|line| line == key), "{key} in {keys}");
    }
    assert!(!keys.contains("refused") && !keys.contains("never"), "{keys}");
    let verified = run("cluster verify");
    assert!(verified.lines().all(|line| line.contains("3 of 3 replicas agree")), "{verified}");
    let is_repaired = text("3.log").contains("the state is damaged");
    assert_eq!((is_repaired, &*run("kv get load/00001 --raw")), (third != "3", "1"));
    eventually(|| {
        let status: Json = serde_json::from_str(&run("cluster upgrade status --json")).unwrap();
        (status["enabled"] == json!(Capabilities::baseline())).ok_or(status.to_string())
    });
}

#[test]
fn process_a_cluster_of_5435214_replays_its_logs() {
    let name = "released::killed_clusters::process_a_cluster_of_5435214_replays_its_logs";
    isolated(name, async { replicas_agree_and_have_everything("5435214", "3") });
}

#[test]
fn process_a_cluster_of_68f65a33_replays_its_logs() {
    let name = "released::killed_clusters::process_a_cluster_of_68f65a33_replays_its_logs";
    isolated(name, async { replicas_agree_and_have_everything("68f65a33", "3") });
}

#[test]
fn process_a_cluster_of_149acfec_replays_its_logs() {
    let name = "released::killed_clusters::process_a_cluster_of_149acfec_replays_its_logs";
    isolated(name, async { replicas_agree_and_have_everything("149acfec", "3") });
}

/// The files of that release have no checksums, so only a comparison can find the difference.
#[test]
fn process_a_replica_of_5435214_that_differs_is_rebuilt() {
    let name = "released::killed_clusters::process_a_replica_of_5435214_that_differs_is_rebuilt";
    isolated(name, async { replicas_agree_and_have_everything("5435214", "3-differs") });
}
