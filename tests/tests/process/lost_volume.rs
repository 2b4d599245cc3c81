//! Nodes that come back without their log. `containers.rs` covers their automatic replacement.

use std::fs;
use std::path::Path;
use std::process::Command;

use aspen_tests::program;

use crate::shell::{Daemon, aspen, eventually, output, read, wait_for_voters, with};

fn node(dir: &Path, id: u64, flags: &str) -> Daemon {
    Daemon::node(Command::new(program("aspen-node")), dir, id, flags)
}

fn wait_for_log(dir: &Path, id: u64, part: &str) {
    eventually(|| with(part, read(&dir.join(format!("{id}.log")))?));
}

#[test]
fn process_a_first_node_that_lost_its_volume_starts_no_second_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let dir = directory.path();
    let first = node(dir, 1, "--bootstrap");
    let second = node(dir, 2, &format!("--peer {}", first.peer()));
    let flags = format!("--bootstrap --peer {}", second.peer());
    drop(first);
    fs::remove_dir_all(dir.join("1")).unwrap();
    let _first = node(dir, 1, &flags);
    wait_for_log(dir, 1, "`bootstrap` is ignored");
    assert!(!dir.join("1/ticket").exists());
}

#[test]
fn process_a_voter_never_returns_without_its_key_or_its_log() {
    let directory = tempfile::tempdir().unwrap();
    let dir = directory.path();
    let first = node(dir, 1, "--bootstrap");
    let flags = format!("--peer {}", first.peer());
    let (_second, third) = (node(dir, 2, &flags), node(dir, 3, &flags));
    let ticket = eventually(|| read(&dir.join("3/ticket")));
    wait_for_voters(&ticket, &[1, 2, 3]);
    // This flushes node 3's registry, so that its next start can read it.
    for command in ["transfer --to 3 --group meta", "snapshot --group meta"] {
        eventually(|| output(&mut aspen(&ticket, &format!("cluster {command}"))));
    }
    drop(third);

    let key = fs::read(dir.join("3/secret.key")).unwrap();
    fs::remove_file(dir.join("3/secret.key")).unwrap();
    let third = node(dir, 3, &flags);
    wait_for_log(dir, 3, "is not the key that the cluster knows for node 3");
    drop(third);
    let mut check = Command::new(program("aspen-node"));
    let report = output(check.args(["check", "--dir"]).arg(dir.join("3"))).unwrap_err();
    with("secret.key is not the key", report).unwrap();

    // The second start finds the empty log that the first one has created.
    fs::remove_file(dir.join("3/log.redb")).unwrap();
    for group in ["meta", "shard-0"] {
        fs::remove_dir_all(dir.join("3").join(group)).unwrap();
    }
    for _ in 0..2 {
        let _third = node(dir, 3, &flags);
        wait_for_log(dir, 3, "log.redb has lost its votes and entries");
    }

    fs::remove_dir_all(dir.join("3")).unwrap();
    fs::create_dir(dir.join("3")).unwrap();
    fs::write(dir.join("3/secret.key"), key).unwrap();
    let _third = node(dir, 3, &flags);
    wait_for_log(dir, 3, "this key belongs to node 3, whose log is lost");
}
