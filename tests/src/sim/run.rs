//! One run: a cluster, its clients, its faults, and the verdict.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::sim as seam;
use aspen_core::{KeyValueStore, Pins, Watch};
use madsim::runtime::{Handle, NodeHandle, Runtime};
use madsim::task::JoinHandle;
use madsim::time::TimeHandle;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use super::cluster::SimCluster;
use super::etcd_client::EtcdClient;
use super::heal::{has_converged, heal};
use super::nemesis::Schedule;
use super::replicas::{compare, verify};
use super::sequel::play_lifecycle;
use super::setup::Setup;
use super::store::ThinkingStore;
use super::trace;
use super::world::{DiskTimes, World};
use crate::check::{Counts, Violation, check_linearizable, count, take_counts};
use crate::history::{ClientId, History, Recorder};
use crate::workload::{self, Context, SeededRandom, Stop, Workload};

/// How long a healthy cluster may take to come together.
const SETTLE_PATIENCE: Duration = Duration::from_secs(120);

/// How long a client may take to end after it was asked to; more than any request takes.
const CLIENT_PATIENCE: Duration = Duration::from_secs(120);

/// A run takes less simulated time than this, or it hangs.
const SIMULATED_MAX: Duration = Duration::from_secs(1_800);

/// Everything that determines a run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Plan {
    pub(crate) setup: Setup,
    pub(crate) schedule: Schedule,
}

impl Plan {
    /// The plan of a seed.
    pub fn draw(seed: u64, workload: &str, plant: Option<String>) -> Self {
        let setup = Setup { plant, ..Setup::draw(seed, workload) };
        Self { schedule: Schedule::draw(&setup), setup }
    }

    /// The seed of every choice during the run.
    pub fn seed(&self) -> u64 {
        self.setup.seed
    }

    /// The workload's name.
    pub fn workload(&self) -> &str {
        &self.setup.workload
    }

    /// The planted bug.
    pub fn plant(&self) -> Option<&str> {
        self.setup.plant.as_deref()
    }

    /// The names of the faults that strike, in order.
    pub fn faults(&self) -> Vec<String> {
        self.schedule.events.iter().map(|event| event.fault.name()).collect()
    }

    /// What is run, in words.
    pub fn describe(&self) -> String {
        let faults = self.schedule.events.iter().map(|event| {
            format!("  {} ms, for {} ms: {:?}", event.at_ms, event.lasts_ms, event.fault)
        });
        let faults: Vec<String> = faults.collect();
        format!("{:?}\n{}", self.setup, faults.join("\n"))
    }
}

/// What came of a run.
#[derive(Clone, Debug)]
pub struct Report {
    /// A digest of everything that happened, and of how many events.
    pub digest: (u64, u64),
    /// The last events, in words.
    pub tail: Vec<String>,
    /// What clients did to single keys.
    pub history: History,
    /// The observations that each checker judged.
    pub checked: Counts,
    /// The first broken promise.
    pub verdict: Result<(), Violation>,
    /// Simulated time in milliseconds.
    pub simulated_ms: u64,
}

/// Runs a plan to its end.
pub fn run(plan: Plan, keep_trace: bool) -> Report {
    on_own_thread(plan.setup.seed, |directory| run_here(plan, keep_trace, directory))
}

/// Runs a simulation on a thread of its own, with a directory for its files: thread-wide tables
/// then start empty, and hash maps from the seed.
pub(super) fn on_own_thread<T: Send>(seed: u64, run: impl FnOnce(&Path) -> T + Send) -> T {
    // Made out here: its name is drawn until it is new, and within the simulation what other runs
    // have left behind would change the draws that follow.
    let directory = temporary_directory();
    let thread = std::thread::Builder::new().name(format!("seed {seed}"));
    let running = std::thread::scope(|scope| {
        let running = thread.spawn_scoped(scope, || run(directory.path()));
        running.expect("a thread can be started").join()
    });
    running.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Memory-backed where the machine has that: syncs cost nothing there.
fn temporary_directory() -> TempDir {
    let shared_memory = Path::new("/dev/shm");
    let directory = match shared_memory.is_dir() {
        true => tempfile::tempdir_in(shared_memory),
        false => tempfile::tempdir(),
    };
    directory.expect("a temporary directory can be made")
}

fn run_here(plan: Plan, keep_trace: bool, directory: &Path) -> Report {
    if keep_trace {
        trace::keep_all();
    }
    let mut runtime = Runtime::with_seed_and_config(plan.setup.seed, madsim::Config::default());
    runtime.set_time_limit(SIMULATED_MAX);
    let recorder = Recorder::new();
    let caught = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        runtime.block_on(supervise(plan, recorder.clone(), directory))
    }));
    let (verdict, simulated_ms) = caught.unwrap_or_else(|panic| (Err(panicked(&*panic)), 0));
    let (digest, tail, history) = (trace::digest(), trace::tail(), recorder.history());
    Report { digest, tail, history, checked: take_counts(), verdict, simulated_ms }
}

fn panicked(panic: &(dyn std::any::Any + Send)) -> Violation {
    let text = panic.downcast_ref::<String>().cloned();
    let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
    Violation::new("nothing panics", text.unwrap_or_else(|| "a panic without a text".to_owned()))
}

/// Plays the plan until it is through or a promise is broken.
async fn supervise(
    plan: Plan,
    recorder: Recorder,
    directory: &Path,
) -> (Result<(), Violation>, u64) {
    let setup = Arc::new(plan.setup);
    setup.buggify();
    setup.small_limits.into_iter().for_each(seam::shrink_limits);
    if let Some(bug) = &setup.plant {
        seam::plant(bug);
    }
    let disks = DiskTimes::install(setup.disk_us_max);
    let cluster = SimCluster::start(setup, directory);
    let world = World::new(cluster, disks);
    let playing = async {
        let setup = &world.cluster.setup;
        if setup.is_lifecycle() {
            return play_lifecycle(&world, plan.schedule, &recorder).await;
        }
        let workload = workload::named(&setup.workload).expect("the workload exists");
        play(&world, plan.schedule, workload, &recorder).await
    };
    let verdict = watched(&world, playing).await;
    (verdict, TimeHandle::current().elapsed().as_millis() as u64)
}

/// Plays until that is through or the oracle objects, and then ends the cluster.
pub(super) async fn watched(
    world: &World,
    playing: impl Future<Output = Result<(), Violation>>,
) -> Result<(), Violation> {
    let verdict = tokio::select! {
        biased;
        violation = world.cluster.oracle.first_violation() => Err(violation),
        verdict = playing => verdict,
    };
    // Nodes and machines hold each other: a run that left them would keep their memory for ever.
    world.cluster.end();
    verdict
}

pub(super) async fn play(
    world: &Arc<World>,
    schedule: Schedule,
    workload: Arc<dyn Workload>,
    recorder: &Recorder,
) -> Result<(), Violation> {
    let (cluster, setup) = (&world.cluster, &world.cluster.setup);
    if !cluster.wait_for(SETTLE_PATIENCE, has_converged).await {
        return Err(Violation::new("a healthy cluster comes together", cluster.describe()));
    }
    let voters = cluster.groups().filter_map(|group| cluster.wanted(group)).collect();
    let stop = Stop::new();
    workload.prepare(&context(cluster, recorder, &stop, 0)).await?;
    trace::note("phase", "prepared");
    let clients = start_clients(cluster, &workload, recorder, &stop);
    let nemesis = Handle::current().create_node().name("schedule").build();
    let faults = nemesis.spawn(schedule.play(world.clone()));
    seam::sleep(Duration::from_millis(setup.run_ms)).await;
    trace::note("phase", "stop");
    world.heal();
    faults.await.expect("the nemesis is not killed");
    if let Some(trial) = &setup.trial {
        trial.play(world, &voters).await?;
    }
    stop.set();
    heal(world).await?;
    end_clients(clients).await?;
    workload.check_fairness(&|client| context(cluster, recorder, &stop, client)).await?;
    workload.check(&context(cluster, recorder, &stop, 0)).await?;
    if !cluster.wait_for(SETTLE_PATIENCE, has_converged).await {
        return Err(Violation::new("a quiet cluster comes to rest", cluster.describe()));
    }
    compare(cluster).await?;
    verify(cluster, &world.operator()).await?;
    let history = recorder.history();
    count("linearizability", "single-key operations", history.operations.len());
    check_linearizable(&history)
}

type Clients = Vec<JoinHandle<Result<(), Violation>>>;

fn start_clients(
    cluster: &Arc<SimCluster>,
    workload: &Arc<dyn Workload>,
    recorder: &Recorder,
    stop: &Stop,
) -> Clients {
    let machine = Handle::current().create_node().name("clients").build();
    let wrong = cluster.setup.has_wrong_client_clock();
    let wrong = wrong.then(|| with_jumping_clock(cluster.setup.seed, stop.clone()));
    let start = |client| {
        let machine = wrong.as_ref().filter(|_| client == 0).unwrap_or(&machine);
        let (workload, context) = (workload.clone(), context(cluster, recorder, stop, client));
        let (oracle, cluster) = (cluster.oracle.clone(), cluster.clone());
        machine.spawn(async move {
            if client == workload::SCOPED_CLIENT {
                issue_scoped_ticket(&cluster.admin(client + 1), &context.stop).await;
            }
            let result = workload.run(context).await;
            if let Err(violation) = &result {
                oracle.report(violation.clone());
            }
            result
        })
    };
    let reader = cluster.setup.checks_read_paths().then_some(workload::READ_ONLY_CLIENT);
    let scoped = cluster.setup.has_scoped_client().then_some(workload::SCOPED_CLIENT);
    (0..cluster.setup.clients).chain(reader).chain(scoped).map(start).collect()
}

/// Simulated nodes record a ticket but cannot return its text, so only the list shows success.
async fn issue_scoped_ticket(admin: &aspen_client::Client, stop: &Stop) {
    while !stop.is_set() {
        let _ = admin.request(&workload::scoped_ticket()).await;
        let listed = admin.request(&aspen_core::request::access::ListTickets).await;
        if listed.is_ok_and(|tickets| !tickets.is_empty()) {
            return;
        }
        seam::sleep(Duration::from_millis(100)).await;
    }
}

/// Creates a machine whose wall clock jumps every few seconds, until the clients stop.
fn with_jumping_clock(seed: u64, stop: Stop) -> NodeHandle {
    let machine = Handle::current().create_node().name("wrong clock").build();
    let (id, random) = (machine.id(), SeededRandom::new(seed ^ 0x1a3b));
    machine.spawn(async move {
        while !stop.is_set() {
            let wall_ms = [0, -600_000, 600_000, 3_600_000][random.below(4) as usize];
            seam::set_clock(id, seam::Skew { wall_ms, rate_ppm: 0 });
            seam::sleep(Duration::from_millis(1_000 + random.below(8_000))).await;
        }
    });
    machine
}

async fn end_clients(clients: Clients) -> Result<(), Violation> {
    for client in clients {
        let ended = aspen_core::runtime::timeout(CLIENT_PATIENCE, client).await;
        let late = |_| Violation::new("every request ends", "a client does not stop");
        ended.map_err(late)?.expect("clients are not killed")?;
    }
    Ok(())
}

fn context(cluster: &Arc<SimCluster>, recorder: &Recorder, stop: &Stop, client: u64) -> Context {
    let setup = &cluster.setup;
    let random = SeededRandom::new(setup.seed ^ (client + 1).wrapping_mul(0x9e37_79b9));
    let reached = cluster.client(client);
    let etcd =
        || Arc::new(EtcdClient { cluster: cluster.clone(), random: random.fork(), gateway: None });
    let etcd = setup.has_gateways().then(etcd);
    let target: Arc<dyn Target> = match etcd.clone().filter(|_| setup.is_etcd()) {
        Some(etcd) => etcd,
        None => Arc::new(reached.clone()),
    };
    let store = ThinkingStore {
        store: target.clone(),
        number: client,
        think_ms_max: setup.think_ms_max,
        random: random.fork(),
    };
    Context {
        client: ClientId(client),
        clients: setup.clients,
        store: Arc::new(store),
        watch: target.clone(),
        leases: target,
        connection: reached,
        etcd,
        history: Duration::from_millis(setup.raft.history_ms),
        recorder: recorder.clone(),
        random,
        stop: stop.clone(),
    }
}

pub(super) trait Target: KeyValueStore + Watch + Pins {}

impl<T: KeyValueStore + Watch + Pins> Target for T {}
