//! What `aspen top` and `aspen doctor` say while a cluster is down.

use std::process::Command;

use aspen_tests::program;

use crate::shell::{Daemon, aspen, eventually, output, read, wait_for_voters, with};

#[test]
fn process_top_and_doctor_explain_an_outage() {
    let dir = tempfile::tempdir().unwrap();
    let start =
        |id, flags: &str| Daemon::node(Command::new(program("aspen-node")), dir.path(), id, flags);
    let first = start(1, "--bootstrap");
    let second = start(2, &format!("--peer {}", first.peer()));
    let addresses =
        [&first, &second].map(|node| node.peer().rsplit('@').next().unwrap().to_owned());
    let ticket = eventually(|| read(&dir.path().join("2/ticket")));
    wait_for_voters(&ticket, &[1, 2]);

    drop(second);
    eventually(|| with("no leader in meta", output(&mut aspen(&ticket, "top --once groups"))?));
    for command in ["shard list --json", "shard show 0 --json", "cluster status --json"] {
        with(r#""leader":null"#, output(&mut aspen(&ticket, command)).unwrap()).unwrap();
    }
    let keys = aspen(&ticket, "top --once keys --timeout 5s").output().unwrap();
    assert_eq!(keys.status.code(), Some(1), "{keys:?}");
    assert!(String::from_utf8_lossy(&keys.stdout).contains("no leader in meta"), "{keys:?}");

    drop(first);
    for command in ["doctor", "doctor --json", "top --once"] {
        let done = aspen(&ticket, &format!("{command} --timeout 1s")).output().unwrap();
        assert_eq!(done.status.code(), Some(1), "{done:?}");
        let printed = String::from_utf8(done.stdout).unwrap();
        for part in [&*addresses[0], &addresses[1], "no answer", "check that the nodes"] {
            assert!(printed.contains(part), "no {part} in {printed}");
        }
    }
}
