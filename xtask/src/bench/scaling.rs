//! Scaling from 3 to 12 nodes, each with the same CPU quota.
//!
//! The control is four independent clusters of three nodes, which scale linearly by construction.
//! If they do not serve about four times as much as one of them, the machine was the limit.

use super::aspen::LOADERS;
use super::cpu_quota::CpuQuota;
use super::processor::wait_until_quiet;
use super::row::{Row, median};
use super::subject::{Subject, System};
use super::workload::Workload;
use super::{BenchRun, Load, table};
use crate::cluster::Hosts;
use crate::failure::{Failure, Outcome};
use serde::Serialize;
use std::ops::RangeInclusive;

const WORKLOADS: [Workload; 3] = [Workload::Put, Workload::TxnTransfer, Workload::IndexedPut];

const SMALL_NODES: u64 = 3;
const LARGE_NODES: u64 = 12;

/// Each driver connects to all nodes of its cluster. With as many drivers in every cluster, a
/// connection carries as many requests in the control as in the large one.
const DRIVERS_PER_CLUSTER: u64 = 4;
const CLIENTS_PER_NODE: u64 = 64;
const WARM_UP_SECONDS: u64 = 5;

/// The share of the machine that 12 nodes get. The rest is for the drivers.
const NODES_SHARE: f64 = 0.6;
const NODE_MEMORY_BYTES: usize = 512 << 20;

/// The control's throughput relative to one of its clusters, in a valid run.
const LINEAR: RangeInclusive<f64> = 3.6..=4.4;

const COUNTERS: [&str; 4] = [
    "aspen_raft_leader_changes_total",
    "aspen_log_entries_total",
    "aspen_log_sync_duration_seconds_count",
    "aspen_net_datagrams_out_total",
];

const HEAD: [&str; 8] = [
    "workload",
    "nodes",
    "valid runs",
    "op/s",
    "of control",
    "entries/op",
    "syncs/op",
    "datagrams/op",
];

/// One workload on one set-up.
#[derive(Clone, Default, Serialize)]
struct Throughput {
    workload: String,
    clusters: usize,
    nodes: usize,
    cores_per_node: f64,
    ops_per_s: f64,
    errors: u64,
    leader_changes: u64,
    /// These three are summed over all nodes.
    entries_per_op: f64,
    syncs_per_op: f64,
    datagrams_per_op: f64,
}

/// One small cluster, the control, and the large cluster.
type Setups = [Throughput; 3];

struct Scaling<'a> {
    run: &'a BenchRun,
    load: Load,
    hosts: Hosts,
    quotas: Vec<CpuQuota>,
    cores_per_node: f64,
}

/// Measures every workload on new clusters in each run, and prints the table.
pub(super) fn measure(run: &BenchRun, load: Load, runs: u16) -> Outcome {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let scaling = Scaling {
        run,
        load: Load { client_options: load.client_options.with_warm_up(WARM_UP_SECONDS), ..load },
        hosts: Hosts { memory_bytes: Some(NODE_MEMORY_BYTES), ..Hosts::default() },
        quotas: (0..LARGE_NODES).map(CpuQuota::create).collect::<Outcome<_>>()?,
        cores_per_node: cores as f64 * NODES_SHARE / LARGE_NODES as f64,
    };
    let mut results = WORKLOADS.map(|_| Vec::<Setups>::new());
    for _ in 0..runs {
        let (small, mut controls) = (scaling.start(SMALL_NODES)?, Vec::new());
        for workload in WORKLOADS {
            controls
                .push((scaling.drive(&small[..1], workload)?, scaling.drive(&small, workload)?));
        }
        drop(small);
        let large = scaling.start(LARGE_NODES)?;
        for (index, (one, control)) in controls.into_iter().enumerate() {
            results[index].push([one, control, scaling.drive(&large, WORKLOADS[index])?]);
        }
    }
    let lines: Vec<_> = results.iter().flat_map(|runs| cells(runs)).collect();
    println!("{}", table::render(HEAD, &lines));
    println!("Each node had {:.2} cores.", scaling.cores_per_node);
    println!("A valid run has no error, no election, and a control of {LINEAR:?} times 3 nodes.");
    Ok(())
}

impl Scaling<'_> {
    /// Starts 12 nodes as clusters of this size, each with its share of the keys.
    fn start(&self, nodes: u64) -> Outcome<Vec<Subject<'_>>> {
        let keys = (self.load.keys * nodes).div_ceil(LARGE_NODES);
        let load = Load { nodes, shards: Some(nodes as u16), keys, ..self.load };
        let mut clusters = Vec::new();
        for number in 0..LARGE_NODES / nodes {
            let name = format!("scaling-{number}");
            let cluster = Subject::start_named(self.run, System::Aspen, &name, load, &self.hosts)?;
            cluster.drive("load", LOADERS)?;
            clusters.push(cluster);
        }
        let pids = clusters.iter().flat_map(Subject::pids);
        self.quotas.iter().zip(pids).try_for_each(|(quota, pid)| quota.add(pid))?;
        Ok(clusters)
    }

    fn limit(&self, cores: Option<f64>) -> Outcome {
        self.quotas.iter().try_for_each(|quota| quota.limit(cores))
    }

    /// Waits for earlier flushes, and for placement to spread the leaders. Returns the counters.
    fn settle(&self, clusters: &[Subject<'_>], pids: &[u32]) -> Outcome<[u64; COUNTERS.len()]> {
        let mut last = counters(clusters)?;
        for _ in 0..LARGE_NODES {
            wait_until_quiet(pids, &self.run.interrupt)?;
            let [elections, ..] = std::mem::replace(&mut last, counters(clusters)?);
            if last[0] == elections {
                return Ok(last);
            }
        }
        Err(Failure::new("the leaders of an idle cluster keep changing"))
    }

    /// Runs a workload on all of these clusters at once, under the quotas.
    fn drive(&self, clusters: &[Subject<'_>], workload: Workload) -> Outcome<Throughput> {
        let pids: Vec<u32> = clusters.iter().flat_map(Subject::pids).collect();
        let (before, workload) = (self.settle(clusters, &pids)?, workload.to_string());
        let clients = (pids.len() / clusters.len()) as u64 * CLIENTS_PER_NODE / DRIVERS_PER_CLUSTER;
        let drive = |cluster: &Subject<'_>| Row::parse(&cluster.drive(&workload, clients)?);
        self.limit(Some(self.cores_per_node))?;
        let rows: Outcome<Vec<Row>> = std::thread::scope(|scope| {
            let targets =
                clusters.iter().cycle().take(clusters.len() * DRIVERS_PER_CLUSTER as usize);
            let drivers: Vec<_> =
                targets.map(|cluster| scope.spawn(move || drive(cluster))).collect();
            let panicked = |_| Err(Failure::new("a driver's thread panicked"));
            drivers.into_iter().map(|driver| driver.join().unwrap_or_else(panicked)).collect()
        });
        self.limit(None)?;
        let (rows, after) = (rows?, counters(clusters)?);
        let [leader_changes, entries, syncs, datagrams] =
            std::array::from_fn(|index| after[index].saturating_sub(before[index]));
        let ops_per_s: f64 = rows.iter().map(|row| row.ops_per_s).sum();
        // The counters include the warm-up.
        let per_op = |count: u64| count as f64 / (ops_per_s * self.load.duration().as_secs_f64());
        let measured = Throughput {
            workload,
            clusters: clusters.len(),
            nodes: pids.len(),
            cores_per_node: self.cores_per_node,
            ops_per_s,
            errors: rows.iter().map(|row| row.errors).sum(),
            leader_changes,
            entries_per_op: per_op(entries),
            syncs_per_op: per_op(syncs),
            datagrams_per_op: per_op(datagrams),
        };
        self.run.report.write(&measured).map(|()| measured)
    }
}

fn counters(clusters: &[Subject<'_>]) -> Outcome<[u64; COUNTERS.len()]> {
    clusters.iter().try_fold([0; COUNTERS.len()], |sums, cluster| {
        let totals = cluster.totals(COUNTERS)?;
        Ok(std::array::from_fn(|index| sums[index] + totals[index]))
    })
}

fn is_valid(setups: &Setups) -> bool {
    let [one, control, _] = setups;
    LINEAR.contains(&(control.ops_per_s / one.ops_per_s))
        && setups.iter().all(|setup| setup.errors == 0 && setup.leader_changes == 0)
}

/// Formats the medians of one workload's valid runs, with a line for each set-up.
fn cells(runs: &[Setups]) -> [[String; HEAD.len()]; 3] {
    let valid = runs.iter().filter(|setups| is_valid(setups));
    std::array::from_fn(|index| {
        let figure = |decimals: usize, of: fn(&Throughput) -> f64| {
            let median = median(valid.clone().map(|setups| Some(of(&setups[index]))));
            median.map_or_else(|| "-".to_owned(), |median| format!("{median:.decimals$}"))
        };
        let of_control = |setups: &Setups| Some(setups[index].ops_per_s / setups[1].ops_per_s);
        [
            runs[0][index].workload.clone(),
            ["3", "4 x 3", "12"][index].to_owned(),
            format!("{} of {}", valid.clone().count(), runs.len()),
            figure(0, |setup| setup.ops_per_s),
            table::ratios(valid.clone().map(of_control)),
            figure(2, |setup| setup.entries_per_op),
            figure(2, |setup| setup.syncs_per_op),
            figure(2, |setup| setup.datagrams_per_op),
        ]
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_with_an_election_or_a_control_that_is_not_linear_are_left_out() {
        let run = |rates: [f64; 3], leader_changes| {
            rates.map(|ops_per_s| Throughput { ops_per_s, leader_changes, ..Throughput::default() })
        };
        let runs =
            [run([10.0, 40.0, 36.0], 0), run([10.0, 30.0, 60.0], 0), run([10.0, 40.0, 9.0], 1)];
        assert_eq!(cells(&runs)[2][1..5], ["12", "1 of 3", "36", "0.90"]);
        assert_eq!(cells(&runs[1..])[2][2..5], ["0 of 2", "-", "-"]);
    }
}
