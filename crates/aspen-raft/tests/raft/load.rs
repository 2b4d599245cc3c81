//! Many callers at once while the network loses and delays messages.
//!
//! Callers do not retry. At least 85 in 100 calls must succeed all the same, and every acknowledged
//! write must be there.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use aspen_core::{Consistency, NodeId, runtime};

use crate::cluster::*;
use crate::wire::APPEND;

const CALLERS: usize = 8;
const CALLS: usize = 100;

/// The least share of calls that must succeed, in percent.
const SUCCESS_PERCENT_MIN: usize = 85;

/// The kind of calls that a caller makes.
#[derive(Clone, Copy)]
enum CallKind {
    Writes,
    Reads,
    /// One write to three reads.
    Mixed,
}

impl CallKind {
    fn writes(self, call: usize) -> bool {
        match self {
            Self::Writes => true,
            Self::Reads => false,
            Self::Mixed => call.is_multiple_of(4),
        }
    }
}

/// The outcome of one caller's calls: how many succeeded, and its last acknowledged value.
struct CallerOutcome {
    succeeded: usize,
    last: Option<usize>,
}

async fn call(
    cluster: Arc<Cluster>,
    caller: usize,
    kind: CallKind,
    done: Arc<AtomicUsize>,
) -> CallerOutcome {
    let mut outcome = CallerOutcome { succeeded: 0, last: None };
    for n in 0..CALLS {
        let key = format!("caller{caller}");
        if kind.writes(n) {
            let leader = cluster.leader().await;
            if write(&cluster.group(leader), put(&key, &n.to_string())).await.is_ok() {
                outcome = CallerOutcome { succeeded: outcome.succeeded + 1, last: Some(n) };
            }
        } else {
            let id = 1 + (caller + n) as u64 % 3;
            // Like a write, a read waits for an election to end. It would fail at once, so that the
            // number of failures would depend on the speed of the machine.
            cluster.wait(id, |metrics| metrics.leader.is_some()).await;
            let group = cluster.group(id);
            let found = read(&group, &key, Consistency::Linearizable).await;
            outcome.succeeded += usize::from(found.is_ok());
        }
        done.fetch_add(1, Ordering::Relaxed);
    }
    outcome
}

/// Runs the callers over a bad network, and checks what was acknowledged.
async fn load(kind: CallKind) {
    let cluster = Arc::new(Cluster::new(3, options()).await);
    cluster.network.set_drop_percent(3);
    cluster.network.set_drop_percent_of(APPEND, 5);
    cluster.network.set_delay(Duration::from_millis(1));
    cluster.network.set_delay_of(APPEND, Duration::from_millis(2));
    let done = Arc::new(AtomicUsize::new(0));
    let callers: Vec<_> = (0..CALLERS)
        .map(|caller| runtime::spawn(call(cluster.clone(), caller, kind, done.clone())))
        .collect();
    while done.load(Ordering::Relaxed) < CALLERS * CALLS / 3 {
        runtime::sleep(Duration::from_millis(1)).await;
    }
    // In the middle of it the leader is cut off until there is another.
    let leader = cluster.leader().await;
    cluster.network.isolate(NodeId::new(leader));
    cluster.leader_but(Some(leader)).await;
    cluster.network.heal();
    let mut succeeded = 0;
    for (caller, calls) in callers.into_iter().enumerate() {
        let outcome = calls.await.unwrap();
        succeeded += outcome.succeeded;
        check(&cluster, caller, outcome.last).await;
    }
    let total = CALLERS * CALLS;
    assert!(succeeded * 100 >= total * SUCCESS_PERCENT_MIN, "{succeeded} of {total} succeeded");
    cluster.network.set_drop_percent(0);
    cluster.network.set_drop_percent_of(APPEND, 0);
    cluster.put("after", "v").await;
    cluster.converge().await;
}

/// An acknowledged value is there, or one that was written after it.
async fn check(cluster: &Cluster, caller: usize, last: Option<usize>) {
    let Some(last) = last else { return };
    let group = cluster.group(1);
    let found = get(&group, &format!("caller{caller}"), Consistency::Linearizable).await;
    let found: usize = found.unwrap().parse().unwrap();
    assert!(found >= last, "caller {caller} was told {last}, and finds {found}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_sustained_writes_succeed_on_a_bad_network() {
    load(CallKind::Writes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_concurrent_reads_succeed_on_a_bad_network() {
    load(CallKind::Reads).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_mixed_load_succeeds_on_a_bad_network() {
    load(CallKind::Mixed).await;
}
