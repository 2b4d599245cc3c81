//! Cross-shard snapshots of busy ranges, which a node takes for all waiting callers at once.
//!
//! Such a snapshot locks its ranges. If every reader took its own, their locks would overlap and
//! starve the writers. The node therefore works in rounds, and pauses between them. A caller joins
//! only a round that starts after its request has arrived.

use std::collections::BTreeMap;
use std::sync::{OnceLock, Weak};
use std::time::Duration;

use aspen_client::txn::{CommitOptions, CrossShardStore};
use aspen_client::{Client, ShardClient};
use aspen_core::access::KeySet;
use aspen_core::request::snapshot::TakeSnapshot;
use aspen_core::request::{Request, RequestError};
use aspen_core::runtime::{self, JoinHandle};
use aspen_core::{
    Caller, ErrorKind, GroupId, RANGE_LOCKS_MAX, ShardId, ShardMap, WriteError, WriteFailure,
};
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{RwLock, mpsc, oneshot};

use crate::base::core::Core;

const SNAPSHOTS_WAITING_MAX: usize = 4096;

/// A round admits no more callers once it has this many ranges.
const ROUND_RANGES: usize = RANGE_LOCKS_MAX / 4;

/// The pause after a round is this many times as long as the round.
const PAUSE_PER_ROUND: u32 = 3;

/// Limits a pause, and the wait for a round that a slow or failed shard holds up.
const ROUND_WAIT_MAX: Duration = Duration::from_secs(2);

/// How often to start a round while callers wait for a snapshot that has outlasted its own.
const LATE_CHECK_INTERVAL: Duration = Duration::from_millis(20);

type Taken = <TakeSnapshot as Request>::Response;

/// The queue of callers, while the node is running.
#[derive(Default)]
pub(crate) struct SharedSnapshots {
    /// The node's own client, which holds this state in turn.
    pub(crate) client: OnceLock<Weak<Client>>,
    queue: Mutex<Option<mpsc::Sender<SnapshotCaller>>>,
    /// Shared by all callers until they have their response.
    serving: RwLock<()>,
}

struct SnapshotCaller {
    request: TakeSnapshot,
    store: CrossShardStore<ShardClient>,
    response: oneshot::Sender<Taken>,
}

/// The callers of a round that read the same shards, so that no other shard can fail them.
struct SharedSnapshot {
    store: CrossShardStore<ShardClient>,
    keys: KeySet,
    responses: Vec<oneshot::Sender<Taken>>,
}

impl SharedSnapshots {
    /// Opens the queue, and returns the task that serves it.
    pub(crate) fn start(&self) -> impl Future<Output = ()> + use<> {
        let (sender, queue) = mpsc::channel(SNAPSHOTS_WAITING_MAX);
        *self.queue.lock() = Some(sender);
        run_rounds(queue)
    }

    /// Lets running snapshots release their locks. Call it before the node closes its client.
    pub(crate) async fn stop(&self) {
        *self.queue.lock() = None;
        let _ = runtime::timeout(ROUND_WAIT_MAX, self.serving.write()).await;
    }

    fn queue(&self) -> Result<mpsc::Sender<SnapshotCaller>, RequestError> {
        self.queue.lock().clone().ok_or_else(not_running)
    }
}

fn not_running() -> RequestError {
    RequestError::new(ErrorKind::Unavailable, "the node is starting or stopping")
}

/// Returns the store, if `group` is one of its current shards.
fn store_with(
    core: &Core,
    snapshots: &SharedSnapshots,
    group: GroupId,
) -> Result<Option<CrossShardStore<ShardClient>>, RequestError> {
    let client = snapshots.client.get().and_then(Weak::upgrade).ok_or_else(not_running)?;
    let topology = core.topology().ok_or_else(not_running)?;
    if !topology.shards().iter().any(|placement| placement.group == group) {
        return Ok(None);
    }
    Ok(Some(CrossShardStore::over(&client.sharded_at(&ShardMap::from(&*topology))?)))
}

pub(crate) async fn take(
    core: &Core,
    snapshots: &SharedSnapshots,
    _: Caller,
    request: TakeSnapshot,
) -> Result<Taken, RequestError> {
    let Some(store) = store_with(core, snapshots, request.group)? else {
        let behind =
            || RequestError::new(ErrorKind::Refresh, "the node does not know these shards");
        let moved = core.registry().moved(request.group).ok_or_else(behind)?;
        return Ok(Err(WriteError::not_applied(WriteFailure::Moved(moved))));
    };
    let exists = |shard: &ShardId| store.router().count().shards().any(|known| known == *shard);
    if !request.shards.is_sorted_by(|a, b| a < b) || !request.shards.last().is_some_and(exists) {
        return Err(RequestError::invalid("shards: expected existing shards in ascending order"));
    }
    // A snapshot waits for other commits while it holds locks, and must not be aborted meanwhile.
    let mut options = CommitOptions::default();
    let allowance_ms = 2 * core.slow_disk_allowance().as_millis() as u64;
    options.lock_ms = (options.lock_ms + allowance_ms).min(options.wait_ms);
    let store = store.with_options(options).map_err(WriteError::from)?;
    let _serving = snapshots.serving.try_read().map_err(|_| not_running())?;
    let (response, taken) = oneshot::channel();
    let sent = snapshots.queue()?.try_send(SnapshotCaller { request, store, response });
    sent.map_err(|error| match error {
        TrySendError::Full(_) => RequestError::new(
            ErrorKind::Retry,
            format!("{SNAPSHOTS_WAITING_MAX} snapshots are waiting"),
        ),
        TrySendError::Closed(_) => not_running(),
    })?;
    let taken = taken.await.map_err(|_| not_running())?;
    // The caller would take the error of this node's closed client as final.
    snapshots.queue().map(|_| taken)
}

async fn run_rounds(mut queue: mpsc::Receiver<SnapshotCaller>) {
    let (mut waiting, mut late) = (Vec::new(), BTreeMap::<Vec<ShardId>, JoinHandle<()>>::new());
    loop {
        if waiting.is_empty() {
            let Some(first) = queue.recv().await else { return };
            waiting.push(first);
        } else {
            runtime::sleep(LATE_CHECK_INTERVAL).await;
        }
        // A stopping node might not release the locks. Its callers go to another one.
        if queue.is_closed() {
            return;
        }
        let room = SNAPSHOTS_WAITING_MAX - waiting.len();
        waiting.extend(std::iter::from_fn(|| queue.try_recv().ok()).take(room));
        late.retain(|_, task| !task.is_finished());
        let round =
            plan_round(waiting.extract_if(.., |caller| !late.contains_key(&caller.request.shards)));
        let began = runtime::now();
        let mut running = Vec::with_capacity(round.len());
        for ((_, shards), shared) in round {
            running.push((shards.clone(), runtime::spawn(shared.take(shards))));
        }
        let all = join_all(running.iter_mut().map(|(_, task)| task));
        if runtime::timeout(ROUND_WAIT_MAX, all).await.is_err() {
            late.extend(running);
        }
        let took = runtime::now().saturating_duration_since(began);
        runtime::sleep((took * PAUSE_PER_ROUND).min(ROUND_WAIT_MAX)).await;
    }
}

fn plan_round(
    callers: impl Iterator<Item = SnapshotCaller>,
) -> BTreeMap<(GroupId, Vec<ShardId>), SharedSnapshot> {
    let (mut round, mut ranges) = (BTreeMap::new(), 0);
    for SnapshotCaller { request, store, response } in
        callers.filter(|caller| !caller.response.is_closed())
    {
        let new = SharedSnapshot { store, keys: KeySet::default(), responses: Vec::new() };
        let shared = round.entry((request.group, request.shards)).or_insert(new);
        ranges -= shared.keys.ranges().len();
        shared.keys = shared.keys.ranges().iter().cloned().chain(request.ranges).collect();
        ranges += shared.keys.ranges().len();
        shared.responses.push(response);
        if ranges >= ROUND_RANGES {
            break;
        }
    }
    round
}

impl SharedSnapshot {
    async fn take(self, shards: Vec<ShardId>) {
        let round_end = runtime::now() + ROUND_WAIT_MAX;
        let taken = self.store.locked_snapshot(&self.keys, &shards).await.map(Vec::from_iter);
        for response in self.responses {
            let _ = response.send(taken.clone());
        }
        // The round has paused without it, so the writers of these shards still need their turn.
        if runtime::now() >= round_end {
            runtime::sleep(ROUND_WAIT_MAX).await;
        }
    }
}
