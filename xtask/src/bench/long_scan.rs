//! The time of a scan of all keys over many shards, relative to one shard.

use super::aspen::MeasuredAspen;
use super::processor::wait_until_quiet;
use super::{BenchRun, Load, table};
use crate::cluster::Hosts;
use crate::failure::Outcome;
use serde_json::json;

const SHARDS_DEFAULT: u16 = 16;

/// Scans two clusters in turn, and prints the ratio of their times.
pub(super) fn measure(run: &BenchRun, load: Load, hosts: &Hosts, runs: u16) -> Outcome {
    let start = |shards, name| {
        let (load, scratch) = (Load { shards: Some(shards), ..load }, run.scratch.join(name));
        let aspen = MeasuredAspen::start(&run.binaries, &scratch, load, hosts, &run.interrupt)?;
        wait_until_quiet(aspen.pids(), &run.interrupt).map(|()| aspen)
    };
    let scan = |aspen: &MeasuredAspen, shards: u16| {
        run.interrupt.check()?;
        let took = aspen.time(["kv", "scan", "--all"])?;
        let row = json!({
            "system": "aspen", "workload": "long-scan", "nodes": load.nodes, "shards": shards,
            "keys": load.keys, "value_bytes": load.value_bytes, "ms": took.as_millis(),
        });
        run.report.write(&row).map(|()| took.as_secs_f64())
    };
    let shards = load.shards.unwrap_or(SHARDS_DEFAULT);
    let (one, many) = (start(1, "baseline")?, start(shards, "sharded")?);
    let ratios = (0..runs).map(|_| Ok(Some(scan(&many, shards)? / scan(&one, 1)?)));
    let ratios = table::ratios(ratios.collect::<Outcome<Vec<_>>>()?.into_iter());
    println!("A scan over {shards} shards takes {ratios} times as long as over one.");
    one.stop(&run.interrupt)?;
    many.stop(&run.interrupt)
}
