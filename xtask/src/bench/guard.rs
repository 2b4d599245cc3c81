//! `cargo xtask bench --guard`: the working tree against a commit, in turns on this machine.
//!
//! The clock of a shared machine is noisy, so rows are judged by what the nodes spend on an
//! operation: instructions where `perf` can count them, and processor time. Peak memory counts too.

use super::aspen::MeasuredAspen;
use super::instructions::Counter;
use super::processor::wait_until_quiet;
use super::row::median;
use super::workload::Workload;
use super::{BenchRun, Plan};
use crate::cluster::{Binaries, Profile};
use crate::exec::{output_within, run};
use crate::failure::{Failure, Outcome};
use crate::workspace;
use std::process::Command;
use std::time::Duration;

/// How often each row is measured on each side; the median of the ratios counts.
const TURNS: usize = 5;

/// The figures of one turn.
#[derive(Clone, Copy)]
struct Spending {
    ops_per_s: f64,
    cpu_us: f64,
    instructions: Option<f64>,
    peak_mib: Option<f64>,
}

/// Builds the programs of a commit, in a clone that stays for the next time.
pub(crate) fn build(commit: &str, profile: Profile) -> Outcome<Binaries> {
    let (root, clone) = (workspace::root(), workspace::target().join("guard"));
    let id = output_within(
        Command::new("git").current_dir(&root).args([
            "rev-parse",
            "--verify",
            &format!("{commit}^{{commit}}"),
        ]),
        Duration::from_secs(60),
    )?;
    if !clone.join(".git").exists() {
        run(Command::new("git").args(["clone", "--quiet", "--shared"]).args([&root, &clone]))?;
    }
    run(Command::new("git").current_dir(&clone).args([
        "checkout",
        "--quiet",
        "--force",
        "--detach",
        id.trim(),
    ]))?;
    Binaries::build_clone(&clone, profile)
}

/// Prints the table, and fails when a row has become dearer by more than the margin.
pub(super) fn compare(
    run: &BenchRun,
    base: &Binaries,
    plan: Plan<'_>,
    margin_percent: u32,
) -> Outcome {
    let start = |binaries, name| {
        MeasuredAspen::start(
            binaries,
            &run.scratch.join(name),
            plan.load,
            &plan.testbed.hosts,
            &run.interrupt,
        )
    };
    let sides = [start(base, "commit")?, start(&run.binaries, "tree")?];
    let pids = [sides[0].pids(), sides[1].pids()].concat();
    println!("The working tree, and its ratio to the commit:");
    println!(
        "{:18}{:>8}{:>17}{:>17}{:>17}{:>17}",
        "workload", "clients", "op/s", "CPU µs", "instructions", "peak MiB"
    );
    let mut dearer = Vec::new();
    for (workload, clients) in plan.pairs() {
        wait_until_quiet(&pids, &run.interrupt)?;
        let turn = |_| {
            run.interrupt.check()?;
            Ok([measure(&sides[0], workload, clients)?, measure(&sides[1], workload, clients)?])
        };
        let (cells, holds) =
            judge(&(0..TURNS).map(turn).collect::<Outcome<Vec<_>>>()?, margin_percent);
        println!("{:18}{clients:>8}{cells}", workload.to_string());
        dearer.extend((!holds).then(|| format!("{workload} with {clients}")));
    }
    sides.into_iter().try_for_each(|side| side.stop(&run.interrupt))?;
    match dearer.is_empty() {
        true => Ok(()),
        false => {
            Err(Failure::new(format!("over {margin_percent} % dearer: {}", dearer.join(", "))))
        }
    }
}

fn measure(side: &MeasuredAspen, workload: Workload, clients: u64) -> Outcome<Spending> {
    let counter = Counter::start(side.pids());
    let row = side.row(workload, clients)?;
    let instructions = counter.and_then(Counter::per_s).map(|per_s| per_s / row.ops_per_s);
    let peak_mib = row.rss_mib_max.map(|mib| mib as f64);
    match (row.errors, row.cpu_us_per_op) {
        (0, Some(cpu_us)) => {
            Ok(Spending { ops_per_s: row.ops_per_s, cpu_us, instructions, peak_mib })
        }
        (0, None) => Err(Failure::new("the processor time of the nodes cannot be read")),
        (errors, _) => Err(Failure::new(format!("{errors} operations of {workload} have failed"))),
    }
}

/// The cells of a row, and whether it is within the margin. Each turn has the commit first.
fn judge(turns: &[[Spending; 2]], margin_percent: u32) -> (String, bool) {
    let column = |of: fn(&Spending) -> Option<f64>| {
        let figure = median(turns.iter().map(|[_, tree]| of(tree)))?;
        Some((figure, median(turns.iter().map(|[commit, tree]| Some(of(tree)? / of(commit)?)))?))
    };
    let columns = [
        column(|it| Some(it.ops_per_s)),
        column(|it| Some(it.cpu_us)),
        column(|it| it.instructions),
        column(|it| it.peak_mib),
    ];
    let limit = 1.0 + f64::from(margin_percent) / 100.0;
    let cells = columns.map(|cell| match cell {
        Some((figure, ratio)) => format!("{figure:>11.0}{ratio:>6.2}"),
        None => format!("{:>17}", "-"),
    });
    (cells.concat(), columns[1..].iter().flatten().all(|(_, ratio)| *ratio <= limit))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holds(cpu_us: [f64; 3], instructions: Option<f64>) -> bool {
        let commit =
            Spending { ops_per_s: 900.0, cpu_us: 100.0, instructions: Some(100.0), peak_mib: None };
        judge(
            &cpu_us.map(|cpu_us| {
                [commit, Spending { ops_per_s: 1.0, cpu_us, instructions, ..commit }]
            }),
            15,
        )
        .1
    }

    #[test]
    fn a_row_fails_by_the_median_of_what_it_spends() {
        assert!(holds([300.0, 114.0, 90.0], None));
        assert!(!holds([116.0, 50.0, 120.0], None));
        assert!(!holds([100.0; 3], Some(120.0)));
        let using =
            |mib| Spending { ops_per_s: 1.0, cpu_us: 1.0, instructions: None, peak_mib: Some(mib) };
        assert_eq!(
            [114.0, 116.0].map(|mib| judge(&[[using(100.0), using(mib)]], 15).1),
            [true, false]
        );
    }
}
