//! A cluster of Aspen or etcd that is measured alone, and observed through its nodes' metrics.

use super::aspen::bench;
use super::client_options::ClientOptions;
use super::free_port::free_ports;
use super::peer::Cluster;
use super::scratch::Scratch;
use super::{BenchRun, Load};
use crate::cluster::{Client, Hosts, Layout, Running, kill};
use crate::exec::{output_within, require};
use crate::failure::{Failure, Outcome};
use std::path::Path;
use std::time::Duration;

/// The limit of a task beyond its own seconds. Loading may be long.
const TASK_WITHIN: Duration = Duration::from_secs(4 * 3600);
const METRICS_WITHIN: Duration = Duration::from_secs(15);

/// A system, with the client that drives it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum System {
    Aspen,
    /// Aspen's etcd keyspace.
    Gateway,
    Etcd,
}

impl System {
    pub(super) fn name(self) -> &'static str {
        if self == Self::Etcd { "etcd" } else { "aspen" }
    }
}

/// A metric that both systems have.
#[derive(Clone, Copy)]
pub(super) enum NodeMetric {
    LeaderChanges,
    GroupsLed,
}

enum Servers {
    Aspen(Box<Running>, Client),
    Etcd(Cluster),
}

/// A running cluster. Its nodes count from 1.
pub(super) struct Subject<'a> {
    // Dropped in this order: the nodes, then their files.
    servers: Servers,
    scratch: Scratch,
    pub(super) system: System,
    run: &'a BenchRun,
    hosts: &'a Hosts,
    load: Load,
    /// The node that was killed.
    down: Option<u64>,
}

impl<'a> Subject<'a> {
    /// Starts an empty cluster. Every system compacts its history after five minutes.
    pub(super) fn start(
        run: &'a BenchRun,
        system: System,
        load: Load,
        hosts: &'a Hosts,
    ) -> Outcome<Self> {
        Self::start_named(run, system, system.name(), load, hosts)
    }

    /// The same for one of several clusters, each of which needs a directory name of its own.
    pub(super) fn start_named(
        run: &'a BenchRun,
        system: System,
        name: &str,
        load: Load,
        hosts: &'a Hosts,
    ) -> Outcome<Self> {
        require("curl", "it reads the nodes' metrics")?;
        let scratch = Scratch::create(&run.scratch, name)?;
        let servers = if system == System::Etcd {
            let flags = ["--auto-compaction-retention=5m", "--quota-backend-bytes=68719476736"];
            let cluster = Cluster::start(run.driver()?, scratch.path(), load.nodes, hosts, &flags)?;
            cluster.wait_until_serving(run.driver()?, load)?;
            Servers::Etcd(cluster)
        } else {
            let mut ports = free_ports(2 * load.nodes as usize)?.into_iter();
            let mut layout = Layout::at(scratch.path())?.on(hosts);
            let ops_ports = ports.by_ref().take(load.nodes as usize);
            layout.ops_addresses = ops_ports.map(|port| format!("127.0.0.1:{port}")).collect();
            if system == System::Gateway {
                layout = layout.with_etcd(ports);
                layout.node_flags = &["--etcd-auto-compaction-retention=5m"];
            }
            let mut running = Running::start(&layout, &run.binaries, load.nodes, load.shards)?;
            let client = running.wait_until_serving(&run.interrupt)?;
            Servers::Aspen(Box::new(running), client)
        };
        let subject = Self { servers, scratch, system, run, hosts, load, down: None };
        if system == System::Gateway {
            subject.drive("probe", 1)?;
        }
        Ok(subject)
    }

    /// Runs a workload and returns the driver's output.
    pub(super) fn drive(&self, workload: &str, clients: u64) -> Outcome<String> {
        self.drive_with(workload, clients, self.load.client_options)
    }

    /// Like [`Subject::drive`], with other options for the clients.
    pub(super) fn drive_with(
        &self,
        workload: &str,
        clients: u64,
        client_options: ClientOptions,
    ) -> Outcome<String> {
        self.run.interrupt.check()?;
        let load = Load { client_options, ..self.load };
        let limit = TASK_WITHIN + load.duration();
        let mut endpoints = match &self.servers {
            Servers::Aspen(_, client) if self.system == System::Aspen => {
                return bench(client, workload, clients, load, limit);
            }
            Servers::Aspen(running, _) => running.layout.etcd_urls.clone(),
            Servers::Etcd(cluster) => cluster.endpoints.clone(),
        };
        if let Some(node) = self.down {
            endpoints.remove(node as usize - 1);
        }
        let mut command = self.run.driver()?.command(self.hosts, &endpoints, workload);
        output_within(
            command.args(load.arguments(clients)).args(load.client_options.flags()),
            limit,
        )
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        match &self.servers {
            Servers::Aspen(running, _) => {
                running.layout.running().into_iter().map(|(_, pid)| pid).collect()
            }
            Servers::Etcd(cluster) => cluster.pids(),
        }
    }

    pub(super) fn dir(&self) -> &Path {
        self.scratch.path()
    }

    /// Reads a node's metric. Returns `None` if the node does not answer.
    pub(super) fn metric(&self, node: u64, metric: NodeMetric) -> Option<u64> {
        let (of_aspen, of_etcd) = match metric {
            NodeMetric::LeaderChanges => {
                ("aspen_raft_leader_changes_total", "etcd_server_leader_changes_seen_total")
            }
            NodeMetric::GroupsLed => ("aspen_raft_groups_led", "etcd_server_is_leader"),
        };
        sum_of(if self.system == System::Etcd { of_etcd } else { of_aspen }, &self.scrape(node)?)
    }

    /// Returns whether a node has applied all that the others have. `None` if one does not answer.
    pub(super) fn has_caught_up(&self, node: u64) -> Option<bool> {
        let others = (1..=self.load.nodes).filter(|other| *other != node);
        let others: Vec<String> = others.map(|other| self.scrape(other)).collect::<Option<_>>()?;
        let highest = |name: &str| others.iter().filter_map(|text| sum_of(name, text)).max();
        let own = |name: &str| sum_of(name, &self.scrape(node)?);
        if self.system == System::Etcd {
            let applied = "etcd_server_proposals_applied_total";
            return Some(own(applied)? >= highest(applied)?);
        }
        // Only leaders report a lag, so there is none if this node leads every group.
        let lag = highest(&format!("aspen_raft_follower_lag_entries{{follower=\"{node}\"}}"));
        let leaderless = highest("aspen_raft_groups_without_leader")?;
        Some(leaderless + lag.unwrap_or(0) == 0 && own("aspen_raft_unapplied_entries")? == 0)
    }

    /// Adds up each of these metrics over all nodes.
    pub(super) fn totals<const N: usize>(&self, names: [&str; N]) -> Outcome<[u64; N]> {
        let mut totals = [0; N];
        for node in 1..=self.load.nodes {
            let metrics = self.scrape(node).unwrap_or_default();
            for (total, name) in totals.iter_mut().zip(names) {
                let missing = || Failure::new(format!("node {node} does not report {name}"));
                *total += sum_of(name, &metrics).ok_or_else(missing)?;
            }
        }
        Ok(totals)
    }

    fn scrape(&self, node: u64) -> Option<String> {
        let addresses = match &self.servers {
            Servers::Aspen(running, _) => &running.layout.ops_addresses,
            Servers::Etcd(cluster) => &cluster.endpoints,
        };
        // On the node's own host, so that a slow network does not delay the answer.
        let mut curl = self.hosts.on_node(node, Path::new("curl"));
        curl.args(["--silent", "--noproxy", "*"])
            .arg(format!("{}/metrics", addresses[node as usize - 1]));
        output_within(&mut curl, METRICS_WITHIN).ok()
    }

    pub(super) fn kill(&mut self, node: u64) -> Outcome {
        match &mut self.servers {
            Servers::Aspen(running, _) => {
                let pid = running.layout.running_pid(node);
                let pid = pid.ok_or_else(|| Failure::new(format!("node {node} has ended")))?;
                kill(pid)?;
                running.wait_for_exit(pid)?;
            }
            Servers::Etcd(cluster) => cluster.crash_member(node),
        }
        self.down = Some(node);
        Ok(())
    }

    pub(super) fn restart(&mut self, node: u64) -> Outcome {
        self.down = None;
        match &mut self.servers {
            Servers::Aspen(running, _) => running.start_node(node),
            Servers::Etcd(cluster) => cluster.restart_member(node),
        }
    }
}

/// Adds up the series of a metric.
fn sum_of(name: &str, metrics: &str) -> Option<u64> {
    let samples = metrics.lines().filter_map(|line| line.strip_prefix(name));
    let samples = samples.filter(|rest| rest.starts_with([' ', '{']));
    let values = samples.filter_map(|rest| rest.rsplit_once(' ')?.1.parse::<f64>().ok());
    values.map(|value| value as u64).reduce(|sum, value| sum + value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_metric_is_added_up_over_its_series() {
        let text = "# HELP a 1\na{kind=\"x\"} 2\na 1e+06\nab 4\n";
        assert_eq!(["a", "b"].map(|name| sum_of(name, text)), [Some(1_000_002), None]);
    }
}
