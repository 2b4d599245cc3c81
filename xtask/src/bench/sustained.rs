//! A long run without pauses, with a row for the load and for each window.

use super::processor::Meter;
use super::row::Row;
use super::subject::{NodeMetric, Subject, System};
use super::usage::{PeakUsage, written_bytes};
use super::workload::Workload;
use super::{BenchRun, Load, Plan, measuring, table};
use crate::failure::Outcome;
use clap::ValueEnum;
use serde::Serialize;
use std::iter::repeat_n;
use std::time::Instant;

const HEAD: [&str; 16] = [
    "window",
    "workload",
    "system",
    "op/s",
    "of etcd",
    "p50 ms",
    "p99 ms",
    "max ms",
    "errors",
    "leader changes",
    "bytes/op",
    "CPU us/op",
    "heap MiB",
    "WAL MiB",
    "disk MiB",
    "descriptors",
];

/// The figures of one window. Window 0 is the load, which has no latencies.
#[derive(Serialize)]
struct WindowRow {
    system: &'static str,
    window: usize,
    workload: String,
    ops_per_s: f64,
    p50_us: Option<u64>,
    p99_us: Option<u64>,
    max_us: Option<u64>,
    errors: Option<u64>,
    first_error: Option<serde_json::Value>,
    /// The most that any node has seen.
    leader_changes: Option<u64>,
    bytes_per_op_per_node: Option<u64>,
    cpu_us_per_op_per_node: Option<u64>,
    #[serde(flatten)]
    usage: PeakUsage,
}

/// Parses an item of `--windows`: a workload, and optionally a colon and a count.
pub(super) fn parse_windows(text: &str) -> Result<(Workload, u16), String> {
    let (name, count) = text.split_once(':').unwrap_or((text, "1"));
    match (Workload::from_str(name, false), count.parse()) {
        (Ok(Workload::Load | Workload::IndexVsScan) | Err(_), _) => {
            Err(format!("`{name}` is not a workload with clients"))
        }
        (Ok(workload), Ok(count @ 1..)) => Ok((workload, count)),
        _ => Err(format!("expected 1 to {} windows, such as put:12", u16::MAX)),
    }
}

/// Measures one system after the other: taking turns would give each time for background work.
pub(super) fn measure(
    run: &BenchRun,
    systems: &[System],
    windows: &[(Workload, u16)],
    plan: Plan<'_>,
) -> Outcome {
    let load = Load { client_options: plan.load.client_options.without_warm_up(), ..plan.load };
    let mut rows = Vec::new();
    let mut measure_system = |system| {
        let subject = Subject::start(run, system, load, &plan.testbed.hosts)?;
        let mut changes = leader_changes(&subject, load);
        let windows =
            windows.iter().flat_map(|(workload, count)| repeat_n(*workload, (*count).into()));
        for (window, workload) in [Workload::Load].into_iter().chain(windows).enumerate() {
            let mut row = measure_window(&subject, window, workload, plan)?;
            let before = std::mem::replace(&mut changes, leader_changes(&subject, load));
            let seen = changes.iter().zip(before).map(|(now, before)| (*now)?.checked_sub(before?));
            row.leader_changes = seen.flatten().max();
            run.report.write(&row)?;
            rows.push(row);
        }
        Ok(())
    };
    let measured = systems.iter().try_for_each(|system| {
        measure_system(*system).map_err(|cause| measuring(system.name(), cause))
    });
    // The rows are printed even if the run failed or was interrupted.
    rows.sort_by_key(|row| row.window);
    let lines: Vec<_> = rows.iter().map(|row| cells(row, &rows)).collect();
    println!("{}", table::render(HEAD, &lines));
    measured
}

fn leader_changes(subject: &Subject<'_>, load: Load) -> Vec<Option<u64>> {
    (1..=load.nodes).map(|node| subject.metric(node, NodeMetric::LeaderChanges)).collect()
}

fn measure_window(
    subject: &Subject<'_>,
    window: usize,
    workload: Workload,
    plan: Plan<'_>,
) -> Outcome<WindowRow> {
    let (pids, load) = (subject.pids(), plan.load);
    let (written, meter, start) = (written_bytes(&pids), Meter::start(&pids), Instant::now());
    let drive = || subject.drive(&workload.to_string(), plan.clients[0]);
    let (output, usage) = PeakUsage::during(&pids, subject.dir(), drive);
    let (output, seconds) = (output?, start.elapsed().as_secs_f64());
    let row = (workload != Workload::Load).then(|| Row::parse(&output)).transpose()?;
    let row = row.as_ref();
    let operations = row.map_or(load.keys as f64, |row| row.ops_per_s * load.seconds as f64);
    let per_op = |total: f64| (total / operations.max(1.0) / load.nodes as f64).round() as u64;
    let written = written_bytes(&pids).zip(written).map(|(now, before)| now - before);
    Ok(WindowRow {
        system: subject.system.name(),
        window,
        workload: workload.to_string(),
        ops_per_s: row.map_or((operations / seconds).round(), |row| row.ops_per_s),
        p50_us: row.map(|row| row.p50_us),
        p99_us: row.map(|row| row.p99_us),
        max_us: row.map(|row| row.max_us),
        errors: row.map(|row| row.errors),
        first_error: row.and_then(|row| row.other.get("first_error").cloned()),
        leader_changes: None,
        bytes_per_op_per_node: written.map(|bytes| per_op(bytes as f64)),
        cpu_us_per_op_per_node: meter.cores().map(|cores| per_op(cores * seconds * 1e6)),
        usage,
    })
}

fn cells(row: &WindowRow, rows: &[WindowRow]) -> [String; HEAD.len()] {
    let number = |figure: Option<u64>| figure.map_or("-".to_owned(), |figure| figure.to_string());
    let ms = |us: Option<u64>| us.map_or("-".to_owned(), table::ms);
    let peer = rows
        .iter()
        .filter(|peer| peer.window == row.window && (row.system, peer.system) == ("aspen", "etcd"));
    [
        row.window.to_string(),
        row.workload.clone(),
        row.system.to_owned(),
        format!("{:.0}", row.ops_per_s),
        table::ratios(peer.map(|peer| Some(row.ops_per_s / peer.ops_per_s))),
        ms(row.p50_us),
        ms(row.p99_us),
        ms(row.max_us),
        number(row.errors),
        number(row.leader_changes),
        number(row.bytes_per_op_per_node),
        number(row.cpu_us_per_op_per_node),
        row.usage.heap_mib.to_string(),
        row.usage.wal_mib.to_string(),
        row.usage.disk_mib.to_string(),
        row.usage.descriptors.to_string(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_are_a_workload_and_a_count() {
        assert_eq!(parse_windows("put:12"), Ok((Workload::Put, 12)));
        assert_eq!(parse_windows("churn"), Ok((Workload::Churn, 1)));
        for refused in ["put:0", "put:", "load", "restart", ""] {
            assert!(parse_windows(refused).is_err(), "{refused}");
        }
    }
}
