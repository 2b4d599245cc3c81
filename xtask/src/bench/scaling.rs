//! Write capacity for different numbers of nodes and shards.
//!
//! On one machine, more nodes cannot raise the throughput. With a machine per node, the busiest
//! node's CPU time per put would bound it, so the capacity is projected from that time.

use super::aspen::MeasuredAspen;
use super::processor::wait_until_quiet;
use super::row::Row;
use super::workload::Workload;
use super::{BenchRun, Load, table};
use crate::cluster::Hosts;
use crate::failure::Outcome;

/// Nodes and shards. Rates are relative to the first set-up.
const SETUPS: [(u64, u16); 7] = [(3, 1), (3, 3), (3, 8), (3, 64), (6, 6), (9, 9), (12, 12)];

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

/// Measures puts on a new cluster for each set-up, and prints the table.
pub(super) fn measure(run: &BenchRun, load: Load) -> Outcome {
    let (hosts, mut rows) = (Hosts::default(), Vec::new());
    for (nodes, shards) in SETUPS {
        let load = Load { nodes, shards: Some(shards), ..load };
        let aspen =
            MeasuredAspen::start(&run.binaries, &run.scratch, load, &hosts, &run.interrupt)?;
        wait_until_quiet(aspen.pids(), &run.interrupt)?;
        let mut row = aspen.row(Workload::Put, nodes * CLIENTS_PER_NODE)?;
        row.other.insert("shards".to_owned(), shards.into());
        run.report.write(&row)?;
        rows.push((shards, row));
        aspen.stop(&run.interrupt)?;
    }
    println!("{}", table::render(HEAD, &cells(&rows)));
    println!("Capacity is a projection to one machine per node, relative to the best of 3 nodes.");
    Ok(())
}

fn cells(rows: &[(u16, Row)]) -> Vec<[String; HEAD.len()]> {
    let Some((_, first)) = rows.first() else { return Vec::new() };
    let smallest = rows.iter().filter(|(_, row)| row.nodes == first.nodes);
    let best_us = smallest.filter_map(|(_, row)| row.busiest_cpu_us_per_op).reduce(f64::min);
    let dash = || "-".to_owned();
    let line = |(shards, row): &(u16, Row)| {
        let cpu_us = row.busiest_cpu_us_per_op;
        [
            row.nodes.to_string(),
            shards.to_string(),
            row.clients.to_string(),
            table::rate(row),
            format!("{:.2}", row.ops_per_s / first.ops_per_s),
            row.rss_mib_max.map_or_else(dash, |mib| mib.to_string()),
            cpu_us.map_or_else(dash, |us| us.to_string()),
            best_us.zip(cpu_us).map_or_else(dash, |(best, us)| format!("{:.2}", best / us)),
        ]
    };
    rows.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn capacity_is_relative_to_the_best_set_up_of_three_nodes() {
        let rows = [(3, 1, 30), (3, 3, 20), (12, 12, 5)].map(|(nodes, shards, cpu_us)| {
            let row = serde_json::json!({
                "system": "aspen", "workload": "put", "clients": 1, "nodes": nodes, "ops_per_s": 9,
                "p50_us": 1, "p99_us": 1, "max_us": 1, "errors": 0, "busiest_cpu_us_per_op": cpu_us,
            });
            (shards, serde_json::from_value(row).unwrap())
        });
        let capacities: Vec<_> = cells(&rows).into_iter().map(|[.., last]| last).collect();
        assert_eq!(capacities, ["0.67", "1.00", "4.00"]);
    }
}
