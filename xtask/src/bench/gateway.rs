//! Aspen's etcd gateway against etcd, both driven by the same etcd client.

use super::aspen::LOADS_WITHIN;
use super::free_port::free_ports;
use super::peer::{MeasuredPeer, Peer};
use super::processor::wait_until_quiet;
use super::row::Row;
use super::rows::measure_row;
use super::scratch::Scratch;
use super::workload::Measurement;
use super::{BenchArguments, BenchRun, Plan, measuring, table};
use crate::cluster::{Layout, Running};
use crate::exec::output_within;
use crate::failure::{Failure, Outcome};
use std::iter::repeat_n;

/// Measures both systems in turn, and prints the table.
pub(super) fn measure(arguments: &BenchArguments, plan: Plan<'_>) -> Outcome {
    let tasks = arguments.workload.iter().map(task).collect::<Outcome<Vec<_>>>()?;
    let BenchRun { binaries, peer, scratch, mut report, interrupt } = BenchRun::prepare(arguments)?;
    let driver = peer.ok_or_else(|| Failure::new("--protocol needs --peer"))?;
    let (load, hosts) = (plan.load, &plan.testbed.hosts);
    let drive = |endpoints: &[String], task: &str, clients| {
        let mut command = driver.command(hosts, endpoints, task);
        command.args(load.arguments(clients)).args(load.client_options.flags());
        command.args(["--idle-watches", &arguments.idle_watches.to_string()]);
        output_within(&mut command, LOADS_WITHIN + load.duration())
    };
    let dir = Scratch::create(&scratch, "aspen")?;
    let layout = Layout::at(dir.path())?.on(hosts).with_etcd(free_ports(load.nodes as usize)?);
    let mut running = Running::start(&layout, &binaries, load.nodes, load.shards)?;
    running.wait_until_serving(&interrupt)?;
    drive(&layout.etcd_urls, "load", 1).map_err(|cause| measuring("aspen", cause))?;
    let pids: Vec<u32> = layout.running().into_iter().map(|(_, pid)| pid).collect();
    let etcd = MeasuredPeer::start(&driver, &scratch, load, hosts)?;
    wait_until_quiet(&[&pids, etcd.pids()].concat(), &interrupt)?;
    let systems =
        [("aspen", &layout.etcd_urls[..], &pids[..]), ("etcd", etcd.endpoints(), etcd.pids())];
    let rows = tasks.iter().flat_map(|task| plan.clients.iter().map(move |it| (task, *it)));
    for (task, clients) in rows.flat_map(|row| repeat_n(row, plan.runs.into())) {
        for (system, endpoints, pids) in systems {
            interrupt.check()?;
            let row = measure_row(pids, || Row::parse(&drive(endpoints, task, clients)?));
            let row = row.map_err(|cause| measuring(system, cause))?;
            report.add(Row { system: system.to_owned(), ..row })?;
        }
    }
    println!("{}", table::table(report.rows()));
    running.stop(&interrupt)
}

fn task(measurement: &Measurement) -> Outcome<String> {
    match measurement {
        Measurement::Clients(workload) if Peer::Etcd.has(*workload) => Ok(workload.to_string()),
        Measurement::Etcd(name, _) => Ok((*name).to_owned()),
        other => Err(Failure::new(format!("the etcd client has no workload like {other:?}"))),
    }
}
