//! Clusters of real node processes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use aspen_client::{Client, ClientOptions, Ticket};
use aspen_core::{
    ClusterStatus, ControlRequest, EndpointKey, GroupId, GroupStatus, LogIndex, NodeId,
};
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::{program, sync_delay, wait_for_cores};

/// How long a cluster may take to reach an expected state; generous, for two busy cores.
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(60);

/// The interval between two looks at that state.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long one node may take to answer; it may itself wait for nodes that do not answer.
const ANSWER_TIMEOUT_MS: u64 = 2_500;

/// The group that holds keys and values.
const DATA: GroupId = GroupId::from_raw(1);

/// Settings of a node beyond those that every node has, as flags.
type Arguments = Box<dyn Fn(u64) -> Vec<String> + Send + Sync>;

/// One node's process.
pub struct NodeProcess {
    id: u64,
    directory: PathBuf,
    arguments: Vec<String>,
    /// Another program than the one under test.
    program: Option<PathBuf>,
    environment: Vec<(&'static str, String)>,
    child: Option<Child>,
}

/// A cluster of processes with its own directory; everything is killed and removed on drop.
pub struct ProcessCluster {
    directory: TempDir,
    arguments: Arguments,
    program: Option<PathBuf>,
    environment: Vec<(&'static str, String)>,
    nodes: Vec<NodeProcess>,
}

impl NodeProcess {
    fn new(id: u64, directory: PathBuf, origin: Vec<String>, more: Vec<String>) -> Self {
        let named = ["--id", &id.to_string(), "--dir", &directory.display().to_string()];
        let mut arguments: Vec<String> = named.map(str::to_owned).into();
        if !more.iter().any(|argument| argument == "--listen") {
            arguments.extend(["--listen", "127.0.0.1:0"].map(str::to_owned));
        }
        arguments.extend(origin);
        arguments.extend(more);
        Self { id, directory, arguments, program: None, environment: Vec::new(), child: None }
    }

    fn start(&mut self) {
        std::fs::create_dir_all(&self.directory).unwrap();
        let log = std::fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.directory.join("log"))
            .unwrap();
        let under_test = || program("aspen-node");
        let mut command = Command::new(self.program.clone().unwrap_or_else(under_test));
        // The node would refuse variables that are meant for the tests.
        let names = std::env::vars_os().map(|(name, _)| name);
        for name in names.filter(|name| name.to_string_lossy().starts_with("ASPEN_")) {
            command.env_remove(name);
        }
        if self.program.is_none() {
            // Many nodes share this machine. Earlier releases do not have the setting.
            command.env("ASPEN_MEMORY_BYTES_MAX", (256 << 20).to_string());
        }
        sync_delay::preload(&mut command, &self.directory);
        let child = command
            .args(&self.arguments)
            .envs(self.environment.clone())
            .env("ASPEN_COOKIE", "process-test")
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        self.child = Some(child);
    }

    /// Kills the process with SIGKILL and waits until it is gone.
    fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    fn signal(&self, signal: Signal) {
        let child = self.child.as_ref().unwrap();
        let pid = Pid::from_raw(i32::try_from(child.id()).unwrap()).unwrap();
        kill_process(pid, signal).unwrap();
    }

    /// Waits until the process has exited; `None` when it does not in time.
    async fn wait_exit(&mut self) -> Option<ExitStatus> {
        let deadline = Instant::now() + CONVERGE_TIMEOUT;
        while Instant::now() < deadline {
            if let Some(status) = self.child.as_mut().unwrap().try_wait().unwrap() {
                self.child = None;
                return Some(status);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        None
    }
}

/// The flags by which a node founds a cluster of so many shards; those that join learn the number.
pub fn shard_flags(id: u64, shards: u16) -> Vec<String> {
    match id {
        1 => vec!["--shards".to_owned(), shards.to_string()],
        _ => Vec::new(),
    }
}

impl ProcessCluster {
    /// Starts `count` nodes and waits until every group has a leader and `count` voters.
    pub async fn start(count: u64) -> Self {
        Self::start_with(count, |_| Vec::new()).await
    }

    /// The same, each node with more flags.
    pub async fn start_with(
        count: u64,
        arguments: impl Fn(u64) -> Vec<String> + Send + Sync + 'static,
    ) -> Self {
        let mut cluster = Self::new(arguments);
        cluster.launch(count).await;
        cluster
    }

    /// A cluster of no nodes yet: its directory is there and can be prepared.
    pub fn new(arguments: impl Fn(u64) -> Vec<String> + Send + Sync + 'static) -> Self {
        wait_for_cores();
        let directory = tempfile::tempdir().unwrap();
        Self {
            directory,
            arguments: Box::new(arguments),
            program: None,
            environment: Vec::new(),
            nodes: Vec::new(),
        }
    }

    /// A cluster whose nodes run another program, each until it is [upgraded](Self::upgrade).
    pub fn of_program(program: PathBuf) -> Self {
        Self::new(|_| Vec::new()).running(program)
    }

    /// The same for a cluster with flags of its own.
    #[must_use]
    pub fn running(mut self, program: PathBuf) -> Self {
        self.program = Some(program);
        self
    }

    /// Sets environment variables for the nodes that are added from now on.
    #[must_use]
    pub fn with_environment(mut self, environment: Vec<(&'static str, String)>) -> Self {
        self.environment = environment;
        self
    }

    /// Prepares the nodes that start from now on for [`Self::delay_syncs`]. Returns `None` if this
    /// system cannot delay syncs.
    pub fn with_sync_delays(self) -> Option<Self> {
        sync_delay::build(self.directory()).then_some(self)
    }

    /// Delays each sync of a running node, including those that are already waiting.
    pub fn delay_syncs(&self, id: u64, delay: Duration) {
        sync_delay::set(&self.node_directory(id), delay);
    }

    /// Shuts a node down gracefully and starts it with the program under test.
    pub async fn upgrade(&mut self, id: u64) {
        self.upgrade_with(id, &[]).await;
    }

    /// Kills all nodes, and starts them with the program under test.
    pub fn upgrade_all(&mut self) {
        self.ids().into_iter().for_each(|id| self.kill(id));
        for id in self.ids() {
            self.node(id).program = None;
            self.restart(id);
        }
    }

    /// Like [`Self::upgrade`], with more flags from now on.
    pub async fn upgrade_with(&mut self, id: u64, flags: &[&str]) {
        self.terminate(id).await;
        self.node(id).program = None;
        self.node(id).arguments.extend(flags.iter().map(|&flag| flag.to_owned()));
        self.restart(id);
    }

    /// Shuts a node down gracefully and starts it with other flags.
    pub async fn restart_with(&mut self, id: u64, flags: &[&str]) {
        let fresh = NodeProcess::new(id, self.node_directory(id), Vec::new(), Vec::new());
        self.node(id).arguments.clone_from(&fresh.arguments);
        self.upgrade_with(id, flags).await;
    }

    /// Shuts a node down gracefully and starts it with the cluster's original program.
    pub async fn downgrade(&mut self, id: u64) {
        self.terminate(id).await;
        self.node(id).program = self.program.clone();
        self.restart(id);
    }

    /// Starts the first `count` nodes and waits until every group has a leader and as many voters.
    pub async fn launch(&mut self, count: u64) {
        (1..=count).for_each(|id| self.add(id));
        self.wait_converged().await;
    }

    /// Starts one more node, which joins the others. The first one bootstraps the cluster.
    pub fn add(&mut self, id: u64) {
        let origin = match self.nodes.first() {
            None => self.origin(),
            Some(known) => {
                let ticket = known.directory.join("ticket").display().to_string();
                vec!["--join-file".to_owned(), ticket]
            }
        };
        let directory = self.node_directory(id);
        let mut node = NodeProcess::new(id, directory, origin, (self.arguments)(id));
        node.program.clone_from(&self.program);
        node.environment.clone_from(&self.environment);
        node.start();
        self.nodes.push(node);
    }

    /// The flags that bootstrap the cluster. Unless a test sets the replication, every node of up
    /// to five holds the data.
    fn origin(&self) -> Vec<String> {
        let mut arguments = vec!["--bootstrap".to_owned()];
        if !(self.arguments)(1).iter().any(|argument| argument == "--replication") {
            arguments.extend(["--replication", "5"].map(str::to_owned));
        }
        arguments
    }

    /// Takes a node out of the cluster for good and ends its process.
    pub async fn remove(&mut self, id: u64) {
        let request = ControlRequest::RemoveNode { node: NodeId::new(id) };
        let deadline = Instant::now() + CONVERGE_TIMEOUT;
        loop {
            let client = self.client().await;
            let removed = client.control(request.clone()).await;
            client.close().await;
            match removed {
                Ok(_) => break,
                Err(error) if Instant::now() > deadline => self.fail(&format!("{error}")),
                Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
        self.kill(id);
        self.nodes.retain(|node| node.id != id);
    }

    /// The directory that holds every node's directory.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// The data directory of a node.
    pub fn node_directory(&self, id: u64) -> PathBuf {
        self.directory.path().join(format!("node-{id}"))
    }

    /// The ids of the nodes that belong to the cluster, running or not.
    pub fn ids(&self) -> Vec<u64> {
        self.nodes.iter().map(|node| node.id).collect()
    }

    /// The ticket that a node wrote when it began to serve: the one that names the most nodes.
    pub fn ticket(&self) -> String {
        self.find_ticket().unwrap()
    }

    fn find_ticket(&self) -> Result<String, String> {
        let read = |node: &NodeProcess| std::fs::read_to_string(node.directory.join("ticket")).ok();
        let tickets = self.nodes.iter().filter_map(read).map(|text| text.trim().to_owned());
        tickets.max_by_key(String::len).ok_or_else(|| "no node has served yet".to_owned())
    }

    /// A client that knows every node.
    pub async fn client(&self) -> Client {
        Client::connect(&self.ticket()).await.unwrap()
    }

    /// Kills a node with SIGKILL.
    pub fn kill(&mut self, id: u64) {
        self.node(id).kill();
    }

    /// Kills every node with SIGKILL.
    pub fn kill_all(&mut self) {
        self.nodes.iter_mut().for_each(NodeProcess::kill);
    }

    /// Shuts a node down gracefully, with SIGTERM, and checks its exit status.
    pub async fn terminate(&mut self, id: u64) {
        self.node(id).signal(Signal::TERM);
        self.wait_stopped(id).await;
    }

    /// Shuts all nodes down gracefully at the same time.
    pub async fn terminate_all(&mut self) {
        self.nodes.iter().for_each(|node| node.signal(Signal::TERM));
        for id in self.ids() {
            self.wait_stopped(id).await;
        }
    }

    /// Waits until a node has exited successfully.
    pub async fn wait_stopped(&mut self, id: u64) {
        match self.node(id).wait_exit().await {
            Some(status) if status.success() => {}
            Some(status) => self.fail(&format!("node {id} ended with {status}")),
            None => self.fail(&format!("node {id} did not stop")),
        }
    }

    /// Freezes a node's process: it neither runs nor ends, and its connections stay open.
    pub fn pause(&mut self, id: u64) {
        self.node(id).signal(Signal::STOP);
    }

    /// Lets a frozen node go on as if no time had passed for it.
    pub fn resume(&mut self, id: u64) {
        self.node(id).signal(Signal::CONT);
    }

    /// Starts a node that was killed.
    pub fn restart(&mut self, id: u64) {
        self.node(id).start();
    }

    /// Starts every node again.
    pub fn restart_all(&mut self) {
        self.nodes.iter_mut().for_each(NodeProcess::start);
    }

    /// What the nodes printed, for a failing test.
    pub fn logs(&self) -> String {
        self.nodes.iter().map(|node| tail(&node.directory.join("log"))).collect()
    }

    /// Ends the test, with what the nodes printed.
    pub fn fail(&self, reason: &str) -> ! {
        panic!("{reason}\n{}", self.logs())
    }

    fn node(&mut self, id: u64) -> &mut NodeProcess {
        self.nodes.iter_mut().find(|node| node.id == id).unwrap()
    }

    /// Waits until every group has a leader and every replica is a voter that has the whole log.
    /// Under load there is always an entry on its way, so the log's end at the first look is
    /// enough.
    pub async fn wait_converged(&self) {
        let first = Mutex::new(BTreeMap::new());
        self.wait_for(|status| self.check(status, &mut first.lock())).await;
    }

    /// Waits until the data's group has an accepted leader; answers its id.
    pub async fn wait_leader(&self, accepted: impl Fn(u64) -> bool) -> u64 {
        self.wait_for(|status| {
            let leader = leader(status).filter(|id| accepted(*id));
            leader.ok_or_else(|| format!("no such leader: {status:?}"))
        })
        .await
    }

    /// A node's endpoint key, which identifies its address in a ticket.
    pub async fn endpoint(&self, id: u64) -> EndpointKey {
        self.wait_for(|status| {
            let node = status.nodes.iter().find(|node| node.record.id.get() == id);
            node.map(|node| node.record.endpoint).ok_or_else(|| format!("no such node: {status:?}"))
        })
        .await
    }

    /// Asks the nodes in turn for the status until the condition holds. A node knows only what it
    /// can reach.
    pub async fn wait_for<T>(&self, condition: impl Fn(&ClusterStatus) -> Result<T, String>) -> T {
        let deadline = Instant::now() + CONVERGE_TIMEOUT;
        let mut last = String::new();
        for turn in 0.. {
            match self.status(turn).await.and_then(|status| condition(&status)) {
                Ok(found) => return found,
                Err(_) if Instant::now() > deadline => break,
                Err(reason) => last = reason,
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.fail(&format!("the cluster did not settle: {last}"))
    }

    async fn status(&self, turn: usize) -> Result<ClusterStatus, String> {
        let mut ticket: Ticket = self.find_ticket()?.parse().map_err(|error| format!("{error}"))?;
        let asked = turn % ticket.peers.len().max(1);
        ticket.peers = ticket.peers.get(asked).cloned().into_iter().collect();
        let options =
            ClientOptions { request_timeout_ms: ANSWER_TIMEOUT_MS, ..ClientOptions::default() };
        let client =
            Client::connect_with(ticket, options).await.map_err(|error| error.to_string())?;
        let status = client.status().await.map_err(|error| error.to_string());
        client.close().await;
        status
    }

    fn check(
        &self,
        status: &ClusterStatus,
        first: &mut BTreeMap<GroupId, Option<LogIndex>>,
    ) -> Result<(), String> {
        for GroupStatus { metrics, .. } in &status.groups {
            first.entry(metrics.group).or_insert(metrics.last_log);
        }
        let mut voters: Vec<NodeId> = self.ids().into_iter().map(NodeId::new).collect();
        voters.sort_unstable();
        let shards = status.shards.as_ref().map_or(&[][..], |map| &map.shards);
        let wanted = |group| {
            let shard = shards.iter().find(|shard| shard.group == group);
            shard.map_or(&voters, |shard| &shard.replicas)
        };
        let at_rest = status.placement.as_ref().is_some_and(|placement| placement.at_rest);
        let converged = at_rest
            && status.groups.iter().filter(|it| it.metrics.group != GroupId::ETCD).count()
                == shards.len() + 1
            && !shards.is_empty()
            && status.groups.iter().all(|group| {
                let metrics = &group.metrics;
                let mut voters = metrics.voters.clone();
                voters.sort_unstable();
                metrics.leader == Some(metrics.node)
                    && (voters == *wanted(metrics.group) || metrics.group == GroupId::ETCD)
                    && metrics.replication.values().all(|progress| {
                        progress.lag_entries == 0 || progress.matched >= first[&metrics.group]
                    })
            });
        if converged { Ok(()) } else { Err(format!("{status:?}")) }
    }
}

/// The node that reports itself as the leader of the data's group.
fn leader(status: &ClusterStatus) -> Option<u64> {
    let group = status.groups.iter().find(|group| group.metrics.group == DATA)?;
    let metrics = &group.metrics;
    metrics.leader.filter(|leader| *leader == metrics.node).map(NodeId::get)
}

impl Drop for ProcessCluster {
    fn drop(&mut self) {
        self.kill_all();
    }
}

/// The end of a log, after every earlier panic, whose backtrace may be longer than that end.
fn tail(path: &Path) -> String {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    let (before, end) = lines.split_at(lines.len().saturating_sub(30));
    let panics = before.windows(2).filter(|pair| pair[0].contains("panicked at"));
    let panics: Vec<&str> = panics.flatten().copied().collect();
    format!("--- {}\n{}\n{}\n", path.display(), panics.join("\n"), end.join("\n"))
}
