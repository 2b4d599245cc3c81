//! The measurement of etcd, for comparison with Aspen.

use super::row::Row;
use super::rows::measure_row;
use super::scratch::Scratch;
use super::workload::Workload;
use super::{Load, free_port::free_ports, measuring};
use crate::cluster::{Hosts, kill};
use crate::exec::{cargo, output_within, require, run};
use crate::failure::{Failure, Outcome};
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// How long a new cluster may take to elect and answer.
const SERVES_WITHIN: Duration = Duration::from_secs(60);
/// How long loading the keys may take.
const LOADS_WITHIN: Duration = Duration::from_secs(600);
/// Backend quota: the default of 2 GiB would end long runs.
const QUOTA_BYTES: u64 = 8 << 30;

/// The load generator, built.
pub(super) struct Driver {
    program: PathBuf,
}

impl Driver {
    /// Builds it, or says what is missing.
    pub(super) fn build() -> Outcome<Self> {
        require("etcd", "most distributions have a package; use 3.5.30 or later")?;
        require("protoc", "Debian's protobuf-compiler and libprotobuf-dev provide it")?;
        let package = crate::workspace::root().join("bench/peer-etcd");
        let target = package.join("target");
        let mut build = cargo(["build", "--release", "--locked", "--manifest-path"]);
        run(build.arg(package.join("Cargo.toml")).arg("--target-dir").arg(&target))?;
        Ok(Self { program: target.join("release/peer-etcd") })
    }

    /// Runs one task of the driver against `cluster` and returns its output.
    pub(super) fn run(
        &self,
        cluster: &Cluster,
        task: &str,
        clients: u64,
        load: Load,
        limit: Duration,
    ) -> Outcome<String> {
        let mut command = self.command(&cluster.hosts, &cluster.endpoints, task);
        command.args(load.arguments(clients)).args(load.client_options.flags());
        output_within(&mut command, limit)
    }

    /// Returns the command for one task, against any server of etcd's protocol.
    pub(super) fn command(&self, hosts: &Hosts, endpoints: &[String], task: &str) -> Command {
        let mut command = hosts.on_client(&self.program);
        // A request through a follower takes one more round trip.
        command.args((!hosts.is_loopback()).then_some("--leader-only"));
        command.args(["--workload", task, "--endpoints", &endpoints.join(",")]);
        command
    }
}

/// Running members. Dropped, they are killed.
pub(super) struct Cluster {
    members: Vec<Member>,
    endpoints: Vec<String>,
    hosts: Hosts,
}

/// One member: how it is started, and its process.
struct Member {
    arguments: Vec<String>,
    log: PathBuf,
    process: Child,
}

impl Cluster {
    /// Starts `nodes` members below `dir`.
    pub(super) fn start(dir: &Path, nodes: u64, hosts: &Hosts) -> Outcome<Self> {
        let count = usize::try_from(nodes).unwrap_or(usize::MAX);
        let ports = free_ports(count * 2)?;
        let url = |(node, port)| format!("http://{}:{port}", hosts.address(node));
        let addresses: Vec<_> = (1..=nodes).cycle().zip(ports).map(url).collect();
        let (clients, peers) = addresses.split_at(count);
        let mut cluster =
            Self { members: Vec::new(), endpoints: clients.to_vec(), hosts: hosts.clone() };
        for member in 0..count {
            let arguments = member_arguments(dir, member, clients, peers);
            let log = dir.join(format!("n{member}.log"));
            let process = start_member(hosts, member as u64 + 1, &arguments, &log)?;
            cluster.members.push(Member { arguments, log, process });
        }
        Ok(cluster)
    }

    /// Waits for the first linearizable answer.
    pub(super) fn wait_until_serving(&self, driver: &Driver, load: Load) -> Outcome {
        let answer = driver.run(self, "probe", 1, load, SERVES_WITHIN);
        let logs: Vec<_> = self.members.iter().map(|m| m.log.display().to_string()).collect();
        answer.map(|_| ()).map_err(|cause| Failure::of(format!("see {}", logs.join(", ")), cause))
    }

    /// Kills every member.
    pub(super) fn crash(&mut self) {
        for member in &mut self.members {
            end(&mut member.process);
        }
    }

    /// Starts every member again on its data.
    pub(super) fn start_again(&mut self) -> Outcome {
        for (node, member) in (1..).zip(&mut self.members) {
            member.process = start_member(&self.hosts, node, &member.arguments, &member.log)?;
        }
        Ok(())
    }

    fn pids(&self) -> Vec<u32> {
        self.members.iter().map(|member| member.process.id()).collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.crash();
    }
}

fn end(process: &mut Child) {
    let _ = kill(process.id());
    let _ = process.wait();
}

fn member_arguments(
    dir: &Path,
    member: usize,
    clients: &[String],
    peers: &[String],
) -> Vec<String> {
    let (client, peer) = (&clients[member], &peers[member]);
    let all = peers.iter().enumerate().map(|(index, peer)| format!("n{index}={peer}"));
    let all: Vec<String> = all.collect();
    let data = dir.join(format!("n{member}"));
    let flags = [
        ("--name", format!("n{member}")),
        ("--data-dir", data.display().to_string()),
        ("--listen-client-urls", client.clone()),
        ("--advertise-client-urls", client.clone()),
        ("--listen-peer-urls", peer.clone()),
        ("--initial-advertise-peer-urls", peer.clone()),
        ("--initial-cluster", all.join(",")),
        ("--initial-cluster-token", "bench".to_string()),
        ("--initial-cluster-state", "new".to_string()),
        ("--quota-backend-bytes", QUOTA_BYTES.to_string()),
    ];
    flags.into_iter().flat_map(|(flag, value)| [flag.to_string(), value]).collect()
}

fn start_member(hosts: &Hosts, node: u64, arguments: &[String], log: &Path) -> Outcome<Child> {
    let file = File::options().append(true).create(true).open(log);
    let file = file.map_err(|error| Failure::of(log.display(), error))?;
    let errors = file.try_clone().map_err(|error| Failure::of(log.display(), error))?;
    hosts
        .on_node(node, Path::new("etcd"))
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(file)
        .stderr(errors)
        .process_group(0)
        .spawn()
        .map_err(|error| Failure::of("etcd", error))
}

/// A new cluster of etcd with its keys loaded.
pub(super) struct MeasuredEtcd<'d> {
    driver: &'d Driver,
    // Dropped in this order: the members, then their files.
    cluster: Cluster,
    pids: Vec<u32>,
    load: Load,
    _scratch: Scratch,
}

impl<'d> MeasuredEtcd<'d> {
    /// Starts it and loads its keys.
    pub(super) fn start(
        driver: &'d Driver,
        scratch: &Path,
        load: Load,
        hosts: &Hosts,
    ) -> Outcome<Self> {
        let scratch = Scratch::create(scratch, "etcd")?;
        let cluster = Cluster::start(scratch.path(), load.nodes, hosts)?;
        cluster.wait_until_serving(driver, load).map_err(|cause| measuring("etcd", cause))?;
        let loaded = driver.run(&cluster, "load", 1, load, LOADS_WITHIN);
        loaded.map_err(|cause| measuring("etcd", cause))?;
        let pids = cluster.pids();
        Ok(Self { driver, cluster, pids, load, _scratch: scratch })
    }

    /// The members' processes.
    pub(super) fn pids(&self) -> &[u32] {
        &self.pids
    }

    /// The members' client URLs.
    pub(super) fn endpoints(&self) -> &[String] {
        &self.cluster.endpoints
    }

    /// Measures one row.
    pub(super) fn row(&self, workload: Workload, clients: u64) -> Outcome<Row> {
        let limit = self.load.duration() + SERVES_WITHIN;
        let workload = workload.to_string();
        let row = measure_row(&self.pids, || {
            Row::parse(&self.driver.run(&self.cluster, &workload, clients, self.load, limit)?)
        });
        row.map_err(|cause| measuring("etcd", cause))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    #[test]
    fn every_member_knows_all_peers_and_its_own_addresses() {
        let clients = ["http://c0".to_string(), "http://c1".to_string()];
        let peers = ["http://p0".to_string(), "http://p1".to_string()];
        let arguments = member_arguments(Path::new("d"), 1, &clients, &peers).join(" ");
        assert!(arguments.contains("--initial-cluster n0=http://p0,n1=http://p1"), "{arguments}");
        assert!(arguments.contains("--listen-client-urls http://c1"), "{arguments}");
        assert!(arguments.contains("--data-dir d/n1"), "{arguments}");
    }
}
