//! Counters and durations of calls, by method.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use aspen_core::runtime::{self, Instant};
use aspen_core::{DurationCounts, DurationHistogram};
use parking_lot::Mutex;

use super::methods::{Handler, METHODS, Method};
use crate::{Code, Error};

const WRITES: [&str; 6] = ["Put", "DeleteRange", "Txn", "Compact", "LeaseGrant", "LeaseRevoke"];

/// The calls that a server has handled.
pub struct CallMetrics {
    methods: Mutex<BTreeMap<[&'static str; 3], Counters>>,
    pub(super) received_bytes: AtomicU64,
    sent_bytes: AtomicU64,
}

#[derive(Default)]
struct Counters {
    started: u64,
    handled: BTreeMap<Option<Code>, u64>,
    durations: DurationHistogram,
}

/// The calls of one method.
#[derive(Debug)]
#[non_exhaustive]
pub struct MethodMetrics {
    /// The labels that etcd gives the method.
    pub labels: Vec<(&'static str, String)>,
    /// The number of calls that have begun.
    pub started: u64,
    /// The number of those that have ended, by the name of their status code.
    pub handled: Vec<(String, u64)>,
    /// Their durations.
    pub durations: DurationCounts,
}

impl Default for CallMetrics {
    /// Dashboards subtract ended streams from begun ones, so both series must exist from the start.
    fn default() -> Self {
        let zero = || Counters { handled: [(None, 0)].into(), ..Counters::default() };
        let streams =
            METHODS.iter().filter(|method| matches!(method.handler, Handler::BidiStream(_)));
        let methods = Mutex::new(streams.map(|method| (labels(method), zero())).collect());
        Self { methods, received_bytes: 0.into(), sent_bytes: 0.into() }
    }
}

fn labels(method: &Method) -> [&'static str; 3] {
    let kind = match method.handler {
        Handler::Unary(_) => "unary",
        Handler::ServerStream(_) => "server_stream",
        Handler::BidiStream(_) => "bidi_stream",
    };
    [method.name, method.service, kind]
}

impl CallMetrics {
    /// Returns the bytes of all requests.
    pub fn received_bytes(&self) -> u64 {
        self.received_bytes.load(Relaxed)
    }

    /// Returns the bytes of all responses.
    pub fn sent_bytes(&self) -> u64 {
        self.sent_bytes.load(Relaxed)
    }

    /// Returns how many write calls are in progress.
    pub fn pending_writes(&self) -> u64 {
        let methods = self.methods.lock();
        let writes = methods.iter().filter(|([name, ..], _)| WRITES.contains(name));
        writes.map(|(_, calls)| calls.started - calls.handled.values().sum::<u64>()).sum()
    }

    /// Returns how many write calls were canceled, timed out or found no leader.
    pub fn failed_writes(&self) -> u64 {
        let methods = self.methods.lock();
        let writes = methods.iter().filter(|([name, ..], _)| WRITES.contains(name));
        let codes = [Some(Code::Canceled), Some(Code::Unavailable)];
        writes.flat_map(|(_, it)| codes.iter().filter_map(|code| it.handled.get(code))).sum()
    }

    /// Returns the metrics of each method that has been called.
    pub fn by_method(&self) -> Vec<MethodMetrics> {
        let name = |code: &Option<Code>| code.map_or("OK".to_owned(), |code| format!("{code:?}"));
        let labels = ["grpc_method", "grpc_service", "grpc_type"];
        let metrics = |(values, counters): (&[&str; 3], &Counters)| MethodMetrics {
            labels: labels.into_iter().zip(values.map(str::to_owned)).collect(),
            started: counters.started,
            handled: counters.handled.iter().map(|(code, calls)| (name(code), *calls)).collect(),
            durations: counters.durations.snapshot(),
        };
        self.methods.lock().iter().map(metrics).collect()
    }
}

/// Records a call when dropped: as canceled, unless it has ended otherwise.
pub(super) struct CallTimer {
    pub(super) metrics: Arc<CallMetrics>,
    method: &'static Method,
    started: Instant,
    code: Option<Code>,
}

impl CallTimer {
    pub(super) fn start(metrics: &Arc<CallMetrics>, method: &'static Method) -> Self {
        metrics.methods.lock().entry(labels(method)).or_default().started += 1;
        let (metrics, code) = (metrics.clone(), Some(Code::Canceled));
        Self { metrics, method, started: runtime::now(), code }
    }

    pub(super) fn count_response(&self, response: &[u8]) {
        self.metrics.sent_bytes.fetch_add(response.len() as u64, Relaxed);
    }

    pub(super) fn end_with(&mut self, error: Option<&Error>) {
        self.code = error.map(Error::code);
    }
}

impl Drop for CallTimer {
    fn drop(&mut self) {
        let mut methods = self.metrics.methods.lock();
        let counters = methods.entry(labels(self.method)).or_default();
        *counters.handled.entry(self.code).or_default() += 1;
        counters.durations.record(runtime::elapsed(self.started));
    }
}
