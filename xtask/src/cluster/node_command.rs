//! The command line of one node, saved for restarts.

use super::identity::is_running;
use super::machine_memory::default_budget;
use super::{Binaries, cookie, layout::Layout};
use crate::failure::{Failure, Outcome};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

/// The node that starts a new cluster; all others join it.
const FIRST_NODE: u64 = 1;

/// A variable rather than a flag, because releases without the setting ignore it.
const MEMORY_VARIABLE: &str = "ASPEN_MEMORY_BYTES_MAX";

/// A node's program and arguments. The cookie is not among them: arguments are readable by every
/// user of the machine.
#[derive(Debug, Deserialize, PartialEq, Serialize)]
pub(crate) struct NodeCommand {
    pub(crate) program: PathBuf,
    pub(crate) arguments: Vec<String>,
    memory_bytes: Option<usize>,
}

impl NodeCommand {
    /// The command of node `node`. A node keeps its port after its first start, and the flags for
    /// starting and joining have no effect on a node that has data.
    pub(crate) fn new(
        binaries: &Binaries,
        layout: &Layout,
        node: u64,
        nodes: u64,
        shards: Option<u16>,
    ) -> Self {
        let (id, dir) = (node.to_string(), layout.node_marker(node));
        let listen = format!("{}:0", layout.hosts.address(node));
        let mut arguments = vec!["--id", &id, "--dir", &dir, "--listen", &listen];
        if !layout.hosts.is_loopback() {
            arguments.extend(["--reach", "lan"]);
        }
        if let Some(url) = layout.etcd_urls.get((node - FIRST_NODE) as usize) {
            arguments.extend(["--etcd-listen-client-urls", url]);
            // Other hosts are the namespaces of a benchmark, which nothing else can reach.
            arguments
                .extend((!layout.hosts.is_loopback()).then_some("--etcd-allow-unauthenticated"));
        }
        if let Some(address) = layout.ops_addresses.get((node - FIRST_NODE) as usize) {
            arguments.extend(["--ops-listen", address]);
        }
        arguments.extend(layout.node_flags);
        let first_ticket = layout.node_ticket(FIRST_NODE).display().to_string();
        let shards = shards.map(|count| count.to_string());
        if node == FIRST_NODE {
            arguments.push("--bootstrap");
            arguments.extend(shards.iter().flat_map(|count| ["--shards", count]));
        } else {
            arguments.extend(["--join-file", &first_ticket]);
        }
        let arguments = arguments.into_iter().map(String::from).collect();
        let memory_bytes = layout.hosts.memory_bytes.or_else(|| memory_share(nodes));
        Self { program: binaries.node.clone(), arguments, memory_bytes }
    }

    /// The command that the node was last started with.
    pub(crate) fn load(layout: &Layout, node: u64) -> Outcome<Self> {
        let path = layout.command_file(node);
        let cause = |error: &dyn std::fmt::Display| Failure::of(path.display(), error);
        let text = std::fs::read_to_string(&path).map_err(|error| cause(&error))?;
        serde_json::from_str(&text).map_err(|error| cause(&error))
    }

    /// Starts the node in a process group of its own, so that Ctrl-C in the terminal reaches only
    /// the task that stops it in order, and leaves its pid, log and command in its directory.
    pub(crate) fn start(&self, layout: &Layout, node: u64) -> Outcome<Child> {
        create_dir(&layout.node_dir(node))?;
        let json = serde_json::to_string_pretty(self).map_err(|e| Failure::of("command", e))?;
        let log = append(&layout.log(node))?;
        let errors = log.try_clone().map_err(|error| Failure::of("cannot share the log", error))?;
        let mut child = layout
            .hosts
            .on_node(node, &self.program)
            .args(&self.arguments)
            .env("ASPEN_COOKIE", cookie::load(layout)?)
            .envs(self.memory_bytes.map(|bytes| (MEMORY_VARIABLE, bytes.to_string())))
            .stdin(Stdio::null())
            .stdout(log)
            .stderr(errors)
            .process_group(0)
            .spawn()
            .map_err(|error| Failure::of(self.program.display(), error))?;
        write(&layout.pid_file(node), &child.id().to_string())?;
        // The file says that there is such a node, so it is written only after the program has
        // started.
        write(&layout.command_file(node), &json)?;
        wait_until_identifiable(&mut child, &layout.node_marker(node));
        Ok(child)
    }
}

/// Divides a server's default memory among the nodes, unless the environment sizes them.
fn memory_share(nodes: u64) -> Option<usize> {
    match std::env::var(MEMORY_VARIABLE) {
        Ok(bytes) => bytes.parse().ok(),
        Err(_) if std::env::var_os("ASPEN_HEAD_BYTES_MAX").is_some() => None,
        Err(_) => default_budget(nodes as usize),
    }
}

/// Waits until the process can be identified, or has ended: for a moment after its start a process
/// has no arguments yet, and would be taken for one that is gone.
fn wait_until_identifiable(child: &mut Child, marker: &str) {
    while !is_running(child.id(), marker) && matches!(child.try_wait(), Ok(None)) {
        std::thread::yield_now();
    }
}

/// The directory is private, because it also holds the log, which can name keys.
fn create_dir(path: &Path) -> Outcome {
    let created = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
    created.map_err(|error| Failure::of(path.display(), error))
}

fn write(path: &Path, text: &str) -> Outcome {
    std::fs::write(path, text).map_err(|error| Failure::of(path.display(), error))
}

fn append(path: &Path) -> Outcome<File> {
    let file = File::options().append(true).create(true).open(path);
    file.map_err(|error| Failure::of(path.display(), error))
}
