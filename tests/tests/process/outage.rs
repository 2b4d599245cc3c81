//! What `aspen top` and `aspen doctor` say while a cluster is down.

use std::process::Command;

use aspen_client::Ticket;
use aspen_db::testing::TestCluster;
use aspen_tests::program;

use crate::shell::{Daemon, aspen, eventually, output, read, wait_for_voters, with};

#[test]
#[ignore = "slow; `cargo xtask test --full` runs it"]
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

/// `doctor` took the view of the node that responded first, and advised `recover`.
#[tokio::test(flavor = "multi_thread")]
async fn process_a_node_that_is_cut_off_is_not_a_lost_majority() {
    let cluster = TestCluster::start(3).await.unwrap();
    let mut ticket: Ticket = cluster.ticket().parse().unwrap();
    let status = cluster.node(1).unwrap().client().status().await.unwrap();
    let first = status.nodes.iter().find(|node| node.record.id.get() == 1).unwrap();
    ticket.peers = vec![(&first.record).into()];
    cluster.partition(&[1]).unwrap();
    cluster.node(2).unwrap().put("elected", "").await.unwrap();

    let ticket = ticket.to_string();
    let done = tokio::task::block_in_place(|| aspen(&ticket, "doctor").output().unwrap());
    let printed = String::from_utf8_lossy(&done.stdout);
    assert!(
        printed.contains("node 1 does not answer") && !printed.contains("majority"),
        "{done:?}"
    );
    let status = tokio::task::block_in_place(|| output(&mut aspen(&ticket, "cluster status")));
    assert_eq!(status.unwrap().matches("offline").count(), 1);
    cluster.shutdown().await;
}
