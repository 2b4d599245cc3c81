//! Runner for one workload: several clients of a faulty store, interleaved by a seed.

use std::sync::Arc;

use aspen_core::runtime::replay;
use futures_util::future::join_all;

use super::super::{Context, SeededRandom, Stop, Workload};
use super::StoreBug;
use super::faulty_leases::FaultyLeases;
use super::faulty_store::FaultyStore;
use super::faulty_watch::FaultyWatch;
use crate::check::Violation;
use crate::history::{ClientId, Recorder};

/// How many clients run the workload.
const CLIENTS: u64 = 4;

/// After how many operations, of all clients together, the run ends.
const OPERATIONS: u64 = 600;

/// The result of a run.
pub(super) struct WorkloadRun {
    pub(super) result: Result<(), Violation>,
    pub(super) changes: usize,
    pub(super) trace: u64,
}

/// Runs all phases of a workload in one thread.
pub(super) fn simulate(
    workload: &Arc<dyn Workload>,
    seed: u64,
    bug: Option<StoreBug>,
) -> WorkloadRun {
    on_paused_clock(replay(seed, async {
        let stop = Stop::new();
        let store = Arc::new(FaultyStore::new(seed, bug, stop.clone(), OPERATIONS));
        let contexts = (0..=CLIENTS).map(connector(&store, &stop, seed)).collect();
        let result = phases(workload, contexts).await;
        WorkloadRun { result, changes: store.changes(), trace: store.trace() }
    }))
}

/// Runs only the fairness check of a workload, on a store without faults.
pub(super) fn check_fairness(workload: &Arc<dyn Workload>, seed: u64) -> Result<(), Violation> {
    on_paused_clock(replay(seed, async {
        let stop = Stop::new();
        stop.set();
        let store = Arc::new(FaultyStore::new(seed, None, stop.clone(), OPERATIONS));
        let connect = connector(&store, &stop, seed);
        workload.prepare(&connect(0)).await?;
        workload.check_fairness(&connect).await
    }))
}

/// Returns a function that creates clients of the store.
fn connector(store: &Arc<FaultyStore>, stop: &Stop, seed: u64) -> impl Fn(u64) -> Context {
    let (recorder, random) = (Recorder::new(), SeededRandom::new(!seed));
    move |client| Context {
        history: std::time::Duration::from_secs(300),
        client: ClientId(client),
        clients: CLIENTS,
        store: store.clone(),
        watch: Arc::new(FaultyWatch(store.clone())),
        leases: Arc::new(FaultyLeases(store.clone())),
        recorder: recorder.clone(),
        random: random.fork(),
        stop: stop.clone(),
    }
}

/// Runs a future on a clock that jumps to the next timer whenever everything waits.
pub(super) fn on_paused_clock<T>(future: impl Future<Output = T>) -> T {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.unwrap().block_on(future)
}

async fn phases(workload: &Arc<dyn Workload>, mut contexts: Vec<Context>) -> Result<(), Violation> {
    let judge = contexts.pop().expect("the judge comes after the clients");
    workload.prepare(&judge).await?;
    // A violation ends the run. Once the writers have failed, watching clients would otherwise poll
    // for hours of simulated time before they had used up the operations.
    let stop = &judge.stop;
    let run = |context| async move { workload.run(context).await.inspect_err(|_| stop.set()) };
    let runs = contexts.into_iter().map(run);
    join_all(runs).await.into_iter().collect::<Result<Vec<()>, Violation>>()?;
    workload.check(&judge).await
}
