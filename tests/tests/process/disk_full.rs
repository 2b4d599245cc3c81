//! Full disks, and their recovery once there is room again.
//!
//! Invariants: puts are refused with the error that says why, and have not happened; reads and
//! deletes are served; with room again, puts succeed without a restart; nothing acknowledged is
//! lost.

use std::process::Command;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::{
    Applied, Key, KeyRange, KeyValueStore, Operation, Value, WriteCommand, WriteError, WriteFailure,
};
use aspen_tests::ProcessCluster;

use crate::isolation::{SmallDisk, isolated};
use crate::load::Load;
use crate::operator::transfer;
use crate::ports::free_address;
use crate::shell::{aspen, eventually, output, scrape, with};

/// Long enough for a node to look at its disk many times.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(30);

fn arguments(_: u64) -> Vec<String> {
    ["--disk-check-ms", "100", "--disk-refuse-percent", "60", "--disk-warn-percent", "50"]
        .map(str::to_owned)
        .into()
}

fn key(name: &str) -> Key {
    Key::try_from(name).unwrap()
}

/// Puts a key repeatedly until the condition holds for the answer.
async fn put_until(client: &Client, condition: impl Fn(&Result<(), WriteError>) -> bool) {
    let mut last = None;
    let put = tokio::time::timeout(REFUSAL_TIMEOUT, async {
        loop {
            let put = client.set(key("put"), Value::default()).await.map(drop);
            if condition(last.insert(put)) {
                return;
            }
        }
    });
    assert!(put.await.is_ok(), "the last answer: {last:?}");
}

fn is_refused(put: &Result<(), WriteError>) -> bool {
    matches!(put, Err(WriteError { failure: WriteFailure::DiskFull(_), applied: Applied::No }))
}

#[test]
fn process_a_full_disk_refuses_puts_until_there_is_room() {
    isolated("disk_full::process_a_full_disk_refuses_puts_until_there_is_room", async {
        let mut cluster = ProcessCluster::new(arguments);
        let disk = SmallDisk::mount(cluster.directory(), 512);
        cluster.launch(3).await;
        let client = cluster.client().await;
        for name in ["kept", "deleted"] {
            client.set(key(name), Value::default()).await.unwrap();
        }

        disk.fill(150);
        put_until(&client, is_refused).await;
        let version = client.get(key("put")).await.unwrap().map_or(0, |entry| entry.version);
        assert!(client.get(key("kept")).await.unwrap().is_some());
        client.delete(key("deleted")).await.unwrap();
        assert!(client.get(key("deleted")).await.unwrap().is_none());
        let refused = client.set(key("put"), Value::default()).await.map(drop);
        assert!(is_refused(&refused), "{refused:?}");
        let after = client.get(key("put")).await.unwrap().map_or(0, |entry| entry.version);
        assert_eq!(version, after, "a refused put has happened");

        disk.empty();
        put_until(&client, Result::is_ok).await;
        cluster.wait_converged().await;
        client.close().await;
    });
}

/// A node whose log finds no room waits, and the others continue to serve. It recovers without a
/// restart, and also with one, for which it must still be able to shut down.
#[test]
fn process_a_follower_whose_disk_was_full_returns() {
    isolated("disk_full::process_a_follower_whose_disk_was_full_returns", async {
        let mut cluster = ProcessCluster::new(arguments);
        // How full the machine's own disk is must not matter.
        let _others = SmallDisk::mount(cluster.directory(), 512);
        let disk = SmallDisk::mount(&cluster.node_directory(3), 256);
        cluster.launch(3).await;
        transfer(&cluster, 1).await;
        cluster.wait_leader(|id| id != 3).await;
        let load = Load::start(&cluster, &["append_once", "counter"], 9).await;
        load.more_writes(100, &cluster).await;

        disk.fill(0);
        load.more_writes(300, &cluster).await;
        disk.empty();
        cluster.wait_converged().await;

        disk.fill(0);
        load.more_writes(300, &cluster).await;
        cluster.terminate(3).await;
        disk.empty();
        cluster.restart(3);
        cluster.wait_converged().await;
        load.finish(&cluster).await;
    });
}

/// Another program fills a leader's disk between two checks.
#[test]
fn process_a_leader_whose_disk_was_full_returns() {
    isolated("disk_full::process_a_leader_whose_disk_was_full_returns", async {
        let mut cluster = ProcessCluster::new(|_| {
            ["--disk-refuse-percent", "100", "--disk-warn-percent", "99"].map(str::to_owned).into()
        });
        let disk = SmallDisk::mount(&cluster.node_directory(3), 256);
        cluster.launch(3).await;
        transfer(&cluster, 3).await;
        cluster.wait_leader(|id| id == 3).await;
        let load = Load::start(&cluster, &["append_once", "counter"], 11).await;
        load.more_writes(100, &cluster).await;

        disk.fill(0);
        cluster.wait_leader(|id| id != 3).await;
        load.more_writes(300, &cluster).await;
        disk.empty();
        cluster.wait_converged().await;
        load.finish(&cluster).await;
    });
}

fn numbered(number: u64) -> Key {
    key(&format!("data/{number:08}"))
}

/// Puts keys as fast as it can until that is refused, and returns how many there are.
async fn fill_with_keys(client: &Client) -> u64 {
    const BATCH: u64 = 1_000;
    let value = Value::new(vec![7; 400]).unwrap();
    for first in (0..).step_by(BATCH as usize) {
        let puts = (first..first + BATCH).map(|it| Operation::put(numbered(it), value.clone()));
        let put = client.write(WriteCommand::Batch { operations: puts.collect() });
        let put = put.await.map(drop);
        if is_refused(&put) {
            return first;
        }
        put.unwrap();
    }
    unreachable!()
}

#[test]
#[ignore = "slow; `cargo xtask test --full` runs it"]
fn process_deleting_leads_out_of_a_disk_that_the_nodes_have_filled() {
    isolated("disk_full::process_deleting_leads_out_of_a_disk_that_the_nodes_have_filled", async {
        let mut cluster = ProcessCluster::new(|_| vec!["--history-ms".into(), "2000".into()]);
        let _disks = [1, 2, 3].map(|id| SmallDisk::mount(&cluster.node_directory(id), 192));
        cluster.launch(3).await;
        let client = cluster.client().await;
        let keys = fill_with_keys(&client).await;
        // More than one delete may remove. How many fit depends on how fast the logs are purged.
        assert!(keys > 100_000, "only {keys} keys fit");

        cluster.kill_all();
        cluster.restart_all();
        cluster.wait_converged().await;
        assert!(client.get(numbered(keys - 1)).await.unwrap().is_some());
        let too_many = client.write(WriteCommand::DeleteRange { range: KeyRange::all() }).await;
        assert!(too_many.unwrap_err().to_string().contains("DELETE_RANGE_KEYS_MAX"));
        for first in (0..keys / 4).step_by(10_000) {
            let [start, end] = [first, first + 10_000].map(|it| numbered(it).into_bytes());
            let range = KeyRange::half_open(start, end);
            client.write(WriteCommand::DeleteRange { range }).await.unwrap();
        }
        put_until(&client, Result::is_ok).await;
        assert!(!cluster.logs().contains("stopped unexpectedly"), "{}", cluster.logs());
        client.close().await;
    });
}

#[test]
fn process_a_node_starts_and_serves_reads_without_a_free_byte() {
    isolated("disk_full::process_a_node_starts_and_serves_reads_without_a_free_byte", async {
        let mut cluster = ProcessCluster::new(|_| Vec::new());
        let disk = SmallDisk::mount(&cluster.node_directory(1), 128);
        cluster.launch(1).await;
        let client = cluster.client().await;
        for number in 0..100 {
            client.set(numbered(number), Value::new(vec![7; 10_000]).unwrap()).await.unwrap();
        }
        cluster.kill(1);
        disk.fill(0);
        for _ in 0..2 {
            cluster.restart(1);
            cluster.wait_converged().await;
            assert!(client.get(numbered(99)).await.unwrap().is_some());
            put_until(&client, is_refused).await;
            cluster.terminate(1).await;
        }
        cluster.restart(1);
        cluster.wait_converged().await;
        disk.empty();
        put_until(&client, Result::is_ok).await;
        client.close().await;
    });
}

/// The leader has room, but it must stop before its followers cannot even take deletes.
#[test]
fn process_puts_are_refused_while_a_majority_is_full() {
    isolated("disk_full::process_puts_are_refused_while_a_majority_is_full", async {
        let mut cluster = ProcessCluster::new(|_| Vec::new());
        let disks = [1, 2, 3].map(|id| SmallDisk::mount(&cluster.node_directory(id), 128));
        cluster.launch(3).await;
        let client = cluster.client().await;
        disks[1..].iter().for_each(|disk| disk.fill(24));
        let names_a_follower = |put: &Result<(), WriteError>| {
            is_refused(put) && put.as_ref().is_err_and(|it| it.to_string().contains("no majority"))
        };
        put_until(&client, names_a_follower).await;
        client.delete(key("put")).await.unwrap();
        disks[1].empty();
        put_until(&client, Result::is_ok).await;
        client.close().await;
    });
}

/// The file system reports plenty of room in both cases.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn process_failing_flushes_are_reported_and_a_quota_is_a_full_disk() {
    let (files, ops) = (tempfile::tempdir().unwrap(), free_address().to_string());
    let [library, error_file] = ["library.so", "error"].map(|name| files.path().join(name));
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/process/disk_full/failing_writes.c");
    output(Command::new("cc").args(["-shared", "-fPIC", source, "-o"]).arg(&library)).unwrap();
    let environment = [("LD_PRELOAD", &library), ("WRITE_ERROR_FILE", &error_file)];
    let flags = ["--ops-listen", &ops, "--disk-check-ms", "100"].map(str::to_owned);
    let mut cluster = ProcessCluster::new(move |_| flags.to_vec()).with_environment(
        environment.map(|(name, path)| (name, path.display().to_string())).into(),
    );
    cluster.launch(1).await;
    let client = cluster.client().await;
    let is_failing = |value| with(&format!("cause=\"flush_failing\"}} {value}"), scrape(&ops)?);
    let ready = || output(Command::new("curl").args(["-s", &format!("http://{ops}/ready")]));
    for error in [rustix::io::Errno::IO, rustix::io::Errno::DQUOT] {
        std::fs::write(&error_file, error.raw_os_error().to_string()).unwrap();
        put_until(&client, Result::is_ok).await;
        eventually(|| is_failing(1));
        let problems = ready().unwrap();
        assert!(
            problems.contains("failing") && problems.contains("cannot be flushed"),
            "{problems}"
        );
        let doctor = aspen(&cluster.ticket(), "doctor").output().unwrap();
        assert!(!doctor.status.success());
        with("cannot be flushed", String::from_utf8(doctor.stdout).unwrap()).unwrap();
        put_until(&client, |put| is_refused(put) == (error == rustix::io::Errno::DQUOT)).await;

        std::fs::remove_file(&error_file).unwrap();
        eventually(|| is_failing(0));
        put_until(&client, Result::is_ok).await;
    }
    client.close().await;
}
