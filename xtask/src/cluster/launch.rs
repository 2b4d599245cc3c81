//! `cargo xtask cluster launch`: the build, start, supervision and removal of a local cluster.

use super::console::Console;
use super::next_steps::next_steps;
use super::{Binaries, Client, Interrupt, Layout, Profile, Running};
use crate::failure::{Failure, Outcome};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// The number of nodes of a new cluster, unless `--nodes` is given.
const NODES_DEFAULT: u64 = 3;
/// How often `launch` requests the cluster's status.
const WATCH_EVERY: Duration = Duration::from_secs(3);

/// Arguments of `cargo xtask cluster launch`.
#[derive(clap::Args)]
pub(crate) struct LaunchArguments {
    /// Number of nodes (default: 3 for a new cluster, unchanged for an existing one).
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=9))]
    nodes: Option<u64>,
    /// Number of shards (default: 1 for a new cluster, unchanged for an existing one).
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=256))]
    shards: Option<u16>,
    /// Serve etcd's protocol too: node 1 on this port, and the others on the following ones.
    #[arg(long, value_name = "PORT", num_args = 0..=1, default_missing_value = "23791")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=65_000))]
    etcd: Option<u16>,
    /// The cluster directory. Existing data in it is reused.
    #[arg(long, default_value = "cluster")]
    dir: PathBuf,
    /// Keep the directory when the cluster stops.
    #[arg(long)]
    keep: bool,
    /// Build like `cargo build`, and leave target/release alone. The default shares the tests'
    /// build.
    #[arg(long, conflicts_with = "release")]
    debug: bool,
    /// Build optimized binaries. This takes longer than the default build.
    #[arg(long)]
    release: bool,
}

/// Runs the cluster until a signal or `cluster stop` ends it.
pub(super) fn run(arguments: &LaunchArguments) -> Outcome {
    // Checked before the build, which takes minutes the first time.
    let layout = Layout::at(&arguments.dir)?;
    let nodes = checked_node_count(&layout, arguments.nodes)?;
    refuse_other_shards(&layout, arguments.shards)?;
    let interrupt = Interrupt::install()?;
    let binaries = Binaries::build_for_launch(profile(arguments))?;
    interrupt.check()?;
    let created = !arguments.dir.exists();
    std::fs::create_dir_all(&arguments.dir)
        .map_err(|error| Failure::of(arguments.dir.display(), error))?;
    let ports = arguments.etcd.into_iter().flat_map(|first| (first..).take(nodes as usize));
    let layout = Layout::at(&arguments.dir)?.with_etcd(ports);
    let result = run_in(&layout, &binaries, (nodes, arguments.shards), &interrupt);
    let _ = std::fs::remove_file(layout.launcher_pid_file());
    // The directory of a cluster that failed is kept, for its logs.
    if created && !arguments.keep && result.is_ok() {
        std::fs::remove_dir_all(layout.dir())
            .map_err(|error| Failure::of(layout.dir().display(), error))?;
        println!("{} is removed; --keep would have left it", arguments.dir.display());
    }
    result
}

fn profile(arguments: &LaunchArguments) -> Profile {
    match (arguments.debug, arguments.release) {
        (true, _) => Profile::Debug,
        (_, true) => Profile::Release,
        _ => Profile::Trial,
    }
}

/// The number of nodes to start in the directory, which must hold a stopped cluster or nothing.
fn checked_node_count(layout: &Layout, asked: Option<u64>) -> Outcome<u64> {
    refuse_running(layout)?;
    refuse_other_files(layout)?;
    node_count(&layout.node_ids(), asked)
}

/// The number of shards is fixed when a cluster is created.
fn refuse_other_shards(layout: &Layout, asked: Option<u16>) -> Outcome {
    if layout.node_ids().is_empty() || asked.is_none() {
        return Ok(());
    }
    Err(Failure::new("the kept cluster has its number of shards; leave --shards out"))
}

fn run_in(
    layout: &Layout,
    binaries: &Binaries,
    (nodes, shards): (u64, Option<u16>),
    interrupt: &Interrupt,
) -> Outcome {
    std::fs::write(layout.launcher_pid_file(), std::process::id().to_string())
        .map_err(|error| Failure::of(layout.dir().display(), error))?;
    eprintln!("starting {nodes} nodes in {}", layout.dir().display());
    let mut running = Running::start(layout, binaries, nodes, shards)?;
    match running.wait_until_serving(interrupt) {
        Ok(client) => {
            println!("{}", next_steps(&running, &client));
            let _console = Console::start(&client)
                .inspect_err(|cause| eprintln!("the console did not start: {cause}"));
            watch(&mut running, &client, interrupt);
        }
        // Ctrl-C before the cluster served is no failure of the cluster.
        Err(_) if interrupt.is_set() => {}
        Err(failure) => return Err(failure),
    }
    eprintln!("stopping (again Ctrl-C kills the nodes)");
    running.stop(interrupt)
}

fn refuse_running(layout: &Layout) -> Outcome {
    if layout.launcher_pid().is_none() && layout.running().is_empty() {
        return Ok(());
    }
    let dir = layout.dir().display();
    Err(Failure::new(format!("the cluster in {dir} runs; `cargo xtask cluster stop --dir {dir}`")))
}

/// A directory with other files is not taken for a new cluster.
fn refuse_other_files(layout: &Layout) -> Outcome {
    let mut entries = std::fs::read_dir(layout.dir()).into_iter().flatten().flatten();
    let ours = layout.cookie().exists();
    match entries.next() {
        Some(entry) if !ours => {
            let (dir, name) = (layout.dir().display(), entry.file_name());
            Err(Failure::new(format!("{dir} holds {name:?} and no cluster; use another --dir")))
        }
        _ => Ok(()),
    }
}

/// The number of nodes to start: the existing ones, and more if more are requested. A cluster
/// shrinks only by removing a node from its groups, which a launch must not do by omission.
fn node_count(existing: &[u64], asked: Option<u64>) -> Outcome<u64> {
    let present = existing.last().copied();
    match (present, asked) {
        (Some(present), Some(asked)) if asked < present => Err(Failure::new(format!(
            "the kept cluster has {present} nodes, more than the {asked} of --nodes; \
             leave --nodes out, or remove a node with `aspen cluster remove-node`"
        ))),
        (_, Some(asked)) => Ok(asked),
        (Some(present), None) => Ok(present),
        (None, None) => Ok(NODES_DEFAULT),
    }
}

/// Prints the cluster's status whenever it has changed.
fn watch(running: &mut Running, client: &Client, interrupt: &Interrupt) {
    let start = Instant::now();
    let mut printed = String::new();
    while !interrupt.is_set() {
        running.reap();
        let state = describe(running, client);
        // A signal also ends the `aspen` that was asked; its answer is then ignored.
        if state != printed && !interrupt.is_set() {
            println!("[{:>5} s] {state}", start.elapsed().as_secs());
            printed = state;
        }
        let next = Instant::now() + WATCH_EVERY;
        while !interrupt.is_set() && Instant::now() < next {
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}

fn describe(running: &Running, client: &Client) -> String {
    let layout = &running.layout;
    let ids = layout.node_ids().into_iter();
    let down: Vec<_> = ids.filter(|id| layout.running_pid(*id).is_none()).collect();
    let down = if down.is_empty() { String::new() } else { format!("DOWN: nodes {down:?}; ") };
    match client.status() {
        Ok(status) => format!("{down}{status}"),
        Err(cause) => format!("{down}no answer: {cause}"),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    #[test]
    fn a_new_cluster_has_three_nodes_or_what_is_asked() {
        assert_eq!(node_count(&[], None).unwrap(), 3);
        assert_eq!(node_count(&[], Some(5)).unwrap(), 5);
    }

    #[test]
    fn a_kept_cluster_keeps_its_nodes_and_may_grow() {
        assert_eq!(node_count(&[1, 2, 3, 4, 5], None).unwrap(), 5);
        assert_eq!(node_count(&[1, 2, 3], Some(4)).unwrap(), 4);
        assert!(node_count(&[1, 2, 3], Some(1)).is_err());
    }
}
