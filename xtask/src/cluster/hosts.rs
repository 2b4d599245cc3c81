//! The hosts of a cluster's processes: loopback, or a network namespace for each.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The network, disks and memory of a cluster. By default, those of this machine.
#[derive(Clone, Debug, Default)]
pub(crate) struct Hosts {
    /// One namespace for each node and a last one for the clients; empty on loopback.
    pub(crate) namespaces: Vec<String>,
    /// The words before a node's program that slow down its syncs.
    pub(crate) slow_sync: Vec<String>,
    /// The `memory_bytes_max` of each node. By default, the nodes divide that of one server.
    pub(crate) memory_bytes: Option<usize>,
}

impl Hosts {
    pub(crate) fn is_loopback(&self) -> bool {
        self.namespaces.is_empty()
    }

    /// Returns a node's address, as `bench/testbed` assigns it. Nodes count from 1.
    pub(crate) fn address(&self, node: u64) -> Ipv4Addr {
        match u8::try_from(node) {
            Ok(node) if !self.is_loopback() => Ipv4Addr::new(10, 77, 0, node),
            _ => Ipv4Addr::LOCALHOST,
        }
    }

    /// Returns the command that runs `program` on a node's host. The wrappers replace themselves
    /// with the program, so the child's process id is the program's.
    pub(crate) fn on_node(&self, node: u64, program: &Path) -> Command {
        let index = usize::try_from(node - 1).unwrap_or(usize::MAX);
        let mut wrappers = enter(self.namespaces.get(index));
        wrappers.extend_from_slice(&self.slow_sync);
        wrapped(wrappers, program)
    }

    /// Returns the command that runs `program` on the clients' host.
    pub(crate) fn on_client(&self, program: &Path) -> Command {
        wrapped(enter(self.namespaces.last()), program)
    }
}

fn enter(namespace: Option<&String>) -> Vec<String> {
    namespace.map_or_else(Vec::new, |path| vec!["nsenter".to_owned(), format!("--net={path}")])
}

fn wrapped(wrappers: Vec<String>, program: &Path) -> Command {
    let mut words = wrappers.into_iter().map(PathBuf::from).chain([program.to_path_buf()]);
    let mut command = Command::new(words.next().unwrap_or_default());
    command.args(words);
    command
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exec::printable;

    #[test]
    fn only_nodes_have_slow_syncs_and_clients_use_the_last_namespace() {
        let program = Path::new("program");
        assert_eq!(printable(&Hosts::default().on_node(1, program)), "program");
        let namespaces = ["a", "b", "c"].map(String::from).to_vec();
        let hosts = Hosts { namespaces, slow_sync: vec!["slow".to_owned()], memory_bytes: None };
        assert_eq!(printable(&hosts.on_node(2, program)), "nsenter --net=b slow program");
        assert_eq!(printable(&hosts.on_client(program)), "nsenter --net=c program");
    }
}
