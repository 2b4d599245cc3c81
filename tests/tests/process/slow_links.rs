//! Links so slow that a single message outlasts the timeouts of appends and attempts.

use aspen_client::{Client, ClientOptions};
use aspen_core::{Key, KeyValueStore, Value, WriteCommand};

use crate::hosts;
use crate::isolation::{isolated, run};
use crate::networks::three;
use crate::shell::{aspen, eventually, output};

const VALUE_BYTES: usize = 1_000_000;
const VALUES: usize = 3;

/// Returns the bytes that the switch has received from all hosts.
fn sent_bytes() -> usize {
    let devices = std::fs::read_to_string("/proc/net/dev").unwrap();
    let ports = devices.lines().filter(|line| line.trim_start().starts_with("port"));
    ports.map(|line| line.split_whitespace().nth(1).unwrap().parse::<usize>().unwrap()).sum()
}

#[test]
#[ignore = "waits for a slow link"]
fn process_a_large_write_and_its_backup_cross_slow_links_once() {
    isolated("slow_links::process_a_large_write_and_its_backup_cross_slow_links_once", async {
        hosts::connect();
        let dir = tempfile::tempdir().unwrap();
        let (_nodes, ticket) = three(dir.path(), |_| String::new());
        let limit = "qdisc add dev eth0 root tbf rate 2mbit burst 32k latency 100ms";
        (1..=3).for_each(|id| run("tc", &format!("-n host{id} {limit}")));
        let options = ClientOptions { request_timeout_ms: 100_000, ..ClientOptions::default() };
        let client = Client::connect_with(ticket.trim().parse().unwrap(), options).await.unwrap();
        let (before, value) = (sent_bytes(), Value::new(vec![7_u8; VALUE_BYTES]).unwrap());
        let pairs = (0..VALUES).map(|index| (Key::new(index.to_string()).unwrap(), value.clone()));
        client.write(WriteCommand::SetMulti { pairs: pairs.collect() }).await.unwrap();
        let backup = format!("--timeout 5 backup {}", dir.path().join("backup").display());
        output(&mut aspen(&ticket, &backup)).unwrap();
        // Two followers and the backup.
        let (sent, needed) = (sent_bytes() - before, 3 * VALUES * VALUE_BYTES);
        assert!((needed / 2..needed * 3 / 2).contains(&sent), "{sent} bytes for {needed}");
    });
}

/// Returns the term of each group, once placement has stopped moving leaders.
fn terms(ticket: &str) -> Vec<u64> {
    eventually(|| {
        let text = output(&mut aspen(ticket, "cluster status --json"))?;
        let status: serde_json::Value = serde_json::from_str(&text).unwrap();
        let groups = status["groups"].as_array().unwrap().iter();
        let terms: Option<_> = groups.map(|group| group["term"].as_u64()).collect();
        terms.filter(|_| status["placement"]["at_rest"] == true).ok_or(text)
    })
}

#[test]
#[ignore = "waits for a slow link"]
fn process_many_readers_behind_a_deep_buffer_cause_no_election() {
    isolated("slow_links::process_many_readers_behind_a_deep_buffer_cause_no_election", async {
        hosts::connect();
        let dir = tempfile::tempdir().unwrap();
        let (_nodes, ticket) = three(dir.path(), |_| String::new());
        output(aspen(&ticket, "kv set a").arg("x".repeat(100_000))).unwrap();
        output(aspen(&ticket, "kv set ab").arg("x".repeat(100_000))).unwrap();
        let before = terms(&ticket);
        let limit = "qdisc add dev eth0 root tbf rate 2mbit burst 8k latency 5s";
        (1..=3).for_each(|id| run("tc", &format!("-n host{id} {limit}")));
        std::thread::scope(|scope| {
            for _ in 0..24 {
                scope.spawn(|| output(&mut aspen(&ticket, "--timeout 60 kv scan a")).unwrap());
            }
        });
        assert_eq!(terms(&ticket), before);
    });
}
