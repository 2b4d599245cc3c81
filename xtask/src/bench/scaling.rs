//! Scaling from 3 to 12 nodes, projected from the CPU time of the busiest node.
//!
//! The control is four independent clusters of three nodes, which scale linearly by construction.
//! All nodes share this machine, so the rates say nothing. But with a machine for each node, the
//! busiest one would limit the rate, if CPU time did.

use super::aspen::LOADERS;
use super::processor::{Meter, wait_until_quiet};
use super::row::{Row, median};
use super::subject::{Subject, System};
use super::workload::Workload;
use super::{BenchRun, Load, table};
use crate::cluster::Hosts;
use crate::failure::{Failure, Outcome};
use serde::Serialize;
use std::time::{Duration, Instant};

const SMALL_NODES: u64 = 3;
const LARGE_NODES: u64 = 12;

/// Long enough for the clients to open their connections.
const WARM_UP_SECONDS: u64 = 8;
const NODE_MEMORY_BYTES: usize = 512 << 20;

/// How the clients of one process, of which there is one for three nodes, reach the cluster.
#[derive(Clone, Copy)]
struct Clients {
    name: &'static str,
    count: u32,
    connections: u32,
}

const SHARED: Clients = Clients { name: "shared", count: 192, connections: 1 };
/// As worker processes have them.
const UNSHARED: Clients = Clients { name: "unshared", count: 48, connections: 48 };

const CASES: [(Workload, Clients); 4] = [
    (Workload::Put, SHARED),
    (Workload::Put, UNSHARED),
    (Workload::TxnTransfer, SHARED),
    (Workload::TxnTransfer, UNSHARED),
];

/// The first one tells when placement has finished. The others are the table's last columns.
const COUNTERS: [&str; 5] = [
    "aspen_raft_leader_changes_total",
    "aspen_net_batches_in_total",
    "aspen_log_entries_total",
    "aspen_log_sync_duration_seconds_count",
    "aspen_net_datagrams_out_total",
];

const HEAD: [&str; 11] = [
    "workload",
    "connections",
    "nodes",
    "of control",
    "busiest us/op",
    "all us/op",
    "exchanges/op",
    "entries/op",
    "syncs/op",
    "datagrams/op",
    "errors",
];

/// What an operation costs in one set-up.
#[derive(Clone, Default, Serialize)]
struct Cost {
    workload: String,
    connections: &'static str,
    clusters: usize,
    busiest_us: f64,
    /// This and the counts are summed over all nodes.
    all_us: f64,
    counts: [f64; COUNTERS.len()],
    errors: u64,
}

/// The control and the large cluster.
type Pair = [Cost; 2];

struct Scaling<'a> {
    run: &'a BenchRun,
    load: Load,
    hosts: Hosts,
}

/// Measures every case on new clusters in each run, and prints the table.
pub(super) fn measure(run: &BenchRun, load: Load, runs: u16) -> Outcome {
    let scaling = Scaling {
        run,
        load: Load { client_options: load.client_options.with_warm_up(WARM_UP_SECONDS), ..load },
        hosts: Hosts { memory_bytes: Some(NODE_MEMORY_BYTES), ..Hosts::default() },
    };
    let mut results = CASES.map(|_| Vec::<Pair>::new());
    for _ in 0..runs {
        let pairs =
            scaling.all_cases(SMALL_NODES)?.into_iter().zip(scaling.all_cases(LARGE_NODES)?);
        results.iter_mut().zip(pairs).for_each(|(runs, pair)| runs.push(pair.into()));
    }
    let lines: Vec<_> = results.iter().flat_map(|runs| cells(runs)).collect();
    println!("{}", table::render(HEAD, &lines));
    Ok(())
}

impl Scaling<'_> {
    /// Starts 12 nodes as clusters of this size, each with its share of the keys.
    fn all_cases(&self, nodes: u64) -> Outcome<Vec<Cost>> {
        let keys = (self.load.keys * nodes).div_ceil(LARGE_NODES);
        let load = Load { nodes, shards: Some(nodes as u16), keys, ..self.load };
        let mut clusters = Vec::new();
        for number in 0..LARGE_NODES / nodes {
            let name = format!("scaling-{number}");
            let cluster = Subject::start_named(self.run, System::Aspen, &name, load, &self.hosts)?;
            cluster.drive("load", LOADERS)?;
            clusters.push(cluster);
        }
        CASES.iter().map(|(workload, clients)| self.drive(&clusters, *workload, *clients)).collect()
    }

    /// Waits for earlier flushes, and for placement to spread the leaders.
    fn settle(&self, clusters: &[Subject<'_>], pids: &[u32]) -> Outcome {
        let mut last = counters(clusters)?;
        for _ in 0..LARGE_NODES {
            wait_until_quiet(pids, &self.run.interrupt)?;
            let [elections, ..] = std::mem::replace(&mut last, counters(clusters)?);
            if last[0] == elections {
                return Ok(());
            }
        }
        Err(Failure::new("the leaders of an idle cluster keep changing"))
    }

    /// Runs a workload on all of these clusters at once.
    fn drive(
        &self,
        clusters: &[Subject<'_>],
        workload: Workload,
        clients: Clients,
    ) -> Outcome<Cost> {
        let pids: Vec<u32> = clusters.iter().flat_map(Subject::pids).collect();
        self.settle(clusters, &pids)?;
        let (workload, processes) =
            (workload.to_string(), (LARGE_NODES / SMALL_NODES) as u32 / clusters.len() as u32);
        let options = self.load.client_options.spread(processes, clients.connections);
        let count = u64::from(processes * clients.count);
        let drive = |it: &Subject<'_>| Row::parse(&it.drive_with(&workload, count, options)?);
        let (rows, rates) = std::thread::scope(|scope| {
            let drivers = Vec::from_iter(clusters.iter().map(|it| scope.spawn(move || drive(it))));
            let rates = self.rates_after_warm_up(clusters, &pids);
            let panicked = |_| Err(Failure::new("a driver's thread panicked"));
            let rows = drivers.into_iter().map(|driver| driver.join().unwrap_or_else(panicked));
            (rows.collect::<Outcome<Vec<Row>>>(), rates)
        });
        let (rows, (cores, counts)) = (rows?, rates?);
        let ops_per_s: f64 = rows.iter().map(|row| row.ops_per_s).sum();
        let cost = Cost {
            workload,
            connections: clients.name,
            clusters: clusters.len(),
            busiest_us: cores.iter().copied().fold(0.0, f64::max) * 1e6 / ops_per_s,
            all_us: cores.iter().sum::<f64>() * 1e6 / ops_per_s,
            counts: counts.map(|per_s| per_s / ops_per_s),
            errors: rows.iter().map(|row| row.errors).sum(),
        };
        self.run.report.write(&cost).map(|()| cost)
    }

    /// Returns the cores that each node uses, and how fast the counters rise.
    fn rates_after_warm_up(
        &self,
        clusters: &[Subject<'_>],
        pids: &[u32],
    ) -> Outcome<(Vec<f64>, [f64; COUNTERS.len()])> {
        // Reading the counters takes a while, and the last reading must still be under load.
        let window = Duration::from_secs(self.load.seconds).mul_f64(0.7);
        std::thread::sleep(self.load.client_options.extra_time());
        let (began, before) = (Instant::now(), counters(clusters)?);
        let meters = Vec::from_iter(pids.chunks(1).map(Meter::start));
        std::thread::sleep(window);
        let cores = meters.iter().map(Meter::cores).collect::<Option<_>>();
        let cores =
            cores.ok_or_else(|| Failure::new("cannot read a node's CPU time from /proc"))?;
        let (seconds, after) = (began.elapsed().as_secs_f64(), counters(clusters)?);
        Ok((cores, std::array::from_fn(|at| after[at].saturating_sub(before[at]) as f64 / seconds)))
    }
}

fn counters(clusters: &[Subject<'_>]) -> Outcome<[u64; COUNTERS.len()]> {
    clusters.iter().try_fold([0; COUNTERS.len()], |sums, cluster| {
        let totals = cluster.totals(COUNTERS)?;
        Ok(std::array::from_fn(|index| sums[index] + totals[index]))
    })
}

/// Formats the medians of one case, with a line for each set-up.
fn cells(runs: &[Pair]) -> [[String; HEAD.len()]; 2] {
    std::array::from_fn(|side| {
        let figure = |decimals: usize, of: fn(&Cost) -> f64| {
            let median = median(runs.iter().map(|pair| Some(of(&pair[side]))));
            median.map_or_else(|| "-".to_owned(), |median| format!("{median:.decimals$}"))
        };
        let of_control = |pair: &Pair| Some(pair[0].busiest_us / pair[side].busiest_us);
        [
            runs[0][side].workload.clone(),
            runs[0][side].connections.to_owned(),
            ["4 x 3", "12"][side].to_owned(),
            table::ratios(runs.iter().map(of_control)),
            figure(1, |cost| cost.busiest_us),
            figure(0, |cost| cost.all_us),
            figure(2, |cost| cost.counts[1]),
            figure(2, |cost| cost.counts[2]),
            figure(2, |cost| cost.counts[3]),
            figure(2, |cost| cost.counts[4]),
            runs.iter().map(|pair| pair[side].errors).sum::<u64>().to_string(),
        ]
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busier_node_projects_a_lower_rate() {
        let pair = [8.0, 10.0].map(|busiest_us| Cost { busiest_us, ..Cost::default() });
        assert_eq!(cells(&[pair])[1][2..5], ["12", "0.80", "10.0"]);
    }
}
