//! The measurement of another system, for comparison with Aspen.

use super::row::Row;
use super::rows::measure_row;
use super::scratch::Scratch;
use super::workload::Workload;
use super::{Load, etcd, free_port::free_ports, hiqlite, measuring};
use crate::cluster::Hosts;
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

/// A system to compare with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Peer {
    /// etcd 3.5, the first `etcd` on the PATH.
    Etcd,
    /// hiqlite, built by cargo, with a sync for every write. Only `put` and `get-linearizable`.
    Hiqlite,
}

impl Peer {
    fn name(self) -> &'static str {
        match self {
            Self::Etcd => "etcd",
            Self::Hiqlite => "hiqlite",
        }
    }

    /// Returns whether its driver has the same workload, under the same name.
    pub(super) fn has(self, workload: Workload) -> bool {
        use Workload::{
            Churn, GetLinearizable, IndexVsScan, IndexedPut, Put, Put2, Queue, TsIngest, TsRollup,
            TxnLong, TxnTransfer,
        };
        match self {
            Self::Etcd => !matches!(
                workload,
                Churn
                    | Put2
                    | TxnLong
                    | TxnTransfer
                    | IndexedPut
                    | Queue
                    | IndexVsScan
                    | TsIngest
                    | TsRollup
            ),
            Self::Hiqlite => matches!(workload, Put | GetLinearizable),
        }
    }
}

/// The load generator, built.
pub(super) struct Driver {
    pub(super) peer: Peer,
    program: PathBuf,
}

impl Driver {
    /// Builds it, or says what is missing.
    pub(super) fn build(peer: Peer) -> Outcome<Self> {
        if peer == Peer::Etcd {
            require("protoc", "Debian's protobuf-compiler and libprotobuf-dev provide it")?;
        }
        let name = format!("peer-{}", peer.name());
        let package = crate::workspace::root().join("bench").join(&name);
        let target = package.join("target");
        let mut build = cargo(["build", "--release", "--locked", "--manifest-path"]);
        run(build.arg(package.join("Cargo.toml")).arg("--target-dir").arg(&target))?;
        Ok(Self { peer, program: target.join("release").join(name) })
    }

    /// Returns the driver in `dir`, if there is one.
    pub(super) fn prebuilt(peer: Peer, dir: &Path) -> Option<Self> {
        let program = dir.join(format!("peer-{}", peer.name()));
        program.is_file().then_some(Self { peer, program })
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

    /// Returns the command for one task, against any server of the peer's protocol.
    pub(super) fn command(&self, hosts: &Hosts, endpoints: &[String], task: &str) -> Command {
        let mut command = hosts.on_client(&self.program);
        // A request through a follower takes one more round trip. hiqlite's client always asks the
        // leader.
        command.args((self.peer == Peer::Etcd && !hosts.is_loopback()).then_some("--leader-only"));
        command.args(["--workload", task, "--endpoints", &endpoints.join(",")]);
        command
    }
}

/// Running members. Dropped, they are killed.
pub(super) struct Cluster {
    server: PathBuf,
    members: Vec<Member>,
    pub(super) endpoints: Vec<String>,
    hosts: Hosts,
}

/// One member: how it is started, and its process.
struct Member {
    arguments: Vec<String>,
    log: PathBuf,
    process: Child,
}

impl Cluster {
    /// Starts `nodes` members below `dir`. `flags` override the usual ones.
    pub(super) fn start(
        driver: &Driver,
        dir: &Path,
        nodes: u64,
        hosts: &Hosts,
        flags: &[&str],
    ) -> Outcome<Self> {
        let count = usize::try_from(nodes).unwrap_or(usize::MAX);
        let ports = free_ports(count * 2)?;
        let (server, scheme) = match driver.peer {
            Peer::Etcd => (PathBuf::from("etcd"), "http://"),
            Peer::Hiqlite => (driver.program.clone(), ""),
        };
        let url = |(node, port)| format!("{scheme}{}:{port}", hosts.address(node));
        let addresses: Vec<_> = (1..=nodes).cycle().zip(ports).map(url).collect();
        let (clients, peers) = addresses.split_at(count);
        let mut cluster =
            Self { server, members: Vec::new(), endpoints: clients.to_vec(), hosts: hosts.clone() };
        for member in 0..count {
            let mut arguments = match driver.peer {
                Peer::Etcd => etcd::member_arguments(dir, member, clients, peers),
                Peer::Hiqlite => hiqlite::member_arguments(dir, member, clients, peers),
            };
            arguments.extend(flags.iter().map(|flag| (*flag).to_owned()));
            let log = dir.join(format!("n{member}.log"));
            let process =
                start_member(hosts.on_node(member as u64 + 1, &cluster.server), &arguments, &log)?;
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
        (1..=self.members.len() as u64).try_for_each(|node| self.restart_member(node))
    }

    /// Kills one member. They count from 1.
    pub(super) fn crash_member(&mut self, node: u64) {
        end(&mut self.members[node as usize - 1].process);
    }

    pub(super) fn restart_member(&mut self, node: u64) -> Outcome {
        let member = &mut self.members[node as usize - 1];
        let server = self.hosts.on_node(node, &self.server);
        member.process = start_member(server, &member.arguments, &member.log)?;
        Ok(())
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        self.members.iter().map(|member| member.process.id()).collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.crash();
    }
}

fn end(process: &mut Child) {
    let _ = process.kill();
    let _ = process.wait();
}

fn start_member(mut server: Command, arguments: &[String], log: &Path) -> Outcome<Child> {
    let file = File::options().append(true).create(true).open(log);
    let file = file.map_err(|error| Failure::of(log.display(), error))?;
    let errors = file.try_clone().map_err(|error| Failure::of(log.display(), error))?;
    server
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(file)
        .stderr(errors)
        .process_group(0)
        .spawn()
        .map_err(|error| Failure::of(server.get_program().display(), error))
}

/// A new cluster of a peer with its keys loaded.
pub(super) struct MeasuredPeer<'d> {
    driver: &'d Driver,
    // Dropped in this order: the members, then their files.
    cluster: Cluster,
    pids: Vec<u32>,
    load: Load,
    _scratch: Scratch,
}

impl<'d> MeasuredPeer<'d> {
    /// Starts it and loads its keys.
    pub(super) fn start(
        driver: &'d Driver,
        scratch: &Path,
        load: Load,
        hosts: &Hosts,
    ) -> Outcome<Self> {
        let name = driver.peer.name();
        let scratch = Scratch::create(scratch, name)?;
        let cluster = Cluster::start(driver, scratch.path(), load.nodes, hosts, &[])?;
        cluster.wait_until_serving(driver, load).map_err(|cause| measuring(name, cause))?;
        let loaded = driver.run(&cluster, "load", 1, load, LOADS_WITHIN);
        loaded.map_err(|cause| measuring(name, cause))?;
        let pids = cluster.pids();
        Ok(Self { driver, cluster, pids, load, _scratch: scratch })
    }

    /// The members' processes.
    pub(super) fn pids(&self) -> &[u32] {
        &self.pids
    }

    /// The members' client addresses.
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
        row.map_err(|cause| measuring(self.driver.peer.name(), cause))
    }
}
