//! Write capacity for different numbers of nodes and shards.
//!
//! On one machine, more nodes cannot raise the throughput. With a machine per node, the busiest
//! node's CPU time per put would bound it, so the capacity is projected from that time.

use super::aspen::MeasuredAspen;
use super::processor::wait_until_quiet;
use super::row::{Row, median};
use super::workload::Workload;
use super::{BenchRun, Load, table};
use crate::cluster::Hosts;
use crate::failure::Outcome;

/// Nodes and shards. Each set-up alternates with the baseline, whose cluster keeps running.
const BASELINE: (u64, u16) = (3, 1);
const SETUPS: [(u64, u16); 6] = [(3, 3), (3, 8), (3, 64), (6, 6), (9, 9), (12, 12)];

/// The load grows with the cluster.
const CLIENTS_PER_NODE: u64 = 128;

const HEAD: [&str; 8] = [
    "nodes",
    "shards",
    "clients",
    "op/s",
    "relative op/s",
    "RSS MiB",
    "busiest node CPU",
    "projected capacity",
];

/// A set-up's number of shards, and its runs, each after one of the baseline.
type Pairs = (u16, Vec<[Row; 2]>);

/// Measures puts on a new cluster for each set-up, and prints the table.
pub(super) fn measure(run: &BenchRun, load: Load, runs: u16) -> Outcome {
    let start = |(nodes, shards), name| {
        let (load, scratch) =
            (Load { nodes, shards: Some(shards), ..load }, run.scratch.join(name));
        MeasuredAspen::start(&run.binaries, &scratch, load, &Hosts::default(), &run.interrupt)
    };
    let put = |aspen: &MeasuredAspen, (nodes, shards): (u64, u16)| {
        run.interrupt.check()?;
        let mut row = aspen.row(Workload::Put, nodes * CLIENTS_PER_NODE)?;
        row.other.insert("shards".to_owned(), shards.into());
        run.report.write(&row).map(|()| row)
    };
    let (baseline, mut setups) = (start(BASELINE, "baseline")?, Vec::<Pairs>::new());
    for setup in SETUPS {
        let aspen = start(setup, "scaled")?;
        wait_until_quiet(aspen.pids(), &run.interrupt)?;
        let pairs = (0..runs).map(|_| Ok([put(&baseline, BASELINE)?, put(&aspen, setup)?]));
        setups.push((setup.1, pairs.collect::<Outcome<_>>()?));
        aspen.stop(&run.interrupt)?;
    }
    let pairs = setups.iter().flat_map(|(_, pairs)| pairs);
    setups.insert(0, (BASELINE.1, pairs.map(|[base, _]| [base.clone(), base.clone()]).collect()));
    println!("{}", table::render(HEAD, &cells(&setups)));
    println!("Capacity is a projection to one machine per node, relative to the best of 3 nodes.");
    baseline.stop(&run.interrupt)
}

fn cells(setups: &[Pairs]) -> Vec<[String; HEAD.len()]> {
    let capacity =
        |[base, row]: &[Row; 2]| Some(base.busiest_cpu_us_per_op? / row.busiest_cpu_us_per_op?);
    let smallest = setups.iter().filter_map(|(_, pairs)| {
        median(pairs.iter().filter(|[base, row]| row.nodes == base.nodes).map(capacity))
    });
    let best = smallest.fold(1.0, f64::max);
    let dash = || "-".to_owned();
    let line = |(shards, pairs): &Pairs| {
        let row = Row::median_of(&pairs.iter().map(|[_, row]| row).collect::<Vec<_>>())?;
        Some([
            row.nodes.to_string(),
            shards.to_string(),
            row.clients.to_string(),
            table::rate(&row),
            table::ratios(pairs.iter().map(|[base, row]| Some(row.ops_per_s / base.ops_per_s))),
            row.rss_mib_max.map_or_else(dash, |mib| mib.to_string()),
            table::cpu_us(row.busiest_cpu_us_per_op),
            table::ratios(pairs.iter().map(|pair| Some(capacity(pair)? / best))),
        ])
    };
    setups.iter().filter_map(line).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn capacity_is_relative_to_the_best_set_up_of_three_nodes() {
        let row = |nodes: u64, cpu_us: u64| {
            let row = serde_json::json!({
                "system": "aspen", "workload": "put", "clients": 1, "nodes": nodes, "ops_per_s": 9,
                "p50_us": 1, "p99_us": 1, "max_us": 1, "errors": 0, "busiest_cpu_us_per_op": cpu_us,
            });
            serde_json::from_value(row).unwrap()
        };
        // The machine is half as fast during the last pair.
        let setups = [(3, 30, 30), (3, 30, 20), (12, 60, 10)]
            .map(|(nodes, base_us, us)| (1, vec![[row(3, base_us), row(nodes, us)]]));
        let capacities: Vec<_> = cells(&setups).into_iter().map(|[.., last]| last).collect();
        assert_eq!(capacities, ["0.67", "1.00", "4.00"]);
    }
}
