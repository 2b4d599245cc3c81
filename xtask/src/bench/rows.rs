//! The measurement of a table's rows, each on both systems in turn.

use super::peer::{Driver, MeasuredPeer};
use super::processor::{ChildMeter, Meter, wait_until_quiet};
use super::report::Report;
use super::row::Row;
use super::{Plan, aspen, memory};
use crate::cluster::{Binaries, Interrupt};
use crate::failure::Outcome;
use std::iter::repeat_n;
use std::path::Path;

/// Measures every row of `plan`, and the peer's after it when there is a driver for it.
///
/// Both clusters run all the time, and each is idle while the other is measured. A machine's
/// performance may change from minute to minute, and then it changes for both.
pub(super) fn measure(
    binaries: &Binaries,
    peer: Option<&Driver>,
    scratch: &Path,
    plan: Plan<'_>,
    report: &mut Report,
    interrupt: &Interrupt,
) -> Outcome {
    let hosts = &plan.testbed.hosts;
    let aspen = aspen::MeasuredAspen::start(binaries, scratch, plan.load, hosts, interrupt)?;
    let has = |workload| peer.is_some_and(|driver| driver.peer.has(workload));
    let wanted = plan.workloads.iter().copied().any(has);
    let start = |driver| MeasuredPeer::start(driver, scratch, plan.load, hosts);
    let peer = peer.filter(|_| wanted).map(start).transpose()?;
    let pids = [aspen.pids(), peer.as_ref().map_or(&[], |peer| peer.pids())].concat();
    wait_until_quiet(&pids, interrupt)?;
    for (workload, clients) in plan.pairs().flat_map(|pair| repeat_n(pair, plan.runs.into())) {
        interrupt.check()?;
        report.add(plan.testbed.annotate(aspen.row(workload, clients)?, workload))?;
        if let Some(peer) = peer.as_ref().filter(|_| has(workload)) {
            report.add(plan.testbed.annotate(peer.row(workload, clients)?, workload))?;
        }
    }
    aspen.stop(interrupt)
}

/// Measures one row, with the memory and processor time of the processes in `pids`, and the
/// processor time of the driver.
pub(super) fn measure_row(pids: &[u32], drive: impl FnOnce() -> Outcome<Row>) -> Outcome<Row> {
    memory::reset_peaks(pids);
    let meters: Vec<_> = pids.chunks(1).map(Meter::start).collect();
    let driver = ChildMeter::start();
    let mut row = drive()?;
    let cores: Option<Vec<f64>> = meters.iter().map(Meter::cores).collect();
    let us_per_op = |cores: f64| (cores * 1e7 / row.ops_per_s).round() / 10.0;
    row.cpu_us_per_op = cores.as_ref().map(|cores| us_per_op(cores.iter().sum()));
    row.busiest_cpu_us_per_op = cores.into_iter().flatten().reduce(f64::max).map(us_per_op);
    row.client_cpu_us_per_op = driver.cores().map(us_per_op);
    row.rss_mib_max = memory::peak_mib(pids);
    Ok(row)
}
