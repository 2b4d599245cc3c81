//! `cargo xtask cluster`: a cluster of real processes on this machine, in one directory.

mod binaries;
mod build_progress;
mod client;
mod console;
mod cookie;
#[cfg(test)]
pub(crate) mod fixture;
mod hosts;
mod identity;
mod interrupt;
mod launch;
mod layout;
#[path = "../../../crates/aspen-node/src/process/config/machine_memory.rs"]
mod machine_memory;
mod next_steps;
mod node_command;
mod running;
mod status;
mod stop;
#[cfg(test)]
mod tests;

pub(crate) use binaries::{Binaries, Profile};
pub(crate) use client::Client;
pub(crate) use hosts::Hosts;
pub(crate) use identity::kill;
pub(crate) use interrupt::Interrupt;
pub(crate) use layout::Layout;
pub(crate) use running::Running;

use crate::failure::{Failure, Outcome};
use std::path::PathBuf;

/// The subcommands of `cargo xtask cluster`.
#[derive(clap::Subcommand)]
pub(crate) enum Action {
    /// Build the node, start a cluster and wait until it is ready. Ctrl-C stops it.
    Launch(launch::LaunchArguments),
    /// Stop all nodes of a cluster, and the `launch` process that supervises them.
    Stop(ClusterArguments),
    /// Show which nodes are running, and the cluster's status.
    Status(ClusterArguments),
    /// Kill a node immediately (SIGKILL), like a power failure.
    KillNode(NodeArguments),
    /// Restart a stopped node with its previous command line.
    RestartNode(NodeArguments),
}

/// The argument that names a cluster.
#[derive(clap::Args)]
pub(crate) struct ClusterArguments {
    /// The cluster directory.
    #[arg(long, default_value = "cluster")]
    dir: PathBuf,
}

/// The arguments that name a node of a cluster.
#[derive(clap::Args)]
pub(crate) struct NodeArguments {
    /// The node number, starting at 1.
    node: u64,
    #[command(flatten)]
    cluster: ClusterArguments,
}

/// Runs one action to its end.
pub(crate) fn run(action: Action) -> Outcome {
    match action {
        Action::Launch(arguments) => launch::run(&arguments),
        Action::Stop(cluster) => stop::run(&cluster.layout()?),
        Action::Status(cluster) => status::print(&cluster.layout()?),
        Action::KillNode(target) => kill_node(&target.cluster.layout()?, target.node),
        Action::RestartNode(target) => restart_node(&target.cluster.layout()?, target.node),
    }
}

impl ClusterArguments {
    /// The files of a cluster that was launched before.
    fn layout(&self) -> Outcome<Layout> {
        let layout = Layout::at(&self.dir)?;
        if layout.node_ids().is_empty() {
            let dir = self.dir.display();
            return Err(Failure::new(format!("there is no cluster in {dir}; name it with --dir")));
        }
        Ok(layout)
    }
}

fn kill_node(layout: &Layout, node: u64) -> Outcome {
    layout.require_node(node)?;
    let Some(pid) = layout.running_pid(node) else {
        return Err(Failure::new(format!("node {node} is not running")));
    };
    kill(pid)?;
    identity::wait_until_gone(pid, &layout.node_marker(node))?;
    println!("node {node} (pid {pid}) is killed");
    Ok(())
}

fn restart_node(layout: &Layout, node: u64) -> Outcome {
    layout.require_node(node)?;
    if let Some(pid) = layout.running_pid(node) {
        return Err(Failure::new(format!("node {node} runs already (pid {pid})")));
    }
    let child = node_command::NodeCommand::load(layout, node)?.start(layout, node)?;
    println!(
        "node {node} is started (pid {}); its log is {}",
        child.id(),
        layout.log(node).display()
    );
    Ok(())
}
