//! Admission in front of a model of a shard.

use std::sync::Arc;

use aspen_core::runtime::{self, Instant, JoinHandle};
use futures_util::future::join_all;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(10);
const LATENCY: Duration = Duration::from_millis(90);

const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Served,
    Refused,
    TimedOut,
}

/// A request's fate, and how long it took.
type Ended = (Fate, Duration);

/// A shard that answers after [`LATENCY`], except during an outage.
struct Model {
    admission: Admission,
    outage: Mutex<Instant>,
}

impl Model {
    fn new(capacity: usize) -> Arc<Self> {
        let outage = Mutex::new(runtime::now());
        Arc::new(Self { admission: Admission::new(capacity, TIMEOUT), outage })
    }

    async fn request(&self, priority: Priority) -> Fate {
        let deadline = Deadline::after(TIMEOUT);
        let Some(permit) = self.admission.enter(1, priority, deadline).await else {
            return Fate::Refused;
        };
        let answered = runtime::now().max(*self.outage.lock()) + LATENCY;
        let result = deadline.limit(runtime::sleep_until(answered)).await;
        permit.finish();
        result.map_or(Fate::TimedOut, |()| Fate::Served)
    }

    /// Starts a request whose caller gives up after `patience`.
    fn start(self: &Arc<Self>, patience: Duration) -> JoinHandle<Ended> {
        let (model, began) = (self.clone(), runtime::now());
        runtime::spawn(async move {
            let fate = runtime::timeout(patience, model.request(Priority::Normal)).await;
            (fate.unwrap_or(Fate::TimedOut), runtime::now() - began)
        })
    }

    fn burst(self: &Arc<Self>, count: usize) -> Vec<JoinHandle<Ended>> {
        (0..count).map(|_| self.start(2 * TIMEOUT)).collect()
    }

    /// Starts `load` times as many requests as a capacity of 10 can serve.
    async fn offer(
        self: &Arc<Self>,
        load: f64,
        duration: Duration,
        patience: Duration,
    ) -> Vec<JoinHandle<Ended>> {
        let (began, interval) = (runtime::now(), LATENCY.div_f64(10.0 * load));
        let mut requests = Vec::new();
        for number in 0..duration.div_duration_f64(interval) as u32 {
            runtime::sleep_until(began + interval * number).await;
            requests.push(self.start(patience));
        }
        requests
    }
}

async fn ended(requests: Vec<JoinHandle<Ended>>) -> Vec<Ended> {
    join_all(requests).await.into_iter().map(Result::unwrap).collect()
}

fn count(ended: &[Ended], wanted: Fate) -> usize {
    ended.iter().filter(|(fate, _)| *fate == wanted).count()
}

#[tokio::test(start_paused = true)]
#[ignore = "slow; `cargo xtask test --full` runs it"]
async fn a_burst_that_fits_in_the_timeout_is_served() {
    let model = Model::new(1_000);
    let mut requests = model.burst(100_000);
    requests.extend(model.offer(1.0, seconds(8), 2 * TIMEOUT).await);
    let ended = ended(requests).await;
    assert_eq!(count(&ended, Fate::Served), ended.len());
}

#[tokio::test(start_paused = true)]
async fn the_excess_of_a_burst_is_refused_and_nothing_times_out() {
    let ended = ended(Model::new(10).burst(2_000)).await;
    assert!(count(&ended, Fate::Served) > 1_050);
    assert_eq!(count(&ended, Fate::TimedOut), 0);
}

#[tokio::test(start_paused = true)]
async fn a_failover_causes_no_refusals_even_with_a_standing_queue() {
    for queued in [0, 400] {
        let model = Model::new(10);
        let mut requests = model.burst(queued);
        requests.extend(model.offer(0.95, seconds(8), 2 * TIMEOUT).await);
        *model.outage.lock() = runtime::now() + seconds(5);
        requests.extend(model.offer(0.95, seconds(20), 2 * TIMEOUT).await);
        let ended = ended(requests).await;
        assert_eq!(count(&ended, Fate::Served), ended.len(), "{queued}");
    }
}

#[tokio::test(start_paused = true)]
async fn sustained_overload_is_refused_at_once_and_the_rest_is_served_at_the_peak_rate() {
    let patient = 2 * TIMEOUT;
    for (load, patience) in [(2.0, patient), (10.0, patient), (2.0, seconds(2))] {
        let model = Model::new(10);
        let onset = model.offer(load, seconds(25), patience).await;
        let steady = model.offer(load, seconds(9), patience).await;
        let (onset, steady) = (ended(onset).await, ended(steady).await);
        assert!(patience < TIMEOUT || count(&onset, Fate::TimedOut) == 0);
        assert!(count(&steady, Fate::Served) > 950, "{load}, {patience:?}");
        for (fate, took) in steady {
            let is_quick = if fate == Fate::Served { took < seconds(1) } else { took.is_zero() };
            assert!(is_quick, "{load}, {patience:?}: {fate:?} after {took:?}");
        }
        runtime::sleep(seconds(1)).await;
        assert_eq!(count(&ended(model.burst(1_000)).await, Fate::Served), 1_000);
    }
}

#[tokio::test(start_paused = true)]
async fn an_urgent_request_overtakes_the_queue() {
    let model = Model::new(10);
    let _queued = model.burst(1_000);
    runtime::sleep(LATENCY).await;
    let fate = runtime::timeout(5 * LATENCY, model.request(Priority::Urgent)).await;
    assert_eq!(fate, Ok(Fate::Served));
}

#[tokio::test(start_paused = true)]
async fn a_queue_that_is_never_served_is_bounded() {
    let mut backlog = Backlog::new(10, seconds(2));
    assert_eq!((0..300_000).filter(|_| backlog.join(1)).count(), 200_000);
    backlog.leave(1);
    assert!(backlog.join(1));
}
