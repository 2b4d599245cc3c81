//! Open-loop clients that offer ten times the writes that the cluster can serve.
//!
//! A client first takes the load for a burst, and queues writes for up to their timeout. After two
//! timeouts, no more writes may wait than can be served in time, and nine in ten failures must be
//! `Overloaded` within 100 ms.

use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::runtime::sim::sleep;
use aspen_core::runtime::{now, spawn};
use aspen_core::{Key, KeyValueStore, Leases, Value, WriteCommand, WriteError, WriteFailure};
use futures_util::future::join_all;
use parking_lot::Mutex;

use super::probe::{PROBE_CLIENT, renew};
use crate::check::Violation;
use crate::sim::cluster::SimCluster;
use crate::sim::trace;

/// Together they may have more writes in flight than the leader admits.
const CLIENTS: u64 = 4;

/// Enough to saturate the cluster, and too few to be refused.
const PEAK_WRITERS: usize = 32;
const PEAK_SECONDS: u64 = 4;

/// A client first takes overload for a burst, and queues writes for up to their timeout.
const ONSET_SECONDS: u64 = 4;
const OVERLOAD_SECONDS: u64 = 6;
const OVERLOAD_FACTOR: u64 = 10;
const TICKS_PER_SECOND: u64 = 50;

/// A refusal that takes longer is not quick.
const QUICK: Duration = Duration::from_millis(100);

const TTL_MS: u64 = 1_000;

/// What became of the offered writes.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    served: u64,
    refused_quickly: u64,
    failed_otherwise: u64,
    waiting: u64,
    waiting_max: u64,
}

pub(super) async fn play(cluster: &SimCluster) -> Result<(), Violation> {
    let clients: Vec<_> = (0..CLIENTS).map(|index| cluster.client(PROBE_CLIENT + index)).collect();
    let peak = peak_per_second(&clients).await;
    let lease = clients[0].grant(None, TTL_MS).await.expect("the cluster is healthy").lease;
    let tally = tokio::select! {
        biased;
        lost = renew(&clients[0], lease, TTL_MS) => return Err(lost),
        tally = offer(&clients, OVERLOAD_FACTOR * peak) => tally,
    };
    let detail = format!("{tally:?} in {OVERLOAD_SECONDS} s, at a peak of {peak} a second");
    trace::note("overload", detail.clone());
    // A write may wait if it can be served before its deadline, or if it is in flight.
    let options = &cluster.setup.client;
    let may_wait =
        peak * options.request_timeout_ms / 1_000 + CLIENTS * options.writes_in_flight_max as u64;
    let promises = [
        (tally.waiting_max <= may_wait, "overload does not pile up requests"),
        (tally.failed_otherwise * 10 <= tally.refused_quickly, "overload is refused quickly"),
        (tally.served * 10 >= peak * OVERLOAD_SECONDS * 8, "overload keeps the throughput"),
    ];
    let broken = promises.into_iter().find(|(is_kept, _)| !is_kept);
    broken.map_or(Ok(()), |(_, promise)| Err(Violation::new(promise, detail)))
}

async fn peak_per_second(clients: &[Client]) -> u64 {
    let end = now() + Duration::from_secs(PEAK_SECONDS);
    let writer = async |client: &Client| {
        let mut served = 0;
        while now() < end {
            served += u64::from(write(client).await.is_ok() && now() < end);
        }
        served
    };
    let served = join_all(clients.iter().cycle().take(PEAK_WRITERS).map(writer)).await;
    served.into_iter().sum::<u64>() / PEAK_SECONDS
}

/// Starts writes at a fixed rate, and counts the outcomes after the onset.
async fn offer(clients: &[Client], per_second: u64) -> Tally {
    let (tally, mut clients) = (Arc::new(Mutex::new(Tally::default())), clients.iter().cycle());
    for tick in 1..=(ONSET_SECONDS + OVERLOAD_SECONDS) * TICKS_PER_SECOND {
        for client in clients.by_ref().take(per_second.div_ceil(TICKS_PER_SECOND) as usize) {
            spawn(counted_write(client.clone(), tally.clone()));
        }
        sleep(Duration::from_millis(1_000 / TICKS_PER_SECOND)).await;
        let mut tally = tally.lock();
        tally.waiting_max = tally.waiting_max.max(tally.waiting);
        if tick == ONSET_SECONDS * TICKS_PER_SECOND {
            *tally = Tally { waiting: tally.waiting, ..Tally::default() };
        }
    }
    *tally.lock()
}

async fn counted_write(client: Client, tally: Arc<Mutex<Tally>>) {
    tally.lock().waiting += 1;
    let (began, written) = (now(), write(&client).await);
    let mut tally = tally.lock();
    tally.waiting -= 1;
    match written.map_err(|error| error.failure) {
        Ok(()) => tally.served += 1,
        Err(WriteFailure::Overloaded(_)) if now() <= began + QUICK => tally.refused_quickly += 1,
        Err(_) => tally.failed_otherwise += 1,
    }
}

async fn write(client: &Client) -> Result<(), WriteError> {
    let key = Key::new("overload").expect("it is short");
    let value = Value::new("value").expect("it is short");
    client.write(WriteCommand::Set { key, value }).await.map(drop)
}
