//! The time that a backup takes, and the time in which a snapshot brings a follower up to date.

use super::aspen::{self, LOADERS, LOADS_WITHIN};
use super::processor::wait_until_quiet;
use super::scratch::Scratch;
use super::{BenchRun, Load};
use crate::cluster::{Client, Hosts, Interrupt, Layout, Running, kill};
use crate::exec::output_within;
use crate::failure::{Failure, Outcome};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

const TRANSFERS_WITHIN: Duration = Duration::from_secs(600);
const STATUS_INTERVAL: Duration = Duration::from_millis(50);

/// Loads the keys while a follower is down, restarts the follower, and takes a backup.
pub(super) fn measure(run: &BenchRun, load: Load, hosts: &Hosts) -> Outcome {
    let scratch = Scratch::create(&run.scratch, "aspen-transfer")?;
    let layout = Layout::at(scratch.path())?.on(hosts);
    let mut running = Running::start(&layout, &run.binaries, load.nodes, None)?;
    let client = running.wait_until_serving(&run.interrupt)?;
    let wait_for = |holds: &dyn Fn(&Value) -> bool| wait_for_shard(&client, &run.interrupt, holds);
    let settle = || {
        let pids: Vec<u32> = layout.running().into_iter().map(|(_, pid)| pid).collect();
        wait_until_quiet(&pids, &run.interrupt)
    };
    let report = |workload: &str, start: Instant| {
        let ms = start.elapsed().as_millis();
        run.report.write(&json!({
            "system": "aspen", "workload": workload, "nodes": load.nodes, "keys": load.keys,
            "value_bytes": load.value_bytes, "ms": ms,
        }))
    };

    let empty = wait_for(&|shard| shard["role"] == "leader")?;
    let follower = layout.running().into_iter().rfind(|(node, _)| empty["leader"] != *node);
    let (follower, pid) = follower.ok_or_else(|| Failure::new("no follower is running"))?;
    kill(pid)?;
    running.wait_for_exit(pid)?;
    aspen::bench(&client, "load", LOADERS, load, LOADS_WITHIN)?;
    settle()?;
    output_within(&mut client.command(["cluster", "snapshot"]), TRANSFERS_WITHIN)?;
    let full = wait_for(&|shard| shard["purged"].as_u64() > empty["last_log"].as_u64())?;

    let start = Instant::now();
    running.start_node(follower)?;
    let matched = |shard: &Value| shard["replication"][follower.to_string()]["matched"].as_u64();
    wait_for(&|shard| matched(shard) >= full["purged"].as_u64())?;
    report("snapshot", start)?;

    settle()?;
    let start = Instant::now();
    output_within(client.command(["backup"]).arg(scratch.path().join("backup")), TRANSFERS_WITHIN)?;
    report("backup", start)?;
    running.stop(&run.interrupt)
}

/// Returns the status of the only shard once it satisfies a condition.
fn wait_for_shard(
    client: &Client,
    interrupt: &Interrupt,
    holds: &dyn Fn(&Value) -> bool,
) -> Outcome<Value> {
    let start = Instant::now();
    while start.elapsed() < TRANSFERS_WITHIN {
        interrupt.check()?;
        let status: Value = serde_json::from_str(&client.ask(["--json", "cluster", "status"])?)
            .map_err(|error| Failure::of("status is not as expected", error))?;
        let mut groups = status["groups"].as_array().into_iter().flatten();
        if let Some(shard) = groups.find(|group| group["group"] == "shard-0" && holds(group)) {
            return Ok(shard.clone());
        }
        std::thread::sleep(STATUS_INTERVAL);
    }
    Err(Failure::new(format!("the shard made no progress within {TRANSFERS_WITHIN:?}")))
}
